"""Periodic work of a replica: snapshots and log compaction, compaction of the history, archiving, and
watching its disk."""

from __future__ import annotations

import asyncio

from h9s._pb import cluster_pb2
from h9s.concurrency.periods import until_next
from h9s.raft.environment import ReplicaStorage
from h9s.raft.group_commit import GroupCommit
from h9s.raft.history.archiver import HistoryArchiver
from h9s.raft.leadership.eligibility import IneligibleLeaderTransfer
from h9s.raft.metrics import show_usage
from h9s.raft.node import RaftNode
from h9s.raft.settings import StoreSettings
from h9s.raft.snapshots.log_compaction import LogCompaction
from h9s.store.state_machine import StateMachine


class Housekeeping:
    """The timers of one replica, and the parts that they drive."""

    def __init__(
        self,
        node: RaftNode,
        machine: StateMachine,
        groups: GroupCommit,
        storage: ReplicaStorage,
        settings: StoreSettings,
    ) -> None:
        self._node = node
        self._machine = machine
        self._group_commit = groups
        self._settings = settings
        self._snapshots = storage.snapshots
        self.disk = storage.space
        self._loop = node.environment.loop
        off_loop = node.environment.run_off_loop
        self.archiver = HistoryArchiver(
            machine=machine,
            open_archive=storage.open_archive,
            run_off_loop=off_loop,
            clock=node.environment.clock,
            settings=settings.history,
        )
        self._log_compaction = LogCompaction(
            node.core, storage.snapshots, machine.capture, off_loop, settings
        )
        self._transfer = IneligibleLeaderTransfer(
            node.eligibility, node.host.begin_transfer, node.core.monotonic
        )
        self._compaction: asyncio.TimerHandle | None = None
        self._archive: asyncio.TimerHandle | None = None

    def start(self) -> None:
        """Start the timers."""
        self._schedule_compaction()
        self._schedule_archiving()

    def stop(self) -> None:
        """Stop the timers. Running tasks belong to the node."""
        for timer in (self._compaction, self._archive):
            if timer is not None:
                timer.cancel()

    def check_disk_space(self) -> None:
        """Tell the other replicas if this disk is nearly full, and transfer the leadership then."""
        if self.disk is not None:
            self.disk.look()
            self._node.eligibility.disk_trouble = "its disk is nearly full" if self.disk.is_short else ""
            self.make_way()

    def make_way(self) -> None:
        """Begin to transfer the leadership, if this replica leads and another one is fitter for that."""
        if self._node.role.ready:
            self._transfer.consider()

    def usage(self) -> cluster_pb2.Usage:
        """Return how much is used of everything that is limited. This costs a few system calls."""
        disk, machine = self.disk, self._machine
        if disk is not None:
            disk.look()
        return cluster_pb2.Usage(
            journal_bytes=self._node.journal.size_bytes,
            snapshot_bytes=self._snapshots.size_bytes(),
            recent_history_bytes=machine.history.size_bytes,
            archive_bytes=self.archiver.archive_bytes,
            first_revision=self.archiver.first_revision,
            remembered_requests=len(machine.requests),
            pending_writes=self._group_commit.pending,
            pending_bytes=self._group_commit.pending_bytes,
            disk_free_bytes=disk.free_bytes if disk else 0,
            disk_reserve_bytes=disk.reserve_bytes if disk else 0,
            disk_is_short=disk.is_short if disk else False,
        )

    def _schedule_compaction(self) -> None:
        self._compaction = self._loop.call_later(self._settings.compaction_interval, self._compact)

    def _compact(self) -> None:
        """Compact this replica's log if that is due. The leader also compacts the history of all replicas."""
        show_usage(self.usage())
        if self._log_compaction.is_due:
            self._node.background.spawn(self._log_compaction.take())
        # Only a leader that accepts proposals has no refusal.
        if self._node.host.refusal() is None:
            # This is the revision up to which the history should be dropped.
            horizon = self.archiver.horizon()
            if horizon > self._machine.history.compact_revision:
                self._group_commit.compact(horizon)
        self._schedule_compaction()

    def _schedule_archiving(self) -> None:
        # Timers that fire at multiples of their period coincide, so the process wakes less often.
        wait = until_next(self._settings.history.interval, now=self._loop.time())
        self._archive = self._loop.call_later(wait, self._check_and_archive)

    def _check_and_archive(self) -> None:
        """Check the disk, and move old revisions to the archive. The leader also raises the cluster's feature
        level once all members have a higher one."""
        self.check_disk_space()
        level = self._node.cluster_level()
        if level > self._machine.feature_level and self._node.host.refusal() is None:
            self._group_commit.raise_feature_level(level)
        self._node.background.spawn(self.archiver.run())
        self._schedule_archiving()
