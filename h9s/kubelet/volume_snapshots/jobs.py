"""What a node does for one snapshot or restore.

A job writes into a work directory, and makes its result visible in one step at the end. So it can be
cancelled at any time, and a restarted howbelet begins it again.
"""

from __future__ import annotations

import asyncio
import errno
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, Protocol

from h9s._pb import volumes_pb2
from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimSnapshot
from h9s.api.volumes import host_folders, replication, snapshot_groups, snapshots, storage
from h9s.api.volumes.snapshots import SnapshotOrRestore
from h9s.client.caches.object_watches import ObjectReader
from h9s.client.retry import is_retriable
from h9s.concurrency.threads import in_thread
from h9s.concurrency.time_limit import time_limit
from h9s.errors import ConflictError, DiskFullError, H9sError, NotFoundError, RefusedError
from h9s.files import disk_space
from h9s.kubelet.context import NodeContext
from h9s.kubelet.kernel import linux_mounts
from h9s.kubelet.kernel.remove_tree import remove_tree
from h9s.kubelet.volume_snapshots import archives, transfer
from h9s.kubelet.volume_snapshots.captures import Captures
from h9s.kubelet.volume_snapshots.claim_users import ClaimUsers
from h9s.kubelet.volume_snapshots.deliveries import Deliveries
from h9s.kubelet.volume_snapshots.pushes import Pushes
from h9s.kubelet.volume_snapshots.store import VolumeSnapshotStore
from h9s.kubelet.volume_snapshots.stores import PoolStores
from h9s.kubelet.volumes import local_path
from h9s.syntax.quantity import format_bytes

logger = logging.getLogger(__name__)

_RETRY_SECONDS = 1.0
#: For how long pods stay stopped if no apiserver answers.
_TIMEOUT_SECONDS = 30.0
_MOUNT_SECONDS = 60.0
_CLOSED_CHECK_SECONDS = 0.02


class ReplicatedMounts(Protocol):
    """The replicated volumes of this node. Their files may hang, so the event loop never touches them."""

    def mounted(self, name: str, /, *, seconds: float) -> AbstractAsyncContextManager[Path]:
        """Yield the folder that pods get, which stays on this node within the block. Raises H9sError."""
        ...

    def release_pods(self, name: str, /) -> None:
        """Note that no pod uses the volume any more. This does nothing for a local volume."""
        ...


def job_of(request: SnapshotOrRestore) -> tuple[str, str]:
    """Return the key that tells jobs apart. Each phase is a job of its own, except that one job takes a
    restore through both Unpacking and Replacing."""
    phase = request.status.phase
    return request.metadata.uid, snapshots.UNPACKING if phase == snapshots.REPLACING else phase


def archive_label(snapshot: ClaimSnapshot) -> str:
    """Return the label by which a person can tell an archive without the cluster."""
    metadata = snapshot.metadata
    return f"snapshot {metadata.name} of claim {snapshot.spec.claim_name} in namespace {metadata.namespace}"


