"""The changes of the leader that one replica has seen since it started. Consensus does not depend on them."""

from __future__ import annotations

from collections import deque

from h9s._pb.cluster_pb2 import Failover
from h9s.clock import Clock
from h9s.raft.settings import RaftSettings

#: How many failovers are remembered.
KEPT = 20


class FailoverLog:
    """Notes when the leader is lost, and makes a record when one of a later term is known."""

    def __init__(self, *, replica_id: str, clock: Clock, settings: RaftSettings) -> None:
        self._replica_id = replica_id
        self._clock = clock
        self._started_at = clock.monotonic()
        #: A leader that was not heard for longer counts as lost by silence. This is longer than the pause
        #: between two heartbeats, and shorter than any election timeout.
        self._silence = settings.election_timeout_min / 2
        #: The last failovers, the oldest first.
        self.records: deque[Failover] = deque(maxlen=KEPT)
        #: The last leader that this replica knew, and its term.
        self._leader_id, self._term = "", 0
        #: Whether this replica still considers that one the leader.
        self._is_still_leader = False
        #: Since when that leader is missing, in monotonic seconds, and why.
        self._loss: tuple[float, Failover.Cause.ValueType] | None = None

    @property
    def leaderless_seconds(self) -> float:
        """For how long this replica has known no leader, since its start at the most."""
        if self._is_still_leader:
            return 0.0
        return self._clock.monotonic() - (self._loss[0] if self._loss else self._started_at)

    def connected(self, replica_id: str) -> None:
        """Record a connection to that replica. If it still leads, only the connection had been lost."""
        if replica_id == self._leader_id and self._is_still_leader:
            self._loss = None

    def disconnected(self, replica_id: str, *, last_heard: float) -> None:
        """Record that the connection to that replica is broken. `last_heard` is the time of the leader's last
        message."""
        if replica_id == self._leader_id:
            self._lose(Failover.CONNECTION_LOST, last_heard)

    def no_leader(self, *, last_heard: float) -> None:
        """Record that this replica knows no leader that accepts writes."""
        self._is_still_leader = False
        if self._leader_id == self._replica_id:
            self._lose(Failover.STEPPED_DOWN, self._clock.monotonic())
        elif self._leader_id:
            # A broken connection would be recorded already, and `_lose` recognizes a long silence. What
            # remains is an election that began while the leader was still heard: a transfer.
            self._lose(Failover.TRANSFER, last_heard)

    def leader(self, leader_id: str, term: int) -> None:
        """Record that this leader has taken over. A failover is recorded only if this replica has noticed the
        loss of the previous leader before. Otherwise it knows neither the time nor the cause."""
        if self._loss is not None and term > self._term:
            since, cause = self._loss
            leaderless = self._clock.monotonic() - since
            record = Failover(
                term=term,
                leader_id=leader_id,
                previous_term=self._term,
                previous_leader_id=self._leader_id,
                lost_at_ms=int((self._clock.wall() - leaderless) * 1000),
                leaderless_seconds=leaderless,
                cause=cause,
            )
            self.records.append(record)
        self._leader_id = leader_id
        self._term = term
        self._loss = None
        self._is_still_leader = True

    def _lose(self, cause: Failover.Cause.ValueType, last_heard: float) -> None:
        """Record since when the leader is missing, unless that is known. If it had been silent for long, that
        silence is the cause instead of `cause`."""
        if self._loss is None:
            now = self._clock.monotonic()
            self._loss = (last_heard, Failover.SILENCE) if now - last_heard > self._silence else (now, cause)
