"""Moves volumes and image archives between this node and a repository. Methods raise H9sError and OSError."""

from __future__ import annotations

import asyncio
import logging
import os
import tempfile
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from weakref import WeakValueDictionary

from h9s._pb import core_pb2
from h9s._pb.cluster_backups_pb2 import BackupJobRequest, BackupJobResponse, BackupPart
from h9s._pb.volumes_pb2 import PersistentVolume
from h9s.api.backups import backups
from h9s.api.volumes import storage
from h9s.api.workloads.pods import is_active
from h9s.concurrency.tasks import cancel_and_wait
from h9s.concurrency.threads import in_thread
from h9s.errors import DiskFullError, RefusedError
from h9s.kubelet.backups.hooks import between_hooks
from h9s.kubelet.context import NodeContext
from h9s.kubelet.images.loaded_images import LoadedImages
from h9s.kubelet.kernel.remove_tree import remove_tree
from h9s.kubelet.volume_snapshots import archives
from h9s.kubelet.volume_snapshots.captures import Captures, FreezeLimitError
from h9s.kubelet.volume_snapshots.jobs import Jobs
from h9s.kubelet.volume_snapshots.stores import PoolStores
from h9s.kubelet.volumes.nfs import Export
from h9s.kubelet.volumes.volume_manager import VolumeManager
from h9s.programs.runner import run_program
from h9s.restic.repository import Repository

logger = logging.getLogger(__name__)

#: The folder that holds a download until it is complete.
_INCOMING = ".h9s-restore"
#: The file that marks a folder into which only some of the downloaded entries have been moved.
_UNFINISHED = ".h9s-restore-unfinished"
_LIVE_CURE = f"if its files may be read while they change, annotate the claim with {backups.INCLUDE}=live"
_SYNC_SECONDS = 3600.0
_SPACE_CHECK_SECONDS = 0.2


@dataclass(frozen=True)
class NodeStorage:
    """The parts of a howbelet that have data."""

    context: NodeContext
    stores: PoolStores
    captures: Captures
    volumes: VolumeManager
    images: LoadedImages
    jobs: Jobs
    #: This is set once the node knows which pods it would have to freeze.
    is_started: asyncio.Event = field(default_factory=asyncio.Event)
    #: One lock for each place in which `Transfers._scratch` creates folders.
    scratch_locks: WeakValueDictionary[Path, asyncio.Lock] = field(default_factory=WeakValueDictionary)

    async def start(self) -> None:
        """Remove what a crash has left, and let jobs begin."""
        for store in await in_thread(self.stores.usable):
            try:
                await _remove(store.scratch)
            except OSError as error:
                logger.warning("%s will be removed by the next trial restore: %s", store.scratch, error)
        self.is_started.set()


