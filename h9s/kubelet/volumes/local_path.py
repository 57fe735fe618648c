"""The built-in local-path provisioner: each volume is one directory of this node.

A directory is created when the first pod mounts the volume, and removed when the volume is being deleted.
Only directories directly below the provisioner's directory in a pool are ever removed, and for no other
reason.
"""

from __future__ import annotations

import asyncio
import copy
import logging
import os
from contextlib import suppress
from pathlib import Path
from typing import NoReturn

from h9s._pb import volumes_pb2
from h9s.api.volumes import host_folders, storage
from h9s.api.volumes.pools import of_volume
from h9s.client.client import Client
from h9s.client.informer import Informer
from h9s.errors import ConflictError, H9sError, InvalidError, NotFoundError
from h9s.kubelet.kernel.pool_disks import NO_POOLS, PoolDisks
from h9s.kubelet.kernel.remove_tree import remove_tree

logger = logging.getLogger(__name__)

#: The mode that the provisioners of Kubernetes give, so that whoever the container runs as can write.
_MODE = 0o777
_RETRY_SECONDS = 5.0


def directory_of(volume: volumes_pb2.PersistentVolume, root: Path) -> Path:
    """Return the volume's directory. Raises InvalidError unless it is directly below `root`."""
    path = Path(volume.spec.local.path)
    if not path.is_absolute() or path.parent != root or path.name in ("", ".", ".."):
        raise InvalidError(f"volume {volume.metadata.name!r} is at {str(path)!r}, which is not below {root}")
    return path


def ensure(volume: volumes_pb2.PersistentVolume) -> None:
    """Create the volume's directory if it belongs to the built-in provisioner; else do nothing. Raises
    OSError."""
    if not storage.is_local_path(volume):
        return
    path = Path(volume.spec.local.path)
    if path.is_dir():
        return
    # The directory of a pool is missing while its disk is, and must not be created in the disk's place.
    path.parent.mkdir(parents=not of_volume(volume), exist_ok=True, mode=0o711)
    path.mkdir(exist_ok=True)
    os.chmod(path, _MODE)


def directory_to_read(volume: volumes_pb2.PersistentVolume, root: Path) -> Path:
    """Return the directory of a local volume, or a stack's host folder. The call blocks, and raises
    InvalidError and OSError."""
    if not host_folders.is_folder(volume):
        directory = directory_of(volume, root)
        ensure(volume)
        return directory
    directory = Path(volume.spec.host_path.path).resolve()
    if not directory.is_dir():
        raise InvalidError(f"{volume.spec.host_path.path} is not a folder")
    return directory


class LocalPathProvisioner:
    """Removes the directories of deleted volumes of one node. Those of the default pool are directly below
    `root`."""

    def __init__(self, client: Client, *, node_name: str, root: Path, pools: PoolDisks = NO_POOLS) -> None:
        self._root, self._pools = root, pools
        self._client = client
        self._informer = Informer(
            client,
            volumes_pb2.PersistentVolume,
            label_selector=f"{storage.HOSTNAME_LABEL}={node_name}",
        )
        self._deleted: asyncio.Queue[volumes_pb2.PersistentVolume] = asyncio.Queue()

    async def run(self) -> NoReturn:
        """Run until cancelled."""
        self._informer.add_handler(self._observe)
        async with asyncio.TaskGroup() as group:
            group.create_task(self._informer.run(), name="local volumes")
            while True:
                await self._remove_volume(await self._deleted.get())

    def is_gone(self, name: str) -> bool:
        """Return whether the node is known to have no such volume."""
        return self._informer.has_synced and self._informer.get("", name) is None

    def _observe(
        self, _: volumes_pb2.PersistentVolume | None, new: volumes_pb2.PersistentVolume | None
    ) -> None:
        if new is not None and awaits_directory_removal(new):
            self._deleted.put_nowait(new)

    async def _remove_volume(self, volume: volumes_pb2.PersistentVolume) -> None:
        name = volume.metadata.name
        try:
            if volume.spec.persistent_volume_reclaim_policy == "Delete":
                path = await asyncio.to_thread(self._remove_directory, volume)
                logger.info("removed %s of volume %s", path, name)
            changed = copy.deepcopy(volume)
            changed.metadata.finalizers.remove(storage.LOCAL_PATH_FINALIZER)
            await self._client.update(changed)
        except (ConflictError, NotFoundError) as error:
            # The volume has changed, which causes another event, or is gone.
            logger.debug("volume %s: %s", name, error.message)
        except (OSError, H9sError) as error:
            logger.warning("volume %s cannot be removed yet: %s", name, error)
            asyncio.get_running_loop().call_later(_RETRY_SECONDS, self._look_again, name)

    def _remove_directory(self, volume: volumes_pb2.PersistentVolume) -> Path:
        """Remove the volume's directory, and return its path. A volume whose pool is not mounted has to wait
        for it, or its files would stay for ever."""
        pool = of_volume(volume)
        path = directory_of(volume, self._pools.local_root(pool) if pool else self._root)
        with suppress(FileNotFoundError):
            remove_tree(path)
        return path

    def _look_again(self, name: str) -> None:
        self._observe(None, self._informer.get("", name))


def awaits_directory_removal(volume: volumes_pb2.PersistentVolume) -> bool:
    """Return whether only the directory keeps the volume from being deleted. No pod can be using it any
    more."""
    metadata = volume.metadata
    return (
        metadata.HasField("deletion_timestamp")
        and list(metadata.finalizers) == [storage.LOCAL_PATH_FINALIZER]
        and storage.is_local_path(volume)
    )
