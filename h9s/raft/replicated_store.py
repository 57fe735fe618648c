"""The replicated store: the state machine on top of Raft. Implements `h9s.store.protocol.Store`.

A replica accepts writes only while `role.ready` is true: it leads, and has applied an entry of its own term.

When it stops accepting them, the writers that wait get one of two errors. A *pending* write is not in the log
yet, so it is rejected with NotLeaderError. A write *in flight* is in the log, and another leader may still
commit it. It is abandoned with UnavailableError, which means that its outcome is *open*.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import TypeVar, cast

from h9s._pb import cluster_pb2, log_pb2
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError, NotLeaderError, TimeoutExpiredError, UnavailableError
from h9s.raft.environment import Environment, ReplicaIdentity, ReplicaStorage
from h9s.raft.errors import RemovedError
from h9s.raft.group_commit import GroupCommit, OnOutcome, Proposal
from h9s.raft.housekeeping import Housekeeping
from h9s.raft.latency import RecentLatency
from h9s.raft.log.disk_worker import DiskThread
from h9s.raft.log.entries import decode_entry
from h9s.raft.members.administration import Administration
from h9s.raft.members.configuration import Configuration, initial_configuration
from h9s.raft.members.membership import Membership
from h9s.raft.metrics import APPLIED_ENTRIES, LEADER_CHANGES
from h9s.raft.node import RaftNode, Role
from h9s.raft.settings import RaftSettings, StoreSettings
from h9s.raft.snapshots.loading import load_state
from h9s.raft.status import members_of, status_of
from h9s.store.history_view import HistoryView
from h9s.store.model import Change, Outcome
from h9s.store.protocol import Leadership, View
from h9s.store.snapshot import StateSnapshot
from h9s.store.state_machine import StateMachine

T = TypeVar("T")

log = logging.getLogger(__name__)

#: How long a leader that stops waits for a follower to take over, in seconds.
_TRANSFER_SECONDS = 1.0


class ReplicatedStore:
    """One replica's store. Start it on a running event loop."""

    def __init__(
        self,
        identity: ReplicaIdentity,
        storage: ReplicaStorage,
        environment: Environment,
        *,
        raft: RaftSettings | None = None,
        settings: StoreSettings | None = None,
        on_removed: Callable[[], None] = lambda: None,
    ) -> None:
        self._identity = identity
        self.cluster_id, self.replica_id = identity.cluster_id, identity.replica_id
        self._on_removed = on_removed
        self._is_transferring = False
        #: Wakes all its waiters whenever an entry is applied or a snapshot is installed.
        self._changed = asyncio.Event()
        self._callbacks: list[Callable[[Leadership], None]] = []
        self._disk_worker = storage.worker or DiskThread(environment.loop)
        settings = settings or StoreSettings()

        # A replica with an incarnation joins an existing cluster, and learns the members from the leader.
        initial = Configuration() if identity.incarnation else initial_configuration(identity.addresses)
        self.membership = Membership(
            replica_id=self.replica_id, incarnation=identity.incarnation, initial=initial
        )
        self.machine = StateMachine()
        applied_index = load_state(
            self.machine, snapshots=storage.snapshots, journal=storage.journal, membership=self.membership
        )
        self._sync_latency = RecentLatency(environment.clock)
        storage.journal.measure_syncs(self._sync_latency.measure)

        self.node = RaftNode(
            self,
            self.membership,
            replace(storage, worker=self._disk_worker),
            environment,
            settings=raft or RaftSettings(),
            addresses=identity.addresses,
            applied_index=applied_index,
        )
        self.administration = Administration(self.node, self._transfer_leadership)
        self._groups = GroupCommit(
            proposer=environment.rng.getrandbits(63),
            propose=self.node.propose,
            refusal=self.refusal,
            limits=settings,
            clock=environment.clock,
            loop=environment.loop,
        )
        self._housekeeping = Housekeeping(self.node, self.machine, self._groups, storage, settings)

    async def start(self) -> None:
        """Join the cluster."""
        self.node.start()
        self._housekeeping.start()

    async def stop(self, *, transfer_leadership: bool = True) -> None:
        """Leave the cluster. Writers that still wait are told that the outcome is open.

        With `transfer_leadership` a leader first finishes the entries in flight and transfers its
        leadership.
        """
        is_orderly = transfer_leadership and not self.node.is_stopped
        if is_orderly and self.node.role.ready and self.node.connected:
            await self._transfer_leadership("", until_known=False)
            # Go on refusing writes, also if nobody has taken over.
            self._is_transferring = True
        # An error may have stopped the node meanwhile. Then the journal must not be touched any more.
        is_orderly = is_orderly and not self.node.is_stopped
        self.node.stop()
        if is_orderly:
            self.node.journal.join()
            self.node.journal.mark_synced()
        self._disk_worker.close()
        self._housekeeping.stop()
        self._reject_pending()
        self.node.background.cancel()
        self._groups.abandon(UnavailableError("this replica is shutting down"))
        self._housekeeping.archiver.close()

    async def _transfer_leadership(self, successor: str, *, until_known: bool = True) -> bool:
        """Transfer the leadership to `successor`, or to any voter if that is "", after the entries in flight
        are committed. Return whether that succeeded. With `until_known`, also wait until the new leader has
        been heard from."""
        self._is_transferring = True
        self._reject_pending()
        try:
            return await self.node.leadership_transfer.run(
                successor=successor, timeout=_TRANSFER_SECONDS, until_known=until_known
            )
        finally:
            self._is_transferring = False

    def begin_transfer(self) -> None:
        """Begin to transfer the leadership, if an eligible replica is up to date."""
        if not self._is_transferring and self.node.eligibility.has_eligible_successor():
            # From now on writers are told to ask again.
            self._is_transferring = True
            self.node.background.spawn(self._transfer_leadership(""))

    def stand_aside(self, reason: str) -> None:
        """Leave the leadership to an eligible replica, if there is one, because of this trouble of the
        machine. "" says that the trouble is over. Call this regularly: a transfer may have to be repeated."""
        self.node.eligibility.machine_trouble = reason
        self._housekeeping.make_way()

    def removed(self, reason: str) -> None:
        """Stop this replica with a RemovedError, because it was removed from the cluster."""
        self.node.stop()
        self._on_removed()
        self.node.ticker.fail(RemovedError(f"replica {self.replica_id} stops: {reason}"))

    # --- reading -----------------------------------------------------------------------------

    @property
    def revision(self) -> int:
        return self.machine.revision

    @property
    def compact_revision(self) -> int:
        return self.machine.history.compact_revision

    @property
    def oldest_recent_revision(self) -> int:
        return self.machine.history.oldest_recent_revision

    async def read_history(self, work: Callable[[HistoryView], T]) -> T:
        past = self._housekeeping.archiver.history_view
        return cast("T", await self.node.environment.run_off_loop(lambda: work(past)))

    def view(self, revision: int = 0) -> View:
        return self.machine.view(revision)

    def view_for_thread(self) -> View:
        return self.machine.view_for_thread()

    def changes(self, after_revision: int, *, limit: int = 1000) -> list[tuple[int, tuple[Change, ...]]]:
        records = self.machine.history.after(after_revision, limit=limit)
        return [(record.revision, record.changes) for record in records]

    def capture(self) -> StateSnapshot:
        return self.machine.capture()

    def require_current(self) -> None:
        has_just_joined = self.membership.incarnation and not self.revision
        if has_just_joined or self.node.installer.is_receiving:
            raise UnavailableError(f"replica {self.replica_id} is still getting the cluster's state")

    async def wait_for_change(self, after_revision: int) -> None:
        while self.revision <= after_revision:
            await self._changed.wait()

    async def read_barrier(self, *, timeout: float) -> None:
        await self.node.read_barrier(timeout=timeout)

    # --- writing -----------------------------------------------------------------------------

    async def propose(self, transaction: log_pb2.Transaction, *, timeout: float) -> Outcome:
        future: asyncio.Future[Outcome] = self.node.environment.loop.create_future()
        proposal = self.submit(transaction, partial(_resolve, future))
        try:
            async with time_limit(timeout):
                return await future
        except TimeoutError:
            raise TimeoutExpiredError(
                f"no majority confirmed the write within {timeout:g} s; it may still take effect"
            ) from None
        finally:
            proposal.abandon()

    def submit(self, transaction: log_pb2.Transaction, on_outcome: OnOutcome) -> Proposal:
        """Propose a transaction as `propose` does, but without a deadline and without a coroutine.
        `on_outcome` gets the outcome, or an error that means that the outcome is open. Raises an error if
        nothing was done."""
        self._require_disk_space(transaction)
        return self._groups.submit(transaction, on_outcome)

    def flush(self) -> None:
        """Propose the submitted transactions now, without waiting for more in this turn of the event loop."""
        self._groups.flush()

    def _require_disk_space(self, transaction: log_pb2.Transaction) -> None:
        """Raise DiskFullError if the disk has no space for the transaction, unless it is a retry of one that
        was done."""
        disk = self._housekeeping.disk
        # A replica that does not lead refuses the write anyway, with NotLeaderError.
        if disk is None or not self.node.role.ready:
            return
        refusal = disk.refusal(transaction, self.machine.view(), replica_id=self.replica_id)
        if not refusal:
            return
        # This begins a transfer of the leadership if another replica is eligible.
        self._housekeeping.check_disk_space()
        if self._is_transferring:
            # The writer is told to ask the next leader instead, whose disk may have room.
            return
        request_id = transaction.request_id
        if self.machine.requests.recall(request_id.nonce, request_id.issued_at_ms) is None:
            raise refusal

    def refusal(self) -> NotLeaderError | None:
        """Return why this replica accepts no proposals now; None if it does."""
        if self._is_transferring:
            return NotLeaderError(f"replica {self.replica_id} is transferring its leadership")
        if self.node.role.ready:
            return None
        leadership = self.leadership()
        if leadership.leader_id and leadership.leader_id != self.replica_id:
            return NotLeaderError(
                f"replica {self.replica_id} does not lead, {leadership.leader_id} does",
                leader_address=leadership.leader_api_address,
            )
        return NotLeaderError(f"replica {self.replica_id} does not lead, and no leader is known yet")

    # --- applying ----------------------------------------------------------------------------

    def apply(self, index: int, command: bytes) -> None:
        """Apply a committed entry. An exception stops the replica."""
        entry = decode_entry(command, index=index)
        outcomes = self.machine.apply(entry)
        APPLIED_ENTRIES.inc()
        self._groups.applied(entry, outcomes)
        self._wake_change_waiters()

    def restore(self, snapshot: StateSnapshot) -> None:
        """Replace the state by a snapshot from the leader."""
        self.machine.restore(snapshot)
        self._wake_change_waiters()

    def _wake_change_waiters(self) -> None:
        self._changed.set()
        self._changed.clear()

    # --- leadership --------------------------------------------------------------------------

    def agreed_level(self) -> int:
        return self.machine.feature_level

    def cluster_level(self) -> int:
        return self.node.cluster_level()

    def leadership(self) -> Leadership:
        role = self.node.role
        member = self.membership.effective.get(role.leader_id)
        hello = self.node.peers.hellos.get(role.leader_id)
        address = (hello.api_address if hello else "") or (member.api_address if member else "")
        return Leadership(self.replica_id, role.role, role.leader_id, address, role.term, role.ready)

    def on_leadership_change(self, callback: Callable[[Leadership], None]) -> None:
        self._callbacks.append(callback)

    def role_changed(self, role: Role) -> None:
        LEADER_CHANGES.inc()
        log.info("term %d: %s", role.term, _describe(role))
        if role.role != "leader":
            self.node.installer.stop_sending()
        if not role.ready:
            self._reject_pending()
            self._groups.abandon(
                UnavailableError("this replica lost its leadership; the write's outcome is unknown")
            )
        leadership = self.leadership()
        for callback in self._callbacks:
            callback(leadership)

    def _reject_pending(self) -> None:
        address = self.leadership().leader_api_address
        message = f"replica {self.replica_id} does not lead any more"
        self._groups.reject_pending(NotLeaderError(message, leader_address=address))

    # --- what it tells of itself ---------------------------------------------------------------

    def usage(self) -> cluster_pb2.Usage:
        """Return how much is used of everything that is limited."""
        return self._housekeeping.usage()

    def status(self) -> cluster_pb2.ClusterStatusResponse:
        return status_of(self._identity, self.node, self.machine, self.usage())

    def members(self) -> list[cluster_pb2.Replica]:
        """Return the `replicas` of `status`, without the system calls that the rest costs."""
        return members_of(self.node)

    def recent_activity(self, seconds: int) -> cluster_pb2.RecentActivity:
        return cluster_pb2.RecentActivity(
            syncs=self._sync_latency.samples(seconds),
            commits=self._groups.latency.samples(seconds),
            failovers=self.node.failovers.records,
            stalls=self.node.stalls.samples(seconds),
        )


def _resolve(future: asyncio.Future[Outcome], outcome: Outcome | H9sError) -> None:
    if future.done():
        return
    if isinstance(outcome, H9sError):
        future.set_exception(outcome)
    else:
        future.set_result(outcome)


def _describe(role: Role) -> str:
    if role.role == "leader":
        return "this replica leads" if role.ready else "this replica is elected"
    if role.role == "candidate":
        return "this replica is a candidate"
    return f"this replica follows {role.leader_id}" if role.leader_id else "no leader is known"
