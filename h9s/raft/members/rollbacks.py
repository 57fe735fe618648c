"""Finds out that this replica's disk was rolled back, for example to a snapshot of a virtual machine.

A replica's term and its committed entries only grow. Each replica remembers how far it has seen the others
get, and says so in every message. If a replica hears that it once had a later term or more entries than it
has now, it has forgotten votes or acknowledgements. It then falls silent: it sends nothing but a request for
a read index. A leader answers such a request only after a majority has confirmed that it leads.

- If an answer comes, the others are a majority without this replica. The replica stops, and comes back like
  one that lost its disk.
- If none comes in time, the cluster needs this replica, so it keeps its data. It goes on in a term in which
  it was never seen, and votes only for a replica that has the entries which it has lost.

Nothing of this is stored. If all the others have restarted since, the replica only seems to lag.
"""

from __future__ import annotations

import logging
from collections.abc import Collection
from dataclasses import dataclass

from h9s._pb import log_pb2
from h9s.raft.core import RaftCore
from h9s.raft.errors import RolledBackError
from h9s.raft.transport.core_transport import SendFunction

log = logging.getLogger(__name__)

#: How long the others have to show that they are a majority, in election timeouts.
_ELECTIONS = 8


@dataclass
class _Progress:
    """How far one incarnation of a replica is known to have got."""

    incarnation: int = 0
    term: int = 0
    index: int = 0


class Rollbacks:
    """Detects a rolled-back disk from the messages that one replica sends and receives. It has to see all of
    them."""

    def __init__(self, core: RaftCore, send: SendFunction, connected: Collection[str]) -> None:
        """`connected` has the names of the replicas that are connected. The caller keeps it up to date."""
        self._core, self._send, self._connected = core, send, connected
        self._others: dict[str, _Progress] = {}
        #: How far the others say that this replica had got, if that is further than its disk shows.
        self._lost = _Progress()
        #: The number of its request for a read index while this replica is silent, and otherwise 0.
        self._request = 0
        #: When to repeat that request, and when to go on without an answer, in monotonic seconds.
        self._ask_at = self._give_up_at = 0.0

    def connected(self, name: str) -> None:
        """Tell a replica at once how far it had got, since two followers send each other nothing else."""
        if self._progress(name).term:
            # The message needs no body: `may_send` adds the progress to it.
            self._send(name, log_pb2.PeerMessage())

    def may_send(self, name: str, message: log_pb2.PeerMessage) -> bool:
        """Add the progress of both sides to a message, and return whether it may be sent."""
        core = self._core
        # While this replica is silent, it sends nothing but its request for a read index.
        if self._request:
            return message.read_index_request.request == self._request
        known = self._progress(name)
        if core.is_leader:
            known.index = max(known.index, min(core.match_index(name), core.commit_index))
        message.sender_index = min(core.commit_index, core.journal.synced_index)
        message.recipient_term, message.recipient_index = known.term, known.index
        return not self._seeks_vote_for_short_log(message)

    def may_receive(self, name: str, message: log_pb2.PeerMessage) -> bool:
        """Note the progress that a message reports, and return whether the replica may act on the message. If
        it shows a rollback, the replica falls silent. Raises RolledBackError."""
        core, lost, known = self._core, self._lost, self._progress(name)
        if message.sender_incarnation == known.incarnation:
            known.term = max(known.term, message.term)
            known.index = max(known.index, message.sender_index)
        term, index = message.recipient_term, message.recipient_index
        has_lost_more = term > max(core.term, lost.term) or index > max(core.last_index, lost.index)
        if has_lost_more and message.recipient_incarnation == core.membership.incarnation:
            lost.term = max(lost.term, term)
            lost.index = max(lost.index, index)
            # Setting `_request` begins the silence. The number must not be 0.
            self._request = self._request or core.rng.getrandbits(62) + 1
            self._give_up_at = core.monotonic() + _ELECTIONS * core.settings.election_timeout_max
        if not self._request:
            return not self._seeks_vote_for_short_log(message)
        lost.term = max(lost.term, message.term)
        if message.read_index_response.request == self._request and message.read_index_response.read_index:
            raise RolledBackError(self._describe())
        self.advance()
        return False

    def advance(self) -> None:
        """Ask the others again, or go on without their answer. Call this at every tick."""
        if not self._request:
            return
        core, now = self._core, self._core.monotonic()
        if now >= self._give_up_at:
            log.error(
                "%s. It keeps its data, since the others are not a majority without it", self._describe()
            )
            self._request = 0
            # A new term also makes a leader forget what this replica has acknowledged.
            core.observe_term(max(core.term, self._lost.term) + 1)
        elif now >= self._ask_at:
            self._ask_at = now + core.settings.heartbeat_interval
            question = log_pb2.ReadIndexRequest(request=self._request)
            for name in sorted(self._connected):
                self._send(name, log_pb2.PeerMessage(read_index_request=question))

    def _progress(self, name: str) -> _Progress:
        known = self._others.get(name)
        incarnation = self._core.membership.incarnation_of(name)
        if known is None or known.incarnation != incarnation:
            known = self._others[name] = _Progress(incarnation)
        return known

    def _seeks_vote_for_short_log(self, message: log_pb2.PeerMessage) -> bool:
        """Return whether the message asks for a vote for a log that lacks what this replica has lost."""
        kind = message.WhichOneof("body") if self._lost.index else None
        if kind is None or kind not in ("request_vote", "pre_vote_request"):
            return False
        return bool(getattr(message, kind).last_log_index < self._lost.index)

    def _describe(self) -> str:
        core = self._core
        return (
            f"the disk of replica {core.replica_id} was rolled back: its log ends at entry {core.last_index} "
            f"in term {core.term}, but had reached entry {self._lost.index}"
        )