class Jobs:
    """Does the work of one node."""

    def __init__(
        self,
        context: NodeContext,
        stores: PoolStores,
        users: ClaimUsers,
        objects: ObjectReader,
        replicated: ReplicatedMounts,
        captures: Captures,
    ) -> None:
        """Create the object. `objects` is where the node's pods read their volumes."""
        self._objects = objects
        self._replicated = replicated
        self._captures = captures
        self._client = context.client
        self._stores = stores
        self._users = users
        self.deliveries = Deliveries()
        self.pushes = Pushes(context.client, stores, users, self.opened)
        self._node_name = context.settings.node_name
        self._steps: dict[str, Callable[[Any, Path], Awaitable[SnapshotOrRestore]]] = {
            snapshots.TAKING: self._take,
            snapshots.COPYING: self._copy,
            snapshots.MEASURING: self._measure,
            snapshots.STOPPING: self._stop,
            snapshots.UNPACKING: self._restore,
            snapshots.REPLACING: self._restore,
        }

    async def run(self, request: SnapshotOrRestore) -> None:
        """Do this node's part, and report how it went, however long the apiservers are unavailable."""
        result: SnapshotOrRestore
        try:
            result = await self._in_work_directory(request)
        except (H9sError, OSError) as error:
            result = snapshots.with_phase(
                request, snapshots.FAILED, f"node {self._node_name!r}: {cause_of(error)}"
            )
        what = f"{type(request).__name__} {request.metadata.namespace}/{request.metadata.name}"
        logger.info("%s: %s %s", what, result.status.phase, result.status.message)
        try:
            await self._report(result, request)
        except H9sError as error:
            logger.warning("%s: its result is dropped: %s", what, error.message)

    async def _in_work_directory(self, request: SnapshotOrRestore) -> SnapshotOrRestore:
        async with work_directory(await self._store_for(request), request.metadata.uid) as work:
            return await self._steps[request.status.phase](request, work)

    async def _store_for(self, request: SnapshotOrRestore) -> VolumeSnapshotStore:
        """Return the store for the work of the request's present phase."""
        phase = request.status.phase
        if isinstance(request, ClaimRestore):
            # In these two phases, the node works on the old volume, and may not have the new one's pool.
            if phase in (snapshots.MEASURING, snapshots.STOPPING):
                return self._stores.default
            return await in_thread(self._stores.of_pool, request.status.pool)
        if phase == snapshots.COPYING:
            # `_copy` chooses the store itself, since a member of a group outlasts a failure of that.
            return self._stores.default
        return await in_thread(self._stores.of_volume, await self.volume(request, request.status.volume_name))

    def _store_with(self, path: Path) -> VolumeSnapshotStore:
        store = self._stores.containing(path)
        assert store is not None
        return store

    async def _report(self, result: SnapshotOrRestore, request: SnapshotOrRestore) -> None:
        """Store this node's fields of `result`; others may have written theirs meanwhile. Raises RefusedError
        if the job of `request` is not wanted any more."""
        metadata = request.metadata
        while True:
            try:
                current: SnapshotOrRestore = await self._client.get(
                    type(request), metadata.name, metadata.namespace
                )
                if job_of(current) != job_of(request) or snapshots.acting_node(current) != self._node_name:
                    raise RefusedError("it was cancelled")
                for field in snapshots.node_fields(request):
                    setattr(current.status, field, getattr(result.status, field))
                await self._client.update_status(current)
                return
            except H9sError as error:
                if not (isinstance(error, ConflictError | DiskFullError) or is_retriable(error)):
                    raise
                logger.debug("the status of %s is written again: %s", metadata.name, error.message)
            await asyncio.sleep(_RETRY_SECONDS)

    # -- snapshots

    async def _take(self, snapshot: ClaimSnapshot, work: Path) -> ClaimSnapshot:
        volume = await self.volume(snapshot, snapshot.status.volume_name)
        archive = work / "snapshot.tar"
        label = archive_label(snapshot)
        return await self._keep(snapshot, archive, await self._pack(volume, archive, label))

    async def finish_member(self, member: ClaimSnapshot, archive: Path, frozen_seconds: float) -> None:
        """Keep the archive that the job of a SnapshotGroup has written for one of its snapshots, and report
        that. Raises H9sError, OSError."""
        await self._report(await self._keep(member, archive, frozen_seconds), member)

    async def _keep(self, snapshot: ClaimSnapshot, archive: Path, frozen_seconds: float) -> ClaimSnapshot:
        """Make a complete archive the snapshot's, and return the snapshot in its next phase."""
        files = await archives.check_paths(archive)
        is_complete = snapshots.nodes_of(snapshot) == [self._node_name]
        taken = snapshots.advanced(snapshot, snapshots.READY if is_complete else snapshots.COPYING)
        taken.status.frozen_milliseconds, taken.status.files = round(frozen_seconds * 1000), files
        taken.status.size_bytes = (await in_thread(archive.stat)).st_size
        taken.status.sha256 = await archives.sha256(archive)
        await in_thread(self._store_with(archive).keep, archive, snapshot.metadata.uid)
        return taken

    async def _pack(self, volume: volumes_pb2.PersistentVolume, archive: Path, label: str) -> float:
        """Pack a volume into an archive, and return for how many seconds its pods were frozen."""
        # Packing from a staging copy keeps the freeze short. But if a restore has closed the volume to move
        # its files, the pods are stopped already, and making the copy would only keep them waiting.
        if snapshots.CLOSED_BY not in volume.metadata.annotations:
            taking = self._captures.taken([volume], freeze_seconds=None, keep=False, for_archive=True)
            try:
                async with taking as capture:
                    await archives.pack(capture.folders[volume.metadata.name], archive, label)
                return capture.frozen_seconds
            except (H9sError, OSError) as error:
                logger.warning("%s: pods are frozen until all is packed: %s", label, cause_of(error))
                await in_thread(partial(archive.unlink, missing_ok=True))
        # There is no staging copy, so pack the volume itself, with its pods frozen until the end.
        archives.require_space(archive.parent)
        claim = volume.spec.claim_ref.namespace, volume.spec.claim_ref.name
        async with self.opened(volume) as directory, self._users.frozen([claim], seconds=None) as freeze:
            await archives.pack(directory, archive, label)
        return freeze.seconds

    async def _copy(self, snapshot: ClaimSnapshot, _work: Path) -> ClaimSnapshot:
        copied = snapshots.advanced(snapshot)
        try:
            store = await in_thread(self._stores.for_copy, snapshot)
            async with work_directory(store, snapshot.metadata.uid) as work:
                archive = await self._archive_from(snapshot.status.node_name, snapshot, work)
                await in_thread(store.keep, archive, snapshot.metadata.uid)
        except (H9sError, OSError) as error:
            # The instant of a group cannot be taken again, so one archive is better than none.
            if not snapshot_groups.is_member(snapshot):
                raise
            copied.status.copy_failure = f"node {self._node_name!r}: {cause_of(error)}"
        return copied

    async def _archive_from(self, node_name: str, snapshot: ClaimSnapshot, work: Path) -> Path:
        """Return a file with the archive that this or another node has, checked against the snapshot."""
        if node_name == self._node_name:
            archive = await in_thread(self._stores.archive, snapshot)
            if not archive.exists():
                raise transfer.damaged(snapshot, node_name, "its file is missing")
        else:
            archive = work / "snapshot.tar"
            await transfer.fetch(self._client, snapshot, node_name, archive)
        if await archives.sha256(archive) != snapshot.status.sha256:
            raise transfer.damaged(snapshot, node_name, "its checksum is wrong")
        return archive

    # -- restores

    async def _restore(self, restore: ClaimRestore, work: Path) -> ClaimRestore:
        content = work / "content"
        # The content goes into a new replicated volume, a new local volume, or else the claim's present one.
        if restore.status.replicated_bytes:
            await self._fill(restore, work)
            return snapshots.advanced(restore)
        if snapshots.makes_volume(restore):
            await self._make(content, restore, work)
            await in_thread(self._store_with(work).add_volume, content, restore.status.volume_name)
            return snapshots.advanced(restore)
        directory = await self._directory(await self.volume(restore, restore.status.volume_name))
        # `status.inode` is that of the new content. If the directory has it, an earlier howbelet has replaced
        # the content, and pods may have written to it since.
        if _inode(directory) != restore.status.inode:
            claim = restore.metadata.namespace, restore.spec.claim_name
            self._users.require_restartable(claim)
            if mounts := linux_mounts.mounts_below(directory):
                raise RefusedError(f"the content cannot be replaced while {mounts[0]} is a mount point")
            await self._make(content, restore, work)
            async with self._users.stopped(claim):
                restore = await self._announce_replacement(restore, content)
                await in_thread(self._store_with(work).exchange, content, directory)
        return snapshots.advanced(restore)

    async def _make(self, content: Path, restore: ClaimRestore, work: Path) -> None:
        if snapshots.mode_of(restore) == snapshots.FROM_BACKUP:
            await self.deliveries.receive(restore.metadata.uid, content)
        else:
            await archives.unpack(await self._intact_archive(restore, work), content)

    async def _fill(self, restore: ClaimRestore, work: Path) -> None:
        """Fill a new replicated volume, in place of what an earlier attempt has left there."""
        name = snapshots.new_volume_name(restore)
        is_delivered = snapshots.mode_of(restore) == snapshots.FROM_BACKUP
        archive = None if is_delivered else await self._intact_archive(restore, work)
        async with self._replicated.mounted(name, seconds=_MOUNT_SECONDS) as directory:
            if (await self._client.look_up(volumes_pb2.PersistentVolume, name))[0] is not None:
                raise RefusedError(f"volume {name!r} is already in use")
            if archive is None:
                await self._make(directory, restore, work)
                return
            with suppress(FileNotFoundError):
                await in_thread(remove_tree, directory)
            try:
                await archives.unpack(archive, directory, keeps_reserve=False)
            except DiskFullError:
                raise RefusedError(
                    "the files do not fit into the volume: increase the claim's request"
                ) from None

    async def _measure(self, restore: ClaimRestore, _work: Path) -> ClaimRestore:
        """Measure how large a replicated volume must be for the files. A local volume may hold any amount,
        whatever its claim requests."""
        self._users.require_restartable((restore.metadata.namespace, restore.spec.claim_name))
        async with self.opened(await self.volume(restore, restore.status.old_volume_name)) as directory:
            needed = replication.volume_bytes(
                storage.room_for(*await in_thread(disk_space.measure, directory))
            )
        measured = snapshots.advanced(restore)
        measured.status.replicated_bytes = max(restore.status.replicated_bytes, needed)
        return measured

    async def _require_room_for_archive(self, restore: ClaimRestore) -> None:
        volume = await self.volume(restore, restore.status.old_volume_name)
        store = await in_thread(self._stores.of_volume, volume)
        await in_thread(store.make_root)
        async with self.opened(volume) as directory:
            if host_folders.is_folder(volume):
                mounts = [each for each in linux_mounts.mounts_below(directory) if each != directory]
                if mounts:
                    raise RefusedError(
                        f"{mounts[0]} is another file system, which a volume would replace with a copy"
                    )
            size, _ = await in_thread(disk_space.measure, directory)
        try:
            archives.require_space(store.root, size)
        except DiskFullError:
            raise RefusedError(
                f"its disk has no space for an archive of the files ({format_bytes(size)})"
            ) from None

    async def _stop(self, restore: ClaimRestore, _work: Path) -> ClaimRestore:
        """Stop the pods of a volume that the restore has closed with the annotation `CLOSED_BY`. This first
        waits until the node's pods can see the annotation, which keeps them from starting again."""
        uid, name = restore.metadata.uid, restore.status.old_volume_name
        claim = restore.metadata.namespace, restore.spec.claim_name
        if snapshots.mode_of(restore) == snapshots.MOVE:
            await self._require_room_for_archive(restore)
        try:
            while True:
                seen = await self._objects.get(volumes_pb2.PersistentVolume, "", name, user=uid)
                if seen is not None and seen.metadata.annotations.get(snapshots.CLOSED_BY) == uid:
                    break
                await asyncio.sleep(_CLOSED_CHECK_SECONDS)
        finally:
            self._objects.release(uid)
        self._users.require_no_transfer(claim)
        async with self._users.stopped(claim):
            self._replicated.release_pods(name)
        return snapshots.advanced(restore)

    async def _intact_archive(self, restore: ClaimRestore, work: Path) -> Path:
        """Return the first intact archive: this node's own, or another's."""
        name = snapshots.snapshot_name_of(restore)
        snapshot = await self._client.get(ClaimSnapshot, name, snapshots.snapshot_namespace_of(restore))
        if snapshot.metadata.uid != restore.status.snapshot_uid:
            raise NotFoundError(f"snapshot {name!r} was deleted in the meantime")
        problems = []
        for node_name in sorted(snapshots.nodes_of(snapshot), key=lambda each: each != self._node_name):
            try:
                return await self._archive_from(node_name, snapshot, work)
            except DiskFullError:
                raise
            except H9sError as error:
                logger.warning("%s", error.message)
                problems.append(error.message)
        raise RefusedError("; ".join(problems))

    async def _announce_replacement(self, restore: ClaimRestore, content: Path) -> ClaimRestore:
        """Report that the content is about to be replaced. Raises an error unless the restore is still
        wanted, because one that has failed must not replace anything."""
        replacing = snapshots.with_phase(restore, snapshots.REPLACING)
        replacing.status.inode = _inode(content)
        try:
            async with time_limit(_TIMEOUT_SECONDS):
                await self._report(replacing, restore)
        except TimeoutError:
            raise RefusedError("no apiserver has answered while the pods were stopped") from None
        return replacing

    async def volume(self, request: SnapshotOrRestore, name: str) -> volumes_pb2.PersistentVolume:
        """Return the volume of this name. Raises RefusedError unless it still belongs to the claim of the
        snapshot or restore."""
        volume = await self._client.get(volumes_pb2.PersistentVolume, name)
        owner = volume.spec.claim_ref
        is_of_claim = (owner.namespace, owner.name) == (request.metadata.namespace, request.spec.claim_name)
        is_supported = (
            storage.is_local_path(volume)
            or replication.is_replicated(volume)
            or host_folders.is_folder(volume)
        )
        if not is_of_claim or volume.metadata.HasField("deletion_timestamp") or not is_supported:
            raise RefusedError(f"claim {request.spec.claim_name!r} does not have its volume any more")
        return volume

    @asynccontextmanager
    async def opened(self, volume: volumes_pb2.PersistentVolume) -> AsyncIterator[Path]:
        """Yield the folder that the volume's pods use."""
        if replication.is_replicated(volume):
            async with self._replicated.mounted(volume.metadata.name, seconds=_MOUNT_SECONDS) as directory:
                yield directory
        else:
            store = await in_thread(self._stores.of_volume, volume)
            yield await in_thread(local_path.directory_to_read, volume, store.root)

    async def _directory(self, volume: volumes_pb2.PersistentVolume) -> Path:
        directory = local_path.directory_of(volume, (await in_thread(self._stores.of_volume, volume)).root)
        await in_thread(local_path.ensure, volume)
        return directory


@asynccontextmanager
async def work_directory(store: VolumeSnapshotStore, uid: str) -> AsyncIterator[Path]:
    """Yield a new directory for the work on the object with this uid, and remove it after the block."""
    work = await in_thread(store.new_work_directory, uid)
    try:
        yield work
    finally:
        try:
            await in_thread(remove_tree, work)
        except OSError as error:
            logger.warning("%s will be removed later: %s", work, error)


def _inode(directory: Path) -> str:
    return str(directory.stat().st_ino)


def cause_of(error: H9sError | OSError) -> str:
    """Return the words for an error in a status."""
    if isinstance(error, H9sError):
        return error.message
    return "the disk is full" if error.errno == errno.ENOSPC else str(error)
