"""Measures the emptyDir volumes of pods, and sizes those in memory.

Killing processes does not free the memory of a tmpfs, so the kernel would go on to kill other pods. Each
tmpfs is therefore no larger than the memory that is left: a pod that fills it gets ENOSPC, and is evicted.
"""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import Iterable, Iterator
from pathlib import Path

from h9s._pb import core_pb2, volumes_pb2
from h9s.kubelet.kernel import counters, directories, linux_mounts
from h9s.kubelet.kernel.directories import DiskUse
from h9s.syntax import quantity

#: The size that the free memory allows is rounded down to a multiple of this many bytes. A tmpfs is resized
#: only if its size is off by at least as much.
_STEP = 8 << 20


class EmptyDirs:
    """The emptyDir volumes of one node, in <folder>/<pod uid>/volumes/<name>."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        #: By how many bytes a tmpfs may grow, or None until the machine's memory is measured.
        self.room: int | None = None

    def tmpfs_size(self, pod: core_pb2.Pod, volume: volumes_pb2.Volume, *, used: int = 0) -> int:
        """Return the size that the volume should have, or 0 for the kernel's default. `used` is how many
        bytes it holds now. Raises InvalidError."""
        limits = [
            each.resources.limits.get("memory") for each in (*pod.spec.init_containers, *pod.spec.containers)
        ]
        # The smallest of these counts, where 0 means no limit: the volume's own limit, the sum of the
        # containers' limits, the pod's limit, and what the machine has left.
        sizes = (
            quantity.byte_count(volume.empty_dir.size_limit or "0"),
            sum(quantity.byte_count(limit or "0") for limit in limits) if all(limits) else 0,
            quantity.byte_count(pod.spec.resources.limits.get("memory") or "0"),
            0 if self.room is None else max((used + self.room) // _STEP, 1) * _STEP,
        )
        return min((size for size in sizes if size > 0), default=0)

    async def fit(self, pods: Iterable[core_pb2.Pod], *, room: int) -> None:
        """Let each tmpfs of these pods grow by `room` bytes at most. Raises OSError."""
        self.room = room
        volumes = [
            (pod, each) for pod in pods for each in pod.spec.volumes if each.empty_dir.medium == "Memory"
        ]
        if volumes:
            await asyncio.to_thread(self._resize, volumes)

    def _resize(self, volumes: Iterable[tuple[core_pb2.Pod, volumes_pb2.Volume]]) -> None:
        for pod, volume in volumes:
            path = self.path(pod, volume)
            if not os.path.ismount(path) or (found := counters.file_system(path)) is None:
                continue
            size = self.tmpfs_size(pod, volume, used=found.used_bytes)
            try:
                if abs(size - found.capacity_bytes) >= _STEP:
                    linux_mounts.resize_tmpfs(path, max(size, found.used_bytes))
            except OSError as error:
                # It has grown or gone meanwhile.
                if error.errno not in (errno.EINVAL, errno.ENOENT):
                    raise

    def memory_use(self, pod: core_pb2.Pod) -> int:
        """Return the bytes in the pod's tmpfs volumes."""
        found = (counters.file_system(path) for _, path, is_tmpfs in self._volumes(pod) if is_tmpfs)
        return sum(each.used_bytes for each in found if each is not None)

    def disk_use(self, pod: core_pb2.Pod) -> dict[str, DiskUse]:
        """Return the disk use of the pod's emptyDir volumes that are not in memory, by name. The call
        blocks."""
        return {
            name: directories.disk_use([path]) for name, path, is_tmpfs in self._volumes(pod) if not is_tmpfs
        }

    def _volumes(self, pod: core_pb2.Pod) -> Iterator[tuple[str, Path, bool]]:
        for volume in pod.spec.volumes:
            if volume.HasField("empty_dir"):
                path = self.path(pod, volume)
                yield volume.name, path, volume.empty_dir.medium == "Memory" and os.path.ismount(path)

    def path(self, pod: core_pb2.Pod, volume: volumes_pb2.Volume) -> Path:
        """Return the folder of one of the pod's emptyDir volumes."""
        return self._folder / pod.metadata.uid / "volumes" / volume.name
