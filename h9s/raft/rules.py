"""Raft's rules, and who keeps each: the library PySyncObj, or h9s. The commit rule is below. Pure.

PySyncObj holds the elections, checks that an AppendEntries fits the log, and advances the commit index as far
as h9s lets it. h9s replicates, and does all the rest. A name with a leading underscore is a method of
`pysyncobj.SyncObj`; all others are in this package. Section numbers are those of the Raft paper.

Elections (5.1, 5.2, 5.4.1)
  h9s      An election begins only on a voter, after a pre-vote or at the leader's request: `PreVote`.
  h9s      A replica leads only while its large packets arrive: `Padding`.
  library  A candidate raises its term, votes for itself, and asks the voters: `_onTick`.
  library  One vote a term, and only for a log that is at least as up to date: `__onMessageReceived`.
  library  A majority of votes elects: `__onMessageReceived`.
  h9s      Only a voter's vote counts, and only once; the library counts any message: `CoreTransport.receive`.
  library  A new leader opens its term with an empty entry: `__onBecomeLeader`.
  library  A leader that hears no majority steps down: `_onTick`.
  library  A later term in RequestVote or AppendEntries makes a follower: `__onMessageReceived`.
  h9s      So does one in an acknowledgement or in a part of a snapshot: `RaftCore.observe_term`.
  h9s      A message of an earlier term is dropped, and a request gets the later one: `CoreTransport.receive`.
  h9s      The term and the vote are on disk before any message shows them: `RaftNode.send`.

Replication (5.3)
  library  The leader appends a proposal to its log: `_checkCommandsToApply`. h9s lets none be forwarded.
  h9s      Which entries a follower is sent, and when; heartbeats: `RaftCore.broadcast`, `RaftCore.replicate`.
  library  A follower refuses entries unless it has the one before them: `__onMessageReceived`.
  h9s      Its log is cut only at a conflict; the library would cut it at every overlap: `Journal.add`.
  h9s      It acknowledges entries only when they are on its disk: `CoreTransport.send`.
  h9s      Only a member's acknowledgement of this term counts: `CoreTransport.receive`.
  library  An acknowledgement raises matchIndex: `__onMessageReceived`.
  h9s      nextIndex goes back a whole term at a refusal, and not at all otherwise: `CoreTransport.receive`.

Committing (5.3, 5.4.2)
  h9s      What the leader may commit: `may_commit`. The library's loop in `_onTick` has the same conditions,
           except that it counts the leader's copy before that is on disk. It gets an entry from
           `__getEntries` only if `may_commit` holds, so that alone decides.
  h9s      A follower commits only entries that the message shows to match: `CoreTransport.receive`.
  library  Committed entries are applied once, in order: `__applyLogEntries`. h9s stops at an error there.

The library's own way to do each of these is unused:
  h9s      The log, the term and the vote on disk: `Journal`. The leader's sync: `LeaderFsync`.
  h9s      Changes of members, one at a time: `Reconfiguration`, `Membership`.
  h9s      Snapshots (7): `LogCompaction`, `SnapshotInstaller`.
  h9s      Linearizable reads (8): `ReadIndex`. Leadership transfer: `LeadershipTransfer`.
  h9s      Connections, and the format of messages: `TlsPeerConnections`, `CoreTransport`.

`pysyncobj_patches` says how the library's parts are replaced, and `core` alone touches its private state.
"""

from __future__ import annotations

from collections.abc import Collection


def may_commit(index: int, *, entry_term: int | None, leader_term: int, on_disk: Collection[int]) -> bool:
    """Return whether the leader may commit the entry at `index`.

    The leader commits an entry of its own term once a majority of the voters has it on disk. All entries
    before it are committed with it. An entry of an earlier term is committed only in that way, even if a
    majority has it.

    `on_disk` has, for each voter, the leader included, the last entry that it is known to have synced.
    """
    return entry_term == leader_term and majority_has(index, on_disk)


def majority_has(index: int, on_disk: Collection[int]) -> bool:
    """Return whether more than half of the voters have the entry at `index`; see `may_commit`."""
    return is_majority(sum(last >= index for last in on_disk), of=len(on_disk))


def is_majority(count: int, *, of: int) -> bool:
    """Return whether so many voters are more than half."""
    return 2 * count > of