class Transfers:
    """The uploads and downloads of one backup job. `report` is called with each response for the caller."""

    def __init__(
        self, node: NodeStorage, repository: Repository, report: Callable[[BackupJobResponse], None]
    ) -> None:
        self._node = node
        self._repository = repository
        self._report = report
        self.bytes_done = 0

    async def upload(self, job: BackupJobRequest.Upload) -> None:
        """Upload the job's parts, and report them only when all have arrived. Until then it is not certain
        that the capture, from which they are read, has stayed valid."""
        if job.parts[0].type == backups.IMAGE:
            store = self._node.images.store
            await self._store(job, job.parts, [store.path(part.name) for part in job.parts])
            for part in job.parts:
                part.size_bytes, part.files = store.path(part.name).stat().st_size, 1
        else:
            await self._upload_volumes(job)
        for part in job.parts:
            self._report(BackupJobResponse(part=part))

    async def _upload_volumes(self, job: BackupJobRequest.Upload) -> None:
        context = self._node.context
        pods = [pod for pod in map(context.desired.get, job.pod_uids) if pod is not None]
        if len(pods) < len(job.pod_uids):
            raise RefusedError("a pod with a command for backups was deleted in the meantime")
        hooks = partial(between_hooks, context.runtime, pods, self._warn) if pods else None
        for part in job.parts:
            await self._require_host_path(part)
        captured = [part for part in job.parts if await self._is_captured(part)]
        live = [part for part in job.parts if part not in captured]
        async with AsyncExitStack() as stack:
            if live and hooks:
                # The hooks enclose the whole upload: live volumes are read in place, so what the hook before
                # the backup has written must stay until the upload has read it.
                await stack.enter_async_context(hooks())
                hooks = None
            if captured:
                volumes = [await self._volume(part) for part in captured]
                # A capture is a view of these volumes as they were at one instant. It may freeze their pods.
                taking = self._node.captures.taken(
                    volumes, freeze_seconds=job.freeze_seconds, keep=True, hooks=hooks
                )
                try:
                    capture = await stack.enter_async_context(taking)
                except FreezeLimitError as error:
                    raise RefusedError(
                        f"{error.message}. Increase the target's --freeze-seconds, make the volume "
                        f"replicated or its disk XFS or Btrfs, or, {_LIVE_CURE}"
                    ) from None
                except DiskFullError as error:
                    raise DiskFullError(f"{error.message}. Make room, or, {_LIVE_CURE}") from None
                for part in captured:
                    part.frozen_milliseconds = round(capture.frozen_seconds * 1000)
                    await self._store(job, [part], [capture.folders[part.volume_name]])
            for part in live:
                await self._store_live(job, part)

    async def _require_host_path(self, part: BackupPart) -> None:
        """Raise RefusedError if the part is a folder of this machine that does not exist.

        Only its owner knows whether it was deleted on purpose, or whether its disk is not mounted. So the
        backup stays partial until they act, and does not replace the last backup that has the files."""
        path = part.source.host_path.path or part.source.local.path
        if not path:
            return
        async with self._opened(part) as folder:
            if await in_thread(_exists, folder):
                return
        raise RefusedError(
            f"{path} does not exist on node {part.node_name}. If its disk is not mounted, mount it. If it "
            f"was deleted on purpose, {_way_to_leave_out(part)}"
        )

    async def _is_captured(self, part: BackupPart) -> bool:
        """Return whether the part is taken at one instant. That is so for a claim and for a stack's host
        folder, unless they are read live. A single file is only read."""
        if part.live:
            return False
        if part.type == backups.CLAIM:
            return True
        # Of all folders, only a stack's host folder has a `volume_name`.
        if not part.volume_name:
            return False
        async with self._opened(part) as folder:
            return await in_thread(folder.is_dir)

    async def _store_live(self, job: BackupJobRequest.Upload, part: BackupPart) -> None:
        """Upload a folder while it is in use. Files may vanish meanwhile, but RefusedError is raised if the
        whole folder is being removed."""
        async with self._opened(part) as folder:
            # While the folder is open, no new folder can get its inode.
            handle = await asyncio.to_thread(os.open, folder, os.O_PATH)
            try:
                await self._store(job, [part], [folder], is_live=True)
                if not await asyncio.to_thread(_leads_to, folder, handle):
                    raise RefusedError(f"{folder} was removed or replaced while it was read")
            finally:
                os.close(handle)
        # A removal that has only begun shows in the API's objects. These calls raise an error in that case.
        if part.type == backups.CLAIM:
            await self._volume(part)
        elif not part.source.ByteSize():
            # A folder without a source is an emptyDir.
            self._empty_dir(part)

    async def _store(
        self,
        job: BackupJobRequest.Upload,
        parts: Sequence[BackupPart],
        paths: Sequence[Path],
        *,
        is_live: bool = False,
    ) -> None:
        """Upload the paths as one restic snapshot, and note it in the parts. restic is given each path
        relative to its parent folder. Otherwise it would not store the folder's own mode and owner."""
        first = parts[0]
        tag = "images" if first.type == backups.IMAGE else f"{first.namespace}/{first.name}"
        stored = await self._repository.back_up(
            paths[0].parent,
            [path.name for path in paths],
            host=job.owner,
            tags=(*job.tags, tag),
            is_live=is_live,
            on_progress=partial(self._progress, self.bytes_done),
        )
        for part, path in zip(parts, paths, strict=True):
            part.snapshot, part.path = stored.id, path.name
        # restic reports only the totals of a snapshot, so the first part gets them.
        first.size_bytes, first.files, first.added_bytes = stored.size_bytes, stored.files, stored.added_bytes

    async def download(self, job: BackupJobRequest.Download) -> None:
        """Download the job's part to where it belongs. Nothing of it stays unless all has arrived."""
        part, images = job.part, self._node.images
        if part.path in ("", ".", "..") or "/" in part.path:
            raise RefusedError(f"{part.path!r} is not the name of a file")
        # With `restore_uid`, the part becomes the new volume of that ClaimRestore.
        if job.restore_uid:
            await self._node.jobs.deliveries.deliver(job.restore_uid, partial(self._make, part))
        elif job.trial:
            async with self._scratch() as scratch:
                await self._fetch(part, scratch, is_trial=True)
        elif part.type == backups.IMAGE:
            async with self._scratch() as scratch, images.store.receiving() as new:
                async with aclosing(archives.read(await self._fetch(part, scratch))) as pieces:
                    async for piece in pieces:
                        await new.write(piece)
                await images.store.keep(new, is_upload=True)
            images.uploaded()
        else:
            await self._fill_folder(part)

    async def _make(self, part: BackupPart, directory: Path) -> None:
        """Download the part, and put it in the place of `directory`."""
        async with self._scratch(directory.with_name(_INCOMING)) as scratch:
            await _remove(directory)
            await in_thread((await self._fetch(part, scratch)).rename, directory)
        await _sync(directory)

    async def _fill_folder(self, part: BackupPart) -> None:
        """Download the part into its folder, unless that has files. The folder is not h9s' own, so nothing in
        it is replaced."""
        async with self._opened(part) as folder:
            if await asyncio.to_thread(_has_data, folder):
                self._warn(f"{backups.part_name(part)} has files, and was left as it is")
                return
            await asyncio.to_thread(folder.parent.mkdir, parents=True, exist_ok=True)
            is_there = await asyncio.to_thread(folder.is_dir)
            async with self._scratch((folder if is_there else folder.parent) / _INCOMING) as scratch:
                content = await self._fetch(part, scratch)
                if await asyncio.to_thread(_has_data, folder):
                    raise RefusedError("something has written to it in the meantime")
                if is_there:
                    await in_thread(_move_entries, content, folder)
                else:
                    await in_thread(os.rename, content, folder)
            await _sync(folder)

    async def _fetch(self, part: BackupPart, folder: Path, *, is_trial: bool = False) -> Path:
        """Download the part into `folder`, and return its path there. The download stops before the node
        would evict pods. The free space is watched for that, because the part's size does not tell how much
        room its sparse files take."""
        only = part.path if part.type == backups.IMAGE else ""
        restoring = asyncio.create_task(
            self._repository.restore(
                part.snapshot, folder, only=only, is_trial=is_trial, on_progress=partial(self._progress, 0)
            )
        )
        try:
            while not (await asyncio.wait([restoring], timeout=_SPACE_CHECK_SECONDS))[0]:
                if (store := self._node.stores.containing(folder)) is not None:
                    await self._node.captures.require_room(store)
            restoring.result()
        finally:
            await cancel_and_wait(restoring)
        content = folder / part.path
        if await in_thread(content.is_symlink) or not await in_thread(content.exists):
            raise RefusedError(f"snapshot {part.snapshot} has no {part.path!r}")
        if only and f"sha256:{await archives.sha256(content)}" != part.name:
            raise RefusedError("the archive was damaged before it was backed up: load its images again")
        return content

    @asynccontextmanager
    async def _scratch(self, place: Path | None = None) -> AsyncIterator[Path]:
        """Yield an empty folder below `place`, which only root can enter. The default place is in the pool
        with the most room. One job at a time uses a place."""
        home = place or await in_thread((await in_thread(self._node.stores.roomiest)).make_scratch)
        async with self._node.scratch_locks.setdefault(home, asyncio.Lock()):
            await _remove(home)
            await in_thread(partial(home.mkdir, 0o700, exist_ok=True))
            try:
                # Each job gets a new folder, since the restic of a killed howbelet may still write to an
                # earlier one.
                yield Path(await in_thread(partial(tempfile.mkdtemp, dir=home)))
            finally:
                await _remove(home)

    @asynccontextmanager
    async def _opened(self, part: BackupPart) -> AsyncIterator[Path]:
        """Yield the folder of the part: the very one that pods use, and no copy."""
        source, volumes = part.source, self._node.volumes
        if part.type == backups.CLAIM:
            async with self._node.jobs.opened(await self._volume(part)) as folder:
                yield folder
        elif source.HasField("nfs"):
            export = Export(storage.nfs_export(source.nfs), options=tuple(source.mount_options))
            async with volumes.nfs.borrowed(export) as folder:
                yield folder
        elif path := source.host_path.path or source.local.path:
            # restic would store a link, and not what it leads to.
            folder = await asyncio.to_thread(Path(path).resolve)
            if await asyncio.to_thread(
                _has_keys, folder, self._node.context.data_dir, self._node.stores.default.root
            ):
                raise RefusedError(f"{folder} has keys of the cluster, which other nodes must not read")
            yield folder
        else:
            yield self._empty_dir(part)

    def _empty_dir(self, part: BackupPart) -> Path:
        pod_name, _, name = part.name.partition("/")
        pod = self._node.context.desired.find(part.namespace, pod_name) or core_pb2.Pod()
        volume = next((each for each in pod.spec.volumes if each.name == name), None)
        if volume is None or not is_active(pod):
            raise RefusedError("its pod has terminated in the meantime")
        return self._node.volumes.empty_dirs.path(pod, volume)

    async def _volume(self, part: BackupPart) -> PersistentVolume:
        """Return the volume of a claim's part. Raises RefusedError if it is deleted, or its folder is
        gone."""
        context = self._node.context
        volume, _ = await context.client.look_up(PersistentVolume, part.volume_name)
        if volume is None or volume.metadata.HasField("deletion_timestamp"):
            raise RefusedError(f"the volume of {backups.part_name(part)} was deleted in the meantime")
        # This raises an error if the volume's pool is not mounted.
        await in_thread(self._node.stores.of_volume, volume)
        path = volume.spec.local.path
        # `part.files` is the count of the last backup, in which the folder itself is one file. So a missing
        # folder is an error here only if it had files then.
        if part.files > 1 and storage.is_local_path(volume) and not await in_thread(os.path.isdir, path):
            raise RefusedError(f"{path} is gone: is its disk mounted?")
        return volume

    def _progress(self, before: int, count: int) -> None:
        """Note restic's progress. `count` is the bytes of its present run, and `before` those of the job's
        earlier runs."""
        self.bytes_done = max(self.bytes_done, before + count)

    def _warn(self, message: str) -> None:
        self._report(BackupJobResponse(warning=message))


