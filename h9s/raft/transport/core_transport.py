"""AppendEntries, RequestVote and their answers: translated for PySyncObj, and checked for safety.

This module upholds the following invariants, which keep their numbers from `docs/architecture.md`:

1. The journal is synced before a message shows the term or the vote, or acknowledges entries.
3. A follower's commit index never passes the last entry that the message verified. An acknowledgement has
   the sequence of the AppendEntries that it answers.
4. Acknowledgements of another term or from a non-member, and rejections older than the last probe, are
   dropped. A member has one vote a term. A message of an older term is answered with the newer one. Members
   are identified by id and incarnation: a request must be meant for this incarnation of this replica, and an
   answer must come from the incarnation that is a member. The sender of a request need not be a member here,
   because this replica may not know the newest configuration yet.
7. Commands are not forwarded between replicas, and PySyncObj's utility messages do not exist.

A follower answers a conflict with the first index of the conflicting term, so that the leader finds the last
common entry in a few round trips.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pysyncobj.transport import Transport

from h9s._pb import log_pb2
from h9s.raft.core import RaftCore
from h9s.raft.errors import SafetyError
from h9s.raft.log.entries import Entry
from h9s.raft.pysyncobj_patches import library_node

#: Sends a message to a replica; False if there is no connection.
SendFunction = Callable[[str, log_pb2.PeerMessage], bool]

#: Every replica begins with entry 1, so it is never sent.
_FIRST_SENT_INDEX = 2
#: Messages that ask this replica to do or to promise something.
_REQUESTS = frozenset(
    {"append_entries", "request_vote", "pre_vote_request", "install_snapshot", "timeout_now"}
)
#: Messages that say what the sender did or promised.
_ANSWERS = frozenset({"append_ack", "vote_granted", "pre_vote_granted", "install_ack", "term_notice"})


class CoreTransport(Transport):  # type: ignore[misc]
    """A transport as PySyncObj defines it."""

    def __init__(self, send: SendFunction) -> None:
        super().__init__(None, None, [])
        self._send = send
        self._core: RaftCore
        #: By follower: the sequence of the last AppendEntries to it. The leader numbers these messages.
        self._sequence: dict[str, int] = {}
        #: By follower: the sequence of the last probe, which is the first AppendEntries after a rejection.
        #: Rejections of earlier messages are out of date.
        self._probe: dict[str, int] = {}
        #: By follower: the highest sequence that it has answered.
        self._acknowledged: dict[str, int] = {}
        #: The replicas whose vote was counted in the current election.
        self._voters: set[str] = set()
        #: On a follower: the sequence of the AppendEntries that it is handling. 0 asks for no answer.
        self._answering = 0

    def attach(self, core: RaftCore) -> None:
        """Set the core, which needs its transport when it is built."""
        self._core = core

    # --- for the node and its parts ----------------------------------------------------------

    def last_sequence(self, name: str) -> int:
        """Return the sequence of the last AppendEntries to that replica."""
        return self._sequence.get(name, 0)

    def acknowledged_sequence(self, name: str) -> int:
        """Return the highest sequence that the replica has answered. Sequences go on across terms."""
        return self._acknowledged.get(name, 0)

    def connected(self, name: str) -> None:
        """Tell PySyncObj of a new connection. A leader sends again what the follower has not acknowledged."""
        core = self._core
        if core.is_leader and library_node(name) in core.followers:
            # If the follower has not answered in this term, begin at the end of the log. Its answer will say
            # what it lacks.
            known = core.match_index(name)
            core.resend_from(name, known + 1 if known else core.last_index + 1)
        self._onNodeConnected(library_node(name))

    def disconnected(self, name: str) -> None:
        """Tell PySyncObj that the connection is closed."""
        self._onNodeDisconnected(library_node(name))

    # --- from PySyncObj ---------------------------------------------------------------------

    def send(self, node: Any, message: dict[str, Any]) -> bool:
        """Translate and send a message of PySyncObj."""
        out = log_pb2.PeerMessage(term=self._core.term)
        kind = message["type"]
        if kind == "append_entries":
            self._fill_append(node.id, message, out)
        elif kind == "next_node_idx":
            # This is PySyncObj's answer to an AppendEntries. None is sent if that message only carried the
            # commit index, which its sequence 0 shows.
            if not self._answering:
                return True
            self._fill_ack(message, out)
        elif kind == "request_vote":
            # This replica begins an election, so earlier votes do not count any more.
            self._voters = set()
            out.request_vote.last_log_index = message["last_log_index"]
            out.request_vote.last_log_term = message["last_log_term"]
        elif kind == "response_vote":
            out.vote_granted.SetInParent()
        elif kind == "apply_command":
            # The leadership was lost between `propose` and the tick. Commands are not forwarded: the writer
            # is told, and its request id makes a retry safe.
            return False
        else:
            raise SafetyError(f"PySyncObj sent a {kind} message, which is not spoken here")
        if self._core.journal.hard_state_is_dirty or out.append_ack.success:
            self._core.journal.sync()
        return self._send(node.id, out)

    def _fill_append(self, name: str, message: dict[str, Any], out: log_pb2.PeerMessage) -> None:
        append = out.append_entries
        if not message["is_commit_only"]:
            self._sequence[name] = append.sequence = self._sequence.get(name, 0) + 1
        append.commit_index = message["commit_index"]
        append.prev_log_index = message["prevLogIdx"]
        append.prev_log_term = message["prevLogTerm"]
        for command, index, term in message["entries"]:
            append.entries.add(index=index, term=term, command=command)

    def _fill_ack(self, message: dict[str, Any], out: log_pb2.PeerMessage) -> None:
        """Translate PySyncObj's answer to an AppendEntries. Its flag `reset` means a rejection."""
        ack = out.append_ack
        ack.sequence = self._answering
        ack.reset = message["reset"]
        ack.success = message["success"]
        ack.next_index = message["next_node_idx"]
        journal = self._core.journal
        if ack.reset and journal.term_at(ack.next_index) is not None:
            # Committed entries never conflict, so there is no need to look below them.
            first = journal.first_index_of_term_at(ack.next_index)
            ack.next_index = max(first, journal.commit_index + 1, _FIRST_SENT_INDEX)

    # --- from the network --------------------------------------------------------------------

    def receive(self, name: str, message: log_pb2.PeerMessage) -> bool:
        """Check a message from the replica `name`, and pass it to PySyncObj if it is one that it knows.

        Return False if the message was dropped, because it is meant for or sent by another incarnation or a
        non-member, or because it is of an older term.
        """
        core = self._core
        kind = message.WhichOneof("body") or ""
        if not self._counts(name, kind, message):
            # The term of a dropped message does not count either.
            return False
        if message.term < core.term:
            if kind in ("append_entries", "request_vote", "pre_vote_request"):
                self._send_term_notice(name)
            return False
        if kind == "append_entries":
            self._receive_append(name, message)
        elif kind == "append_ack":
            self._receive_ack(name, message)
        elif kind == "request_vote":
            vote = message.request_vote
            self._deliver(
                name,
                {
                    "type": "request_vote",
                    "term": message.term,
                    "last_log_index": vote.last_log_index,
                    "last_log_term": vote.last_log_term,
                },
            )
        elif kind == "vote_granted":
            may_vote = name in core.voters and name not in self._voters
            if message.term == core.term and may_vote:
                self._voters.add(name)
                self._deliver(name, {"type": "response_vote", "term": message.term})
        elif kind == "term_notice":
            core.observe_term(message.term)
        return True

    def _counts(self, name: str, kind: str, message: log_pb2.PeerMessage) -> bool:
        """Return whether a request is meant for this incarnation, or an answer comes from a member."""
        membership = self._core.membership
        if kind in _REQUESTS:
            return message.recipient_incarnation == membership.incarnation
        return kind in _ANSWERS and membership.is_member(name, message.sender_incarnation)

    def _receive_append(self, name: str, message: log_pb2.PeerMessage) -> None:
        append = message.append_entries
        if message.term == self._core.term and self._core.is_leader:
            raise SafetyError(f"replica {name} leads term {message.term} too")
        entries = [Entry(entry.command, entry.index, entry.term) for entry in append.entries]
        verified = append.prev_log_index + len(entries)
        if entries and (entries[0].index, entries[-1].index) != (append.prev_log_index + 1, verified):
            raise SafetyError(f"replica {name} sent entries that do not follow one another")
        self._answering = append.sequence
        self._deliver(
            name,
            {
                "type": "append_entries",
                "term": message.term,
                "commit_index": min(append.commit_index, verified),
                "prevLogIdx": append.prev_log_index,
                "prevLogTerm": append.prev_log_term,
                "entries": entries,
            },
        )

    def _receive_ack(self, name: str, message: log_pb2.PeerMessage) -> None:
        core, ack = self._core, message.append_ack
        if message.term > core.term:
            core.observe_term(message.term)
            return
        if not core.is_leader:
            return
        self._acknowledged[name] = max(self._acknowledged.get(name, 0), ack.sequence)
        next_index = ack.next_index
        if ack.reset:
            if ack.sequence < self._probe.get(name, 0):
                return
            self._probe[name] = self._sequence.get(name, 0) + 1
            next_index = max(
                core.match_index(name) + 1, min(next_index, core.last_index + 1), _FIRST_SENT_INDEX
            )
        sent_up_to = core.next_index(name)
        self._deliver(
            name,
            {
                "type": "next_node_idx",
                "next_node_idx": next_index,
                "reset": ack.reset,
                "success": ack.success,
            },
        )
        if ack.reset:
            core.resend_from(name, next_index)
        elif ack.success:
            # PySyncObj would go back to the acknowledged index, and send again what is in flight.
            core.set_next_index(name, max(sent_up_to, core.next_index(name)))
        if core.next_index(name) <= core.last_index:
            core.replicate(name, heartbeat=False)

    def _deliver(self, name: str, message: dict[str, Any]) -> None:
        self._onMessageReceived(library_node(name), message)

    def _send_term_notice(self, name: str) -> None:
        notice = log_pb2.PeerMessage(term=self._core.term)
        notice.term_notice.SetInParent()
        if self._core.journal.hard_state_is_dirty:
            self._core.journal.sync()
        self._send(name, notice)
