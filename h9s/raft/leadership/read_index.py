"""Linearizable reads with Raft's ReadIndex (Raft dissertation, section 6.4).

The leader notes its commit index and sends a round of heartbeats. If a majority answers, it still led when
the read arrived, so a state that is applied up to this index shows everything acknowledged before. The
leader must have applied an entry of its own term first. A follower asks the leader. Reads that arrive during
a round share the next one, because the index must be noted after they arrived. A follower's request and the
leader's response carry no term, since the sender's term may not be on disk yet.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field

from h9s._pb import log_pb2
from h9s.raft.core import RaftCore
from h9s.raft.rules import is_majority
from h9s.raft.transport.core_transport import CoreTransport, SendFunction

Waiter = asyncio.Future[int]

#: If the replica that was asked does not lead any more, it is asked again at most this many times within the
#: timeout of a round.
_MAX_RETRIES_PER_TIMEOUT = 10


@dataclass
class _Round:
    """One round of heartbeats, or one request to the leader `leader_id`."""

    leader_id: str
    term: int
    expires_at: float
    waiters: list[Waiter]
    #: On the leader: its commit index when the round began.
    read_index: int = 0
    #: On a follower: the number of its request, which the response repeats.
    request: int = 0
    #: How often the members had changed when the round began. After another change, it starts again.
    configuration_changes: int = 0
    #: By follower: the sequence number of the round's heartbeat, which it has to acknowledge.
    required: dict[str, int] = field(default_factory=dict)


class ReadIndex:
    """The reads of one replica that wait for a read index."""

    def __init__(
        self, core: RaftCore, transport: CoreTransport, send: SendFunction, loop: asyncio.AbstractEventLoop
    ) -> None:
        self._core = core
        self._transport = transport
        self._send = send
        self._loop = loop
        self._round_timeout = core.settings.election_timeout_max
        self._waiting: list[Waiter] = []
        self._round: _Round | None = None
        # The number of the last request. It begins at random, or a late response from before a restart could
        # be taken for the response to a new request.
        self._requests = core.rng.getrandbits(62)

    def request(self) -> Waiter:
        """Return a future with the read index. Cancel it to give up; there is no timeout."""
        waiter: Waiter = self._loop.create_future()
        self._waiting.append(waiter)
        return waiter

    @property
    def is_idle(self) -> bool:
        """Whether no read waits."""
        return self._round is None and not self._waiting

    def advance(self) -> None:
        """Finish, give up or start a round. Call this at every tick."""
        if self._round is not None and self._is_lost(self._round):
            self._waiting = self._round.waiters + self._waiting
            self._round = None
        if self._round is not None and self._core.is_leader and self._is_confirmed(self._round):
            self._finish(self._round, self._round.read_index)
        if self._round is None and self._waiting:
            self._waiting = [waiter for waiter in self._waiting if not waiter.done()]
            if self._waiting:
                self._start()

    def receive_request(self, name: str, request: int) -> None:
        """Answer a follower that asks for a read index. The answer is 0 if this replica cannot confirm that
        it leads."""

        def respond(waiter: Waiter) -> None:
            response = log_pb2.PeerMessage()
            response.read_index_response.request = request
            response.read_index_response.read_index = 0 if waiter.cancelled() else waiter.result()
            self._send(name, response)

        waiter = self.request()
        waiter.add_done_callback(respond)
        if not self._core.is_leader:
            waiter.cancel()  # This makes `respond` answer 0.

    def receive_response(self, name: str, request: int, read_index: int) -> None:
        """Handle the leader's response. A `read_index` of 0 means that it could not confirm its
        leadership."""
        current = self._round
        if current is None or current.leader_id != name or current.request != request:
            return
        if read_index:
            self._finish(current, read_index)
        else:
            # Asking the same replica again at once would get the same response, so the round only expires
            # sooner. If a new leader's heartbeat arrives first, that ends the round, and the new leader is
            # asked.
            soon = self._core.monotonic() + self._round_timeout / _MAX_RETRIES_PER_TIMEOUT
            current.expires_at = min(current.expires_at, soon)

    def _start(self) -> None:
        """Begin a round for the waiting reads. If that is not possible yet, they wait for a later tick."""
        core = self._core
        leader_id = core.leader_id
        if not leader_id:
            return
        expires_at = self._core.monotonic() + self._round_timeout
        current = _Round(leader_id, core.term, expires_at, self._waiting)
        current.configuration_changes = core.configuration_changes
        if core.is_leader:
            if core.term_start_index is None or core.applied_index < core.term_start_index:
                return
            current.read_index = core.commit_index
            names = [member.id for member in core.others]
            current.required = {name: self._transport.last_sequence(name) + 1 for name in names}
            core.broadcast()
        else:
            self._requests += 1
            current.request = self._requests
            message = log_pb2.PeerMessage()
            message.read_index_request.request = current.request
            if not self._send(leader_id, message):
                return
        self._waiting = []
        self._round = current
        if core.is_leader and self._is_confirmed(current):  # alone in its cluster
            self._finish(current, current.read_index)

    def _is_lost(self, current: _Round) -> bool:
        """Return whether the round has timed out, or the leader, the term or the members have changed."""
        core = self._core
        moved = (current.leader_id, current.term, current.configuration_changes) != (
            core.leader_id,
            core.term,
            core.configuration_changes,
        )
        return moved or self._core.monotonic() >= current.expires_at

    def _is_confirmed(self, current: _Round) -> bool:
        """Return whether a majority, this leader included, has acknowledged the round's heartbeats."""
        acknowledged = self._transport.acknowledged_sequence
        votes = 1 + sum(acknowledged(name) >= sequence for name, sequence in current.required.items())
        return is_majority(votes, of=len(current.required) + 1)

    def _finish(self, current: _Round, read_index: int) -> None:
        self._round = None
        for waiter in current.waiters:
            if not waiter.done():
                waiter.set_result(read_index)


class AppliedIndexWaiters:
    """Reads that have a read index, and wait until this replica has applied it."""

    def __init__(self, core: RaftCore) -> None:
        self._core = core
        self._waiting: list[tuple[int, asyncio.Future[None]]] = []

    async def wait_for(self, index: int) -> None:
        """Return once the entry `index` is applied."""
        if self._core.applied_index >= index:
            return
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting.append((index, future))
        await future

    def advance(self) -> None:
        """Continue the reads whose entry is applied. Call this at every tick."""
        if not self._waiting:
            return
        applied = self._core.applied_index
        left = []
        for index, future in self._waiting:
            if future.done():
                continue
            if index <= applied:
                future.set_result(None)
            else:
                left.append((index, future))
        self._waiting = left
