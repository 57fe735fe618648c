"""Chooses the pool for the files of a snapshot. They stay on the disk of their volume, which has the room for
them, and on which a rename can turn them into a volume.

The methods block, unless they say otherwise. They raise RefusedError for a pool that cannot be used, and
OSError.
"""

from __future__ import annotations

import shutil
from pathlib import Path

from h9s._pb.snapshots_pb2 import ClaimSnapshot
from h9s._pb.volumes_pb2 import PersistentVolume
from h9s.api.volumes import host_folders, pools
from h9s.files import presence
from h9s.kubelet.kernel.pool_disks import NO_POOLS, PoolDisks
from h9s.kubelet.volume_snapshots.store import VolumeSnapshotStore


class PoolStores:
    """The stores of all pools of one node. `root` is the directory of the default pool's volumes."""

    def __init__(self, root: Path, disks: PoolDisks = NO_POOLS) -> None:
        self.default = VolumeSnapshotStore(root)
        self._disks = disks
        self._others = {
            name: VolumeSnapshotStore(directory / pools.LOCAL_FOLDER, name)
            for name, directory in disks.directories.items()
        }

    def usable(self) -> list[VolumeSnapshotStore]:
        """Return the stores whose disks are there, the default one first."""
        return [self.default, *(it for it in self._others.values() if not self._disks.problem(it.pool))]

    def evicting(self) -> list[VolumeSnapshotStore]:
        """Return the stores on the disks for which pods are evicted. The call does not block."""
        return [self._others[name] if name else self.default for name in self._disks.evicting()]

    def of_pool(self, name: str) -> VolumeSnapshotStore:
        """Return the store of a pool."""
        if not name:
            return self.default
        self._disks.local_root(name)
        return self._others[name]

    def of_volume(self, volume: PersistentVolume) -> VolumeSnapshotStore:
        """Return the store of the volume's pool. A host folder is in no pool, and gets one on its disk."""
        if not host_folders.is_folder(volume):
            return self.of_pool(pools.of_volume(volume))
        folder = Path(volume.spec.host_path.path).resolve()
        for store in self.usable()[1:] if presence.exists(folder) else ():
            directory = store.root.parent.resolve()
            # A copy of the folder cannot be made inside that folder.
            if directory.stat().st_dev == folder.stat().st_dev and not directory.is_relative_to(folder):
                return store
        return self.default

    def for_copy(self, snapshot: ClaimSnapshot) -> VolumeSnapshotStore:
        """Return the store for the second archive of a snapshot: that of the pool with the same name as the
        volume's, if this node has one."""
        return self.of_pool(snapshot.status.pool) if snapshot.status.pool in self._others else self.default

    def archive(self, snapshot: ClaimSnapshot) -> Path:
        """Return where the archive of the snapshot is, or would have to be."""
        for store in self.usable():
            if presence.exists(path := store.archive(snapshot.metadata.uid)):
                return path
        return self.for_copy(snapshot).archive(snapshot.metadata.uid)

    def containing(self, path: Path) -> VolumeSnapshotStore | None:
        """Return the store that a path is in, if any. The call does not block."""
        stores = (self.default, *self._others.values())
        return next((each for each in stores if path.is_relative_to(each.root)), None)

    def roomiest(self) -> VolumeSnapshotStore:
        """Return the store whose disk has the most free space."""
        usable = self.usable()
        if len(usable) == 1:
            return self.default
        return max(usable, key=lambda each: shutil.disk_usage(each.root.parent).free)
