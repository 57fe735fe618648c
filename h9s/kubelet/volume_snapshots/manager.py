"""Follows ClaimSnapshots, ClaimRestores and SnapshotGroups: runs a job for each that waits for this node, and
removes the files that no object needs."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, NoReturn

from h9s._pb import volumes_pb2
from h9s._pb.snapshot_groups_pb2 import SnapshotGroup
from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimSnapshot
from h9s.api.revisions import may_be_restored
from h9s.api.volumes import snapshot_groups, snapshots
from h9s.client.informer import Informer
from h9s.errors import H9sError, NotFoundError
from h9s.kubelet.context import NodeContext
from h9s.kubelet.kernel.remove_tree import remove_tree
from h9s.kubelet.volume_snapshots.captures import Captures
from h9s.kubelet.volume_snapshots.claim_users import ClaimUsers
from h9s.kubelet.volume_snapshots.expendable import ExpendableCheckpoints
from h9s.kubelet.volume_snapshots.group_jobs import GroupJobs
from h9s.kubelet.volume_snapshots.jobs import Jobs, job_of
from h9s.kubelet.volume_snapshots.store import VolumeSnapshotStore
from h9s.kubelet.volume_snapshots.stores import PoolStores

logger = logging.getLogger(__name__)

_RETRY_SECONDS = 10.0
#: How often the archives are compared with the snapshots without any event. A restore of the cluster may
#: change no snapshot, but has to be noticed. Otherwise the next snapshot that is deleted would seem to be
#: lost in the restore, and its archive would be kept.
_RESYNC_SECONDS = 60.0


class VolumeSnapshotManager:
    """The snapshots of one node."""

    def __init__(
        self,
        context: NodeContext,
        stores: PoolStores,
        jobs: Jobs,
        users: ClaimUsers,
        captures: Captures,
    ) -> None:
        self._client = client = context.client
        self._stores = stores
        self._pool_count = len(context.settings.pools)
        self._jobs = jobs
        self._node_name = context.settings.node_name
        self._snapshots = Informer(client, ClaimSnapshot, resync_seconds=_RESYNC_SECONDS)
        self._restores = Informer(client, ClaimRestore)
        self._groups = Informer(client, SnapshotGroup)
        self.expendable = ExpendableCheckpoints(
            client, stores, self._groups, self._snapshots, self._restores, captures.is_short
        )
        self._group_jobs = GroupJobs(context, stores, users, captures, jobs, self._groups, self.expendable)
        #: The jobs, by their object's uid and phase. A finished job stays until its object shows the result.
        self._tasks: dict[tuple[str, str], asyncio.Task[None]] = {}
        self._changed = asyncio.Event()
        self._may_have_garbage = asyncio.Event()
        self._is_shutting_down = False

    def shut_down(self) -> None:
        """Cancel all jobs, so that pods are thawed and can end."""
        self._is_shutting_down = True
        self._changed.set()

    async def run(self) -> NoReturn:
        """Run until cancelled."""
        informers: tuple[Informer[Any], ...] = (self._snapshots, self._restores, self._groups)
        async with asyncio.TaskGroup() as group:
            for informer in informers:
                informer.add_handler(lambda _old, _new: self._changed.set())
                group.create_task(informer.run(), name=informer.cls.__name__)
            # Until the objects are listed, every archive would look like garbage.
            for informer in informers:
                await informer.synced.wait()
            group.create_task(self._collect_garbage(), name="garbage of snapshots")
            group.create_task(self.expendable.run(), name="expendable checkpoints")
            while True:
                self._changed.clear()
                self._start_and_cancel(group)
                self._may_have_garbage.set()
                await self._changed.wait()

    def _start_and_cancel(self, group: asyncio.TaskGroup) -> None:
        wanted = {} if self._is_shutting_down else self._wanted_jobs()
        for key in self._tasks.keys() - wanted.keys():
            task = self._tasks[key]
            if task.done():
                del self._tasks[key]
            elif not task.cancelling():
                # A task is cancelled only once, because a second time would interrupt the thaw.
                task.cancel()
        for key in wanted.keys() - self._tasks.keys():
            self._tasks[key] = group.create_task(wanted[key](), name=f"snapshot job {key[0]}")
            self._tasks[key].add_done_callback(lambda _: self._changed.set())

    def _wanted_jobs(self) -> dict[tuple[str, str], Callable[[], Coroutine[Any, Any, None]]]:
        """Return what starts each job that waits for this node, by its key."""
        wanted: dict[tuple[str, str], Callable[[], Coroutine[Any, Any, None]]] = {}
        requests: list[snapshots.SnapshotOrRestore] = [*_current(self._snapshots), *_current(self._restores)]
        for request in requests:
            is_taken_by_group = request.status.phase == snapshots.TAKING and snapshot_groups.is_member(
                request
            )
            if snapshots.acting_node(request) == self._node_name and not is_taken_by_group:
                wanted[job_of(request)] = partial(self._jobs.run, request)
        for group in self._groups.items():
            is_current = not snapshots.predates_cluster_restore(group, self._groups.revision)
            if is_current and snapshot_groups.volumes_on(group, self._node_name):
                wanted[group.metadata.uid, snapshots.TAKING] = partial(self._group_jobs.run, group)
        return wanted

    async def _collect_garbage(self) -> NoReturn:
        while True:
            await self._may_have_garbage.wait()
            self._may_have_garbage.clear()
            chores = (self._remove_archives, self._remove_work, self._settle_volumes)
            stores = await asyncio.to_thread(self._stores.usable)
            results = await asyncio.gather(
                *(chore(store) for store in stores for chore in chores), return_exceptions=True
            )
            for error in filter(None, results):
                if not isinstance(error, OSError | H9sError):
                    raise error
                logger.warning("files of snapshots cannot be removed yet: %s", error)
            # A pool that is not mounted may have garbage when it returns.
            if any(results) or len(stores) <= self._pool_count:
                await asyncio.sleep(_RETRY_SECONDS)
                self._may_have_garbage.set()

    async def _remove_archives(self, store: VolumeSnapshotStore) -> None:
        """Remove the archives that have no object. If the cluster may have been restored from a backup since
        the last comparison, the backup may just lack the object, so the archive is only set aside."""
        orphans, revision = store.archives(), self._snapshots.revision
        if not (orphans or self._tasks):
            return
        for snapshot in _current(self._snapshots):
            if self._node_name in snapshots.nodes_of(snapshot):
                orphans.pop(snapshot.metadata.uid, None)
        noted = store.noted_revision()
        for archive in orphans.values():
            if noted is None or may_be_restored(earlier=noted, now=revision):
                moved = await asyncio.to_thread(store.set_aside, archive)
                logger.warning("the cluster does not know the snapshot in %s: it is kept", moved)
            else:
                await asyncio.to_thread(archive.unlink)
                logger.info("removed %s: its snapshot is gone", archive)
        if revision != noted:
            await asyncio.to_thread(store.note_revision, revision)

    async def _remove_work(self, store: VolumeSnapshotStore) -> None:
        """Remove the work directories that a crash has left. If a job has been started again, its old
        directory is removed only when the job ends."""
        busy = {uid for (uid, _), task in self._tasks.items() if not task.done()}
        for directory, uid in store.work_directories().items():
            if uid not in busy and uid not in self._jobs.pushes.busy:
                await asyncio.to_thread(remove_tree, directory)

    async def _settle_volumes(self, store: VolumeSnapshotStore) -> None:
        """Keep or remove the volumes of restores that have ended. A volume's object is created only in the
        Commit that ends its restore, so one that is missing then never comes."""
        open_restores = (each for each in self._restores.items() if not snapshots.is_over(each))
        expected = set(map(snapshots.new_volume_name, open_restores))
        busy = {uid for (uid, _), task in self._tasks.items() if not task.done()}
        for name in store.unbound_volumes():
            # The name of a restored volume ends with the uid of its restore.
            if name in expected or any(name.endswith(uid) for uid in busy):
                continue
            try:
                await self._client.get(volumes_pb2.PersistentVolume, name)
                exists = True
            except NotFoundError:
                exists = False
            await asyncio.to_thread(store.settle_volume, name, keep=exists)


def _current(informer: Informer[snapshots.S]) -> list[snapshots.S]:
    """Return the informer's objects, except those that predate a restore of the cluster."""
    return [
        each for each in informer.items() if not snapshots.predates_cluster_restore(each, informer.revision)
    ]
