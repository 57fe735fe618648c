"""One replica's Raft state: its PySyncObj object, and the leader's side of replication, which is h9s' own.

See `rules` for who does what. This class is the only one that reads and writes the library's private
attributes. It decides nothing about messages from other replicas: `CoreTransport` does."""

from __future__ import annotations

import math
import random
from collections.abc import Callable, Collection

from h9s.raft.errors import SafetyError
from h9s.raft.log.entries import Entry
from h9s.raft.log.journal import Journal
from h9s.raft.members.membership import Membership
from h9s.raft.pysyncobj_patches import (
    LibraryNode,
    library_node,
    library_settings,
    patched_class,
    patched_module,
)
from h9s.raft.rules import majority_has, may_commit
from h9s.raft.settings import RaftSettings

#: The first byte of a command with a configuration; PySyncObj does not apply such entries.
_CONFIGURATION_TYPE = 2
#: PySyncObj's number for the role of a follower.
_FOLLOWER_STATE = 0


class RaftCore:
    """The Raft state of one replica. It is not thread-safe, and only its journal may block. The parts around
    it share its members, journal, time, randomness and settings."""

    def __init__(
        self,
        membership: Membership,
        journal: Journal,
        transport: object,
        *,
        apply: Callable[[int, bytes], None],
        send_snapshot: Callable[[str], None],
        monotonic: Callable[[], float],
        rng: random.Random,
        settings: RaftSettings,
        applied_index: int = 0,
    ) -> None:
        """Build the core on the log in `journal`.

        `apply` gets the index and the command of each committed entry. `send_snapshot` is called with the
        name of a follower that lacks entries which the log no longer has. `applied_index` is the last entry
        that is applied already, if that is not the first one of the log.
        """
        module = patched_module(monotonic=monotonic, rng=rng, journal=journal)
        self.membership = membership
        self.replica_id = membership.replica_id
        self.journal = journal
        self.monotonic = monotonic
        self.rng = rng
        self.settings = settings
        self._send_snapshot = send_snapshot
        #: All voters, this replica included if it is one.
        self.voters = frozenset(membership.effective.voters)
        #: The other voters.
        self.others = self._other_nodes(self.voters)
        #: All other members: voters and learners.
        self.followers = self.others
        #: How often `configure` was called.
        self.configuration_changes = 0
        syncobj_class = patched_class(
            module, apply=apply, is_committed=self._is_committed, broadcast=self.broadcast
        )
        self._object = syncobj_class(
            library_node(self.replica_id), self.others, library_settings(settings), transport=transport
        )
        # If the log begins after a snapshot, the snapshot has applied everything up to its first entry.
        applied_index = max(applied_index, journal[0].index)
        self._object._SyncObj__raftLastApplied = applied_index
        self._object._SyncObj__raftCommitIndex = applied_index
        #: The commit index that was last sent to the followers.
        self.sent_commit_index = 0
        #: The first entry that the last tick did not commit only because it is not on this disk yet, or 0.
        self.waits_for_own_sync = 0
        #: By follower: the term in which `resend_from` was last called, and the index that it was given.
        self._resent_from: dict[str, tuple[int, int]] = {}

    # --- driving -----------------------------------------------------------------------------

    def tick(self, *, may_campaign: bool = True) -> None:
        """Do what is due: election, commit, apply, heartbeats, queued proposals.

        Without `may_campaign` no election begins, even if its deadline passes during the tick.
        """
        self.waits_for_own_sync = 0
        if may_campaign:
            self._object.doTick(0.0)
            return
        deadline = self._object._SyncObj__raftElectionDeadline
        self.set_election_deadline(math.inf)
        self._object.doTick(0.0)
        self.set_election_deadline(deadline)

    def propose(self, command: bytes) -> None:
        """Queue an entry. The next tick appends it if this replica leads then, and otherwise drops it."""
        self._object._applyCommand(command, None, 0)

    def propose_configuration(self, encoded: bytes) -> None:
        """Queue an entry with a configuration, as `propose` does."""
        self._object._applyCommand(encoded, None, _CONFIGURATION_TYPE)

    def next_deadline(self) -> float:
        """Return when the next tick is due at the latest, in monotonic seconds."""
        if self.is_leader:
            return float(self._object._SyncObj__newAppendEntriesTime)
        return float(self._object._SyncObj__raftElectionDeadline)

    def postpone_election(self) -> None:
        """Wait for another whole election timeout."""
        low, high = self.settings.election_timeout_min, self.settings.election_timeout_max
        self.set_election_deadline(self.monotonic() + low + (high - low) * self.rng.random())

    def discount_stall(self, seconds: float) -> None:
        """Do not count the `seconds` in which this process did not run as silence of the followers."""
        now = self.monotonic()
        answered_at = self._object._SyncObj__lastResponseTime
        for follower, at in answered_at.items():
            answered_at[follower] = min(at + seconds, now)

    def set_election_deadline(self, at: float) -> None:
        """Set the time at which an election begins, unless a leader is heard from before."""
        self._object._SyncObj__raftElectionDeadline = at

    def forget_leader(self) -> None:
        """Forget which replica leads."""
        self._object._SyncObj__raftLeader = None

    def observe_term(self, term: int) -> None:
        """Step down if `term` is a later one than this replica's."""
        if term > self.term:
            self._object._SyncObj__setCurrentTerm(term, None)
            self.forget_leader()
            self._object._SyncObj__setState(_FOLLOWER_STATE)

    def install_snapshot(self, index: int, term: int) -> None:
        """Continue after a snapshot that has replaced the state. It must be newer than the last applied
        entry."""
        self.journal.begin_after_snapshot(index, term)
        self._object._SyncObj__raftLastApplied = index
        self._object._SyncObj__raftCommitIndex = max(self.commit_index, index)

    def snapshot_installed(self, name: str, index: int) -> None:
        """Record that a follower has installed a snapshot up to `index`, and send it the entries that
        follow."""
        match = self._object._SyncObj__raftMatchIndex
        match[library_node(name)] = max(self.match_index(name), index)
        self.resend_from(name, self.match_index(name) + 1)
        self.replicate(name, heartbeat=True)

    def configure(
        self, *, voters: Collection[str], learners: Collection[str], reset_progress: Collection[str] = ()
    ) -> None:
        """Set the members. From now on their majority decides, also about earlier entries. Forget what is
        known about the logs of `reset_progress`, which have lost their disks."""
        self.configuration_changes += 1
        self.voters = frozenset(voters)
        self.others = self._other_nodes(voters)
        learner_nodes = self._other_nodes(learners)
        self.followers = [*self.others, *learner_nodes]
        match_indexes = self._object._SyncObj__raftMatchIndex
        next_indexes = self._object._SyncObj__raftNextIndex
        answered_at = self._object._SyncObj__lastResponseTime
        for follower in self.followers:
            if follower not in match_indexes or follower.id in reset_progress:
                match_indexes[follower] = 0
                answered_at[follower] = self.monotonic()
                self.resend_from(follower.id, self.last_index + 1)
        for gone in set(match_indexes) - set(self.followers):
            for table in (match_indexes, next_indexes, answered_at):
                table.pop(gone, None)
            self._resent_from.pop(gone.id, None)
        self._object._SyncObj__otherNodes = set(self.others)
        self._object._SyncObj__readonlyNodes = set(learner_nodes)

    def _other_nodes(self, names: Collection[str]) -> list[LibraryNode]:
        return [library_node(name) for name in sorted(names) if name != self.replica_id]

    # --- looking -----------------------------------------------------------------------------

    @property
    def term(self) -> int:
        """The current term."""
        return int(self._object.raftCurrentTerm)

    @property
    def is_leader(self) -> bool:
        """Whether this replica leads. There may be a newer leader that it has not heard of."""
        return bool(self._object._isLeader())

    @property
    def is_voter(self) -> bool:
        """Whether this replica may become a candidate."""
        return self.replica_id in self.voters

    @property
    def role(self) -> str:
        """The role of this replica: "leader", "candidate" or "follower"."""
        return ("follower", "candidate", "leader")[self._object._SyncObj__raftState]

    @property
    def leader_id(self) -> str:
        """The leader that this replica knows, which may be itself; empty if it knows none."""
        leader = self._object._getLeader()
        return "" if leader is None else str(leader.id)

    @property
    def commit_index(self) -> int:
        """The highest index known to be committed."""
        return int(self._object.raftCommitIndex)

    @property
    def applied_index(self) -> int:
        """The highest index applied."""
        return int(self._object.raftLastApplied)

    @property
    def last_index(self) -> int:
        """The log's last index, committed or not."""
        return self.journal[-1].index

    @property
    def has_uncommitted(self) -> bool:
        """Whether this replica leads and has entries that are not committed."""
        return self.is_leader and self.commit_index < self.last_index

    @property
    def term_start_index(self) -> int | None:
        """The index of the entry that opened this leader's term."""
        index = self._object._SyncObj__noopIDx
        return None if index is None else int(index)

    def match_index(self, name: str) -> int:
        """Return the last entry that the leader knows to be on that replica's disk."""
        return int(self._object._SyncObj__raftMatchIndex.get(library_node(name), 0))

    def next_index(self, name: str) -> int:
        """Return the next entry that the leader will send to that replica."""
        return int(self._object._SyncObj__raftNextIndex.get(library_node(name), 0))

    def set_next_index(self, name: str, index: int) -> None:
        """Send the follower the entries from `index` on. Earlier ones are in flight or acknowledged."""
        self._object._SyncObj__raftNextIndex[library_node(name)] = index

    def resend_from(self, name: str, index: int) -> None:
        """Send the follower the entries from `index` on, and assume that none is in flight."""
        self.set_next_index(name, index)
        self._resent_from[name] = (self.term, index)

    def _is_committed(self, index: int) -> bool:
        """Return whether the entry may be committed. PySyncObj asks this for each entry that it would
        commit."""
        on_disk = [self.journal.synced_index, *(self.match_index(other.id) for other in self.others)]
        if may_commit(index, entry_term=self.journal.term_at(index), leader_term=self.term, on_disk=on_disk):
            return True
        if not majority_has(index, on_disk):
            # PySyncObj has found a majority, but it counts this replica even if the entry is not on its disk.
            self.waits_for_own_sync = self.waits_for_own_sync or index
        return False

    # --- replication -------------------------------------------------------------------------

    def broadcast(self) -> None:
        """Send each connected follower the entries that it lacks, or else a heartbeat."""
        connected = self._object._SyncObj__connectedNodes
        followers = [follower.id for follower in self.followers if follower in connected]
        is_idle = all(self.match_index(name) == self.last_index for name in followers)
        settings = self.settings
        interval = settings.idle_heartbeat_interval if is_idle else settings.heartbeat_interval
        self._object._SyncObj__newAppendEntriesTime = self.monotonic() + interval
        self.sent_commit_index = self.commit_index
        for name in followers:
            self.replicate(name, heartbeat=True)

    @property
    def must_send_commit_index(self) -> bool:
        """Whether this replica leads and its followers do not know the commit index."""
        return bool(self.followers) and self.is_leader and self.sent_commit_index < self.commit_index

    def send_commit_index(self) -> None:
        """Send the followers the commit index, unless an earlier message had it."""
        if not self.must_send_commit_index:
            return
        connected = self._object._SyncObj__connectedNodes
        for follower in self.followers:
            if follower in connected:
                self._send(follower.id, [], is_commit_only=True)
        self.sent_commit_index = self.commit_index

    def replicate(self, name: str, *, heartbeat: bool) -> None:
        """Send the entries that the follower lacks, as many as may be in flight. If there are none, send a
        heartbeat if wanted."""
        if self.next_index(name) <= self.journal[0].index:
            # The follower needs entries that the log has dropped.
            self._send_snapshot(name)
            if heartbeat:
                self._send(name, [], previous=self.journal[0].index)
            return
        needs_heartbeat = heartbeat
        while entries := self._next_entries(name):
            self._send(name, entries)
            self.set_next_index(name, entries[-1].index + 1)
            needs_heartbeat = False
        if needs_heartbeat:
            self._send(name, [])

    def _next_entries(self, name: str) -> list[Entry]:
        """Return the next entries for the follower; at least one if nothing is in flight."""
        first = self.journal[0].index
        start = self.next_index(name)
        if start > self.last_index:
            return []
        in_flight_bytes = 0
        # The first entry in flight may be one that the log has dropped. Then the count starts at position 0.
        for entry in self.journal[max(self._first_in_flight(name) - first, 0) : start - first]:
            in_flight_bytes += len(entry.command)
        if in_flight_bytes and in_flight_bytes >= self.settings.max_in_flight_bytes:
            return []
        entries: list[Entry] = []
        size = 0
        for position in range(start - first, len(self.journal)):
            entry = self.journal[position]
            size += len(entry.command)
            if entries and size > self.settings.max_message_bytes:
                break
            entries.append(entry)
        return entries

    def _first_in_flight(self, name: str) -> int:
        """Return the first entry that may be in flight.

        That is the one after the last acknowledged entry, unless sending began later: at the index of the
        last `resend_from` in this term, or else at the term's first entry.
        """
        term, restart = self._resent_from.get(name, (0, 0))
        if term != self.term:
            restart = self.term_start_index or 0
        return max(self.match_index(name) + 1, restart)

    def _send(
        self, name: str, entries: list[Entry], *, is_commit_only: bool = False, previous: int = 0
    ) -> None:
        """Send an AppendEntries. `previous` is the index of the entry before `entries`; 0 stands for the one
        before the follower's next index. With `is_commit_only`, the follower does not answer."""
        previous = previous or max(self.next_index(name) - 1, self.journal[0].index)
        term = self.journal.term_at(previous)
        if term is None:
            raise SafetyError(f"replica {name} needs entry {previous}, which is not in the log")
        message = {
            "type": "append_entries",
            "term": self.term,
            "commit_index": self.commit_index,
            "entries": entries,
            "prevLogIdx": previous,
            "prevLogTerm": term,
            "is_commit_only": is_commit_only,
        }
        self._object._SyncObj__transport.send(library_node(name), message)
