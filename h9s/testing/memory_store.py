"""A store without Raft for unit tests: the state machine alone, which always leads."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TypeAlias, TypeVar

from h9s._pb import cluster_pb2, log_pb2
from h9s.clock import Clock, wall_ms
from h9s.errors import H9sError, NotLeaderError
from h9s.raft.members.feature_levels import FEATURE_LEVEL
from h9s.store.history_view import HistoryView
from h9s.store.model import Change, Outcome
from h9s.store.protocol import Leadership, View
from h9s.store.snapshot import StateSnapshot
from h9s.store.state_machine import FORMAT_VERSION, StateMachine
from h9s.testing.memory_archive import MemoryArchive

T = TypeVar("T")
OnOutcome: TypeAlias = Callable[[Outcome | H9sError], None]


class MemoryStore:
    """A store that applies everything that is proposed in one turn of the event loop as one entry, at the end
    of the turn.

    A test can take the leadership away with `set_leadership`, and delay proposals with `hold`.
    """

    def __init__(self, *, clock: Clock, replica_id: str = "r1", api_address: str = "") -> None:
        self._clock = clock
        self._machine = StateMachine()
        #: The feature level that entries record for the state machine. It is separate from `cluster_level`,
        #: which tells the apiserver what it may offer. A test raises it if it needs the state machine to
        #: behave as at a later level.
        self.logged_level = 1
        #: The revisions that are not in memory any more.
        self.archive: MemoryArchive | None = None
        self._change_waiters: list[asyncio.Future[None]] = []
        self._pending: list[tuple[log_pb2.Transaction, OnOutcome]] = []
        self._held = False
        self._callbacks: list[Callable[[Leadership], None]] = []
        self._leadership = Leadership(replica_id, "leader", replica_id, api_address, 1, ready=True)

    @property
    def revision(self) -> int:
        return self._machine.revision

    def require_current(self) -> None:
        """Do nothing, because this store is always up to date."""

    @property
    def compact_revision(self) -> int:
        return self._machine.history.compact_revision

    @property
    def oldest_recent_revision(self) -> int:
        return self._machine.history.oldest_recent_revision

    async def read_history(self, work: Callable[[HistoryView], T]) -> T:
        return work(HistoryView(self._machine, self.archive))

    def archive_all(self) -> None:
        """Move all history from memory to the archive."""
        history = self._machine.history
        if self.archive is None:
            self.archive = MemoryArchive()
        self.archive.append(history.after(max(self.archive.last_revision, history.oldest_recent_revision)))
        history.release(self._machine.revision)

    def view(self, revision: int = 0) -> View:
        return self._machine.view(revision)

    def view_for_thread(self) -> View:
        return self._machine.view_for_thread()

    def changes(self, after_revision: int, *, limit: int = 1000) -> list[tuple[int, tuple[Change, ...]]]:
        records = self._machine.history.after(after_revision, limit=limit)
        return [(record.revision, record.changes) for record in records]

    def capture(self) -> StateSnapshot:
        return self._machine.capture()

    async def wait_for_change(self, after_revision: int) -> None:
        while self.revision <= after_revision:
            waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            self._change_waiters.append(waiter)
            await waiter

    async def read_barrier(self, *, timeout: float) -> None:
        pass

    async def propose(self, transaction: log_pb2.Transaction, *, timeout: float) -> Outcome:  # noqa: ARG002
        done: asyncio.Future[Outcome | H9sError] = asyncio.get_running_loop().create_future()

        def tell(outcome: Outcome | H9sError) -> None:
            if not done.done():
                done.set_result(outcome)

        self.submit(transaction, tell)
        outcome = await done
        if isinstance(outcome, H9sError):
            raise outcome
        return outcome

    def submit(self, transaction: log_pb2.Transaction, on_outcome: OnOutcome) -> None:
        if self._leadership.role != "leader":
            raise NotLeaderError(
                "this replica does not lead", leader_address=self._leadership.leader_api_address
            )
        if not self._pending:
            asyncio.get_running_loop().call_soon(self._apply_pending)
        self._pending.append((transaction, on_outcome))

    def flush(self) -> None:
        """Do nothing, because everything is applied at the end of the turn."""

    def hold(self) -> None:
        """Do not apply proposals until `release`."""
        self._held = True

    def release(self) -> None:
        """Apply the held proposals."""
        self._held = False
        self._apply_pending()

    def fail_pending(self, error: H9sError) -> None:
        """Fail the held proposals, as a leader does that loses its leadership."""
        pending, self._pending = self._pending, []
        for _, on_outcome in pending:
            on_outcome(error)

    async def apply(self, transaction: log_pb2.Transaction, *, compact_revision: int = 0) -> Outcome:
        """Apply a transaction at once. `compact_revision` also drops the history up to it."""
        (outcome,) = self._apply([transaction], compact_revision=compact_revision)
        return outcome

    def _apply_pending(self) -> None:
        if self._held or not self._pending:
            return
        pending, self._pending = self._pending, []
        outcomes = self._apply([transaction for transaction, _ in pending])
        for (_, on_outcome), outcome in zip(pending, outcomes, strict=True):
            on_outcome(outcome)

    def _apply(self, transactions: list[log_pb2.Transaction], *, compact_revision: int = 0) -> list[Outcome]:
        entry = log_pb2.LogEntry(
            format_version=FORMAT_VERSION,
            time_ms=wall_ms(self._clock),
            transactions=transactions,
            compact_revision=compact_revision,
            feature_level=self.logged_level,
        )
        outcomes = self._machine.apply(entry)
        waiters, self._change_waiters = self._change_waiters, []
        for waiter in waiters:
            if not waiter.done():
                waiter.set_result(None)
        return outcomes

    def cluster_level(self) -> int:
        return FEATURE_LEVEL

    def leadership(self) -> Leadership:
        return self._leadership

    def on_leadership_change(self, callback: Callable[[Leadership], None]) -> None:
        self._callbacks.append(callback)

    def set_leadership(self, leadership: Leadership) -> None:
        """Pretend a change of the leadership."""
        self._leadership = leadership
        for callback in self._callbacks:
            callback(leadership)

    def status(self) -> cluster_pb2.ClusterStatusResponse:
        return cluster_pb2.ClusterStatusResponse(
            replica_id=self._leadership.replica_id,
            role=self._leadership.role,
            leader_id=self._leadership.leader_id,
            term=self._leadership.term,
            revision=self.revision,
            compact_revision=self.compact_revision,
            objects=len(self._machine),
            feature_level=self.cluster_level(),
        )

    def recent_activity(self, seconds: int) -> cluster_pb2.RecentActivity:
        """Return no activity, because there is neither a disk nor an election."""
        del seconds
        return cluster_pb2.RecentActivity()