async def _remove(folder: Path) -> None:
    with suppress(FileNotFoundError):
        await in_thread(remove_tree, folder)


async def _sync(path: Path) -> None:
    """Flush the file system that has `path`, which restic does not do."""
    ended = await run_program(("sync", "--file-system", str(path)), seconds=_SYNC_SECONDS)
    if ended.code:
        raise RefusedError(ended.errors.strip())


def _way_to_leave_out(part: BackupPart) -> str:
    """Return what makes backups stop asking for a folder."""
    if "/" in part.name:
        return f"take it out of its pod's annotation {backups.INCLUDED_VOLUMES[0]}"
    claim = f"-n {part.namespace} pvc/{part.name}"
    if part.volume_name:
        # The claim of a stack's host folder outlives `stack rm`, and holds no data itself.
        return f"delete its claim too, once no service mounts it: `howbectl delete {claim}`"
    return f"leave it out of backups: `howbectl annotate {claim} {backups.INCLUDE}=false --overwrite`"


def _exists(path: Path) -> bool:
    """Return whether the path exists. Other errors than a missing path are raised, so that they keep their
    own message."""
    try:
        path.stat()
    except (FileNotFoundError, NotADirectoryError):
        return False
    return True


def _leads_to(path: Path, handle: int) -> bool:
    return path.exists() and os.path.samestat(path.stat(), os.fstat(handle))


