"""`volume push --replace`: the caller's archive becomes the whole content of a volume.

It is unpacked beside the volume while the pods run, and swapped with it in one step. So a broken connection,
a full disk or a power cut leaves all of the old content, or all of the new.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from pathlib import Path

from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.stacks.stack_volumes import TOP
from h9s.api.volumes import replication, storage
from h9s.client.client import Client
from h9s.concurrency.threads import in_thread
from h9s.errors import DiskFullError, RefusedError
from h9s.kubelet.kernel import linux_mounts
from h9s.kubelet.kernel.remove_tree import remove_tree
from h9s.kubelet.pods.claim_holds import ClaimKey
from h9s.kubelet.volume_snapshots import archives
from h9s.kubelet.volume_snapshots.claim_users import ClaimUsers
from h9s.kubelet.volume_snapshots.stores import PoolStores

logger = logging.getLogger(__name__)

#: The work directory in the file system of a replicated volume, beside the folder that pods get.
_INCOMING = ".h9s-push"


class Pushes:
    """The pushes to the volumes of one node. `opened` gives the folder that a volume's pods use."""

    def __init__(
        self,
        client: Client,
        stores: PoolStores,
        users: ClaimUsers,
        opened: Callable[[PersistentVolume], AbstractAsyncContextManager[Path]],
    ) -> None:
        self._client, self._stores, self._users, self._opened = client, stores, users, opened
        #: The names of the volumes that are being pushed to. The work directory of a local volume is named
        #: after the volume, and must not be cleaned up while that name is in this set.
        self.busy: set[str] = set()

    async def replace(self, claim: ClaimKey, archive: AsyncIterator[bytes]) -> None:
        """Replace the content of a claim, which is given as (namespace, name). `archive` has the new content
        in the folder `TOP`, and must raise if it is cut short. Raises H9sError, OSError."""
        volume = await self._volume(claim)
        self._users.require_restartable(claim)
        async with self._opened(volume) as directory, self._work_directory(volume, directory) as work:
            if mounts := linux_mounts.mounts_below(directory):
                raise RefusedError(f"the content cannot be replaced while {mounts[0]} is a mount point")
            try:
                # The last argument keeps a reserve of the disk free. A replicated volume has a file system of
                # its own, which may be filled.
                await archives.unpack_stream(archive, work / "new", not replication.is_replicated(volume))
            except DiskFullError:
                raise RefusedError(
                    f"there is no space for the new files beside the old ones, so claim {claim[1]} was not "
                    "changed: free disk space, or increase the request of a replicated claim"
                ) from None
            content = work / "new" / TOP
            if await in_thread(content.is_symlink) or not await in_thread(content.is_dir):
                raise RefusedError(f"the archive has no folder {TOP!r}")
            async with self._users.stopped(claim):
                await in_thread(self._stores.default.exchange, content, directory)

    async def _volume(self, claim: ClaimKey) -> PersistentVolume:
        found = await self._client.get(PersistentVolumeClaim, claim[1], claim[0])
        volume = await self._client.get(PersistentVolume, found.spec.volume_name)
        is_own = storage.is_local_path(volume) or replication.is_replicated(volume)
        if not (is_own and storage.refers_to(volume, found)):
            raise RefusedError(
                f"h9s did not create the volume of claim {claim[1]}, so it cannot swap its content: stop its "
                "pods, empty it, and push without --replace"
            )
        return volume

    @asynccontextmanager
    async def _work_directory(self, volume: PersistentVolume, directory: Path) -> AsyncIterator[Path]:
        """Yield a directory on the volume's file system, where no pod sees it.

        If a crash leaves it behind, it is removed when the howbelet starts. In a replicated volume, the next
        push removes it.
        """
        name = volume.metadata.name
        if name in self.busy:
            raise RefusedError("an earlier push is still finishing: try again")
        self.busy.add(name)
        try:
            if replication.is_replicated(volume):
                work = directory.with_name(_INCOMING)
                with suppress(FileNotFoundError):
                    await in_thread(remove_tree, work)
                await in_thread(work.mkdir, 0o700)
            else:
                store = await in_thread(self._stores.of_volume, volume)
                work = await in_thread(store.new_work_directory, name)
            try:
                yield work
            finally:
                try:
                    await in_thread(remove_tree, work)
                except OSError as error:
                    logger.warning("%s will be removed later: %s", work, error)
        finally:
            self.busy.discard(name)
