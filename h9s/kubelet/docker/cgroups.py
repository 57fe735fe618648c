"""Reads the CPU time and memory of a container from the kernel's cgroup files, version 1 and 2. Asking the
engine for these figures takes up to two seconds.

Works only for containers of this machine: the path of a process's cgroup contains the container's id.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from h9s.kubelet.runtime.interface import ContainerSample


@dataclass(frozen=True)
class CgroupReader:
    """Reads the kernel's files below `proc` and `mount`, which tests replace with other directories."""

    proc: Path = Path("/proc")
    mount: Path = Path("/sys/fs/cgroup")

    def samples(self, process_ids: Mapping[str, int]) -> dict[str, ContainerSample]:
        """Return the usage of several containers, by id. Containers that cannot be read are left out. The
        call blocks for a while, because the kernel computes the sums when the files are read."""
        found = ((container, self.sample(container, process)) for container, process in process_ids.items())
        return {container: sample for container, sample in found if sample is not None}

    def is_of(self, container_id: str, process_id: int) -> bool:
        """Return whether the process belongs to the container, as far as this process can see."""
        try:
            return any(container_id in path for path in self._groups(process_id).values())
        except (OSError, ValueError):
            return False

    def sample(self, container_id: str, process_id: int) -> ContainerSample | None:
        """Return the usage of the container that has this main process, or None where it cannot be read."""
        try:
            folders = self.folders(container_id, process_id)
            if "cpuacct" in folders:
                return self._version_1(folders)
            return self._version_2(folders[""])
        except (OSError, KeyError, ValueError):
            # The pid belongs to another process now, or cgroups are mounted elsewhere.
            return None

    def folders(self, container_id: str, process_id: int) -> dict[str, Path]:
        """Return the folder of the container's cgroup for each controller that has one. The key "" is for
        version 2."""
        try:
            groups = self._groups(process_id)
        except (OSError, ValueError):
            return {}
        return {
            controller: self.mount / controller / found.lstrip("/")
            for controller, path in groups.items()
            if (found := _group_of(container_id, path))
        }

    def _groups(self, process_id: int) -> dict[str, str]:
        """Return the path of the process's cgroup, by controller. The key "" is for version 2."""
        found = {}
        for line in (self.proc / str(process_id) / "cgroup").read_text(encoding="ascii").splitlines():
            _, controllers, path = line.split(":", 2)
            for controller in controllers.split(","):
                found[controller] = path
        return found

    # In both versions, a sample has the CPU time in nanoseconds, and the memory in use without the inactive
    # file cache, which the kernel can reclaim.
    def _version_1(self, folders: Mapping[str, Path]) -> ContainerSample:
        cpu = folders["cpuacct"] / "cpuacct.usage"
        memory = folders["memory"]
        used = _number(memory / "memory.usage_in_bytes")
        details = _figures(memory / "memory.stat")
        return ContainerSample(_number(cpu), max(0, used - details["total_inactive_file"]))

    def _version_2(self, group: Path) -> ContainerSample:
        used = _number(group / "memory.current")
        details = _figures(group / "memory.stat")
        spent = _figures(group / "cpu.stat")["usage_usec"] * 1000
        return ContainerSample(spent, max(0, used - details["inactive_file"]))


def _group_of(container_id: str, path: str) -> str:
    """Return the container's own cgroup, which includes all cgroups below it, or "" where the path does not
    contain the container."""
    names = path.split("/")
    for depth, name in enumerate(names, 1):
        if container_id in name:
            return "/".join(names[:depth])
    return ""


def _number(file: Path) -> int:
    return int(file.read_text(encoding="ascii"))


def _figures(file: Path) -> dict[str, int]:
    lines = file.read_text(encoding="ascii").splitlines()
    return {name: int(value) for name, _, value in (line.partition(" ") for line in lines)}