def _has_keys(folder: Path, data_dir: Path, volumes: Path) -> bool:
    """Return whether the folder contains h9s' own directories, which hold the cluster's keys, or lies inside
    one of them. Lying inside `volumes` does not count.

    On an installed machine and with `h9s up`, the files of all other components are beside the howbelet's
    data directory, so its parent is one of these directories."""
    state = data_dir.resolve()
    if any(state.with_name(name).exists() for name in ("machine.yaml", "howbectl.yaml")):
        state = state.parent
    is_volume = folder.is_relative_to(volumes.resolve())
    return any(
        own.is_relative_to(folder) or (folder.is_relative_to(own) and not is_volume)
        for own in (state, Path("/etc/h9s").resolve())
    )


def _has_data(path: Path) -> bool:
    """Return whether the path is a file, or a folder with entries other than a download and lost+found.
    Raises RefusedError if a restore into it was interrupted."""
    if (path / _UNFINISHED).exists():
        raise RefusedError(f"an earlier restore was interrupted, and has left {_UNFINISHED} in it: empty it")
    if not path.is_dir():
        return path.exists()
    return any(each.name not in (_INCOMING, "lost+found") for each in path.iterdir())


def _move_entries(content: Path, folder: Path) -> None:
    """Move the entries of `content` into `folder`, which gets its owner and mode. `folder` may be a mount
    point, so it cannot be replaced."""
    status = content.stat()
    (folder / _UNFINISHED).touch()
    for entry in content.iterdir():
        entry.rename(folder / entry.name)
    os.chown(folder, status.st_uid, status.st_gid)
    folder.chmod(status.st_mode)
    (folder / _UNFINISHED).unlink()
