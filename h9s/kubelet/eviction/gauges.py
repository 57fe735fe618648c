"""Measures what the machine has left of each resource. The functions block."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

from h9s.kubelet.eviction.decisions import Level, Reading
from h9s.kubelet.kernel import counters
from h9s.kubelet.kernel.cgroups import MOUNT, Cgroup, PodsCgroup, read_small
from h9s.kubelet.kernel.counters import FileSystem
from h9s.kubelet.runtime.interface import RuntimeInfo
from h9s.kubelet.settings.eviction import MI, EvictionPolicy, Signal

#: The kernel allows one thread for this much of the machine's memory; it does not know of a cgroup's limit.
_BYTES_PER_PID = 128 * 1024


class Gauges:
    """Measures the resources of one machine. What is available is the least of three amounts: that on the
    machine, that in the cgroup around it if it is a container, and that in the cgroup of the pods."""

    def __init__(
        self,
        policy: EvictionPolicy,
        info: RuntimeInfo,
        *,
        data_dir: Path,
        pods: PodsCgroup | None,
        proc: Path = Path("/proc"),
        mount: Path = MOUNT,
    ) -> None:
        self._policy = policy
        self._info = info
        self._data_dir = data_dir
        self._pods = pods
        self._meminfo = proc / "meminfo"
        self._loadavg = proc / "loadavg"
        self._pid_limits = (proc / "sys/kernel/pid_max", proc / "sys/kernel/threads-max")
        self._machine = Cgroup(mount=mount)

    def read(self) -> Reading:
        """Measure, and keep the limits of the pods' cgroup in step with the machine's size. Raises
        OSError."""
        pods_memory = self._pods.memory_used() if self._pods is not None else None
        memory = self._memory(pods_memory or 0)
        levels = {Signal.MEMORY: memory, Signal.PIDS: self._pids(memory.capacity)}
        if self._pods is not None:
            self._pods.enforce()
        node = counters.file_system(self._data_dir)
        images = counters.file_system(self._info.container_folder) if self._info.container_folder else None
        levels.update(self._disk(node, Signal.NODE_BYTES, Signal.NODE_INODES))
        levels.update(self._disk(images, Signal.IMAGE_BYTES, Signal.IMAGE_INODES))
        # The folder is "" if the containers are not on this machine.
        folder = self._info.container_folder
        is_one_disk = False
        if node is not None and images is not None:
            # No single test shows that both folders are on one disk. An overlay or a subvolume has a device
            # number of its own, and a ZFS dataset also has a size of its own.
            is_one_disk = (
                node.capacity_bytes == images.capacity_bytes
                or abs(node.available_bytes - images.available_bytes) < MI
                or os.stat(folder).st_dev == self._data_dir.stat().st_dev
            )
        return Reading(levels, is_one_disk=is_one_disk, has_pods=bool(folder), pods_memory=pods_memory)

    def _memory(self, pods_memory: int) -> Level:
        capacity = self._info.memory_bytes
        available = int(read_small(self._meminfo).partition(b"MemAvailable:")[2].split(None, 1)[0]) * 1024
        limit = self._machine.memory_limit()
        if limit is not None and limit < capacity:
            capacity, available = limit, min(available, limit - (self._machine.memory_used() or 0))
        if self._pods is not None:
            self._pods.memory_bytes = capacity - self._policy.reserve("memory", capacity)
            available = min(available, self._pods.memory_bytes - pods_memory)
        return self._level(Signal.MEMORY, capacity, available)

    def _pids(self, memory_bytes: int) -> Level:
        capacity = min(int(read_small(file)) for file in self._pid_limits)
        # The fourth word of /proc/loadavg, such as "2/815", counts the running threads and all threads.
        available = capacity - int(read_small(self._loadavg).split()[3].partition(b"/")[2])
        if (limit := self._machine.pid_limit()) is not None:
            capacity = min(capacity, limit)
            available = min(available, limit - (self._machine.pids_used() or 0))
        capacity = min(capacity, memory_bytes // _BYTES_PER_PID)
        if self._pods is not None:
            self._pods.pids = capacity - self._policy.reserve("pid", capacity)
            # One container may take just one pid more than all pods may use before one of them is evicted.
            self._pods.container_pids = self._policy.allocatable("pid", capacity) + 1
            available = min(available, self._pods.pids - (self._pods.pids_used() or 0))
        return self._level(Signal.PIDS, capacity, available)

    def _disk(self, disk: FileSystem | None, space: Signal, inodes: Signal) -> Iterator[tuple[Signal, Level]]:
        if disk is not None and disk.capacity_bytes:
            yield space, self._level(space, disk.capacity_bytes, disk.available_bytes)
        if disk is not None and disk.inodes and disk.inodes_free is not None:
            yield inodes, self._level(inodes, disk.inodes, disk.inodes_free)

    def _level(self, signal: Signal, capacity: int, available: int) -> Level:
        return Level(capacity, max(available, 0), self._policy.threshold(signal, capacity))
