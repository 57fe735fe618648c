"""Reads and sets the limits of cgroups, version 1 and 2. The functions block.

Two cgroups matter: the one that holds all pods and, if the machine is itself a container, the machine's own.
"""

from __future__ import annotations

import logging
import mmap
import os
from pathlib import Path

logger = logging.getLogger(__name__)

MOUNT = Path("/sys/fs/cgroup")
#: The name has no dash, which systemd takes for a step down in the tree.
PODS = "h9spods"
#: How the name of one pod's cgroup begins.
ONE_POD = "h9spod_"
_LONGEST_FILE = 16 << 10


class Cgroup:
    """One cgroup. Its methods return None if it has no such file, or no such limit."""

    def __init__(self, path: str = "", *, mount: Path = MOUNT) -> None:
        self._is_version_2 = (mount / "cgroup.controllers").exists()
        memory = mount / path if self._is_version_2 else mount / "memory" / path
        pids = mount / path if self._is_version_2 else mount / "pids" / path
        self.memory_limit_file = memory / ("memory.max" if self._is_version_2 else "memory.limit_in_bytes")
        self.pid_limit_file = pids / "pids.max"
        self._memory_stat = memory / "memory.stat"
        self._memory_current = memory / "memory.current"
        self._pids_current = pids / "pids.current"

    def memory_limit(self) -> int | None:
        """Return the memory limit in bytes. Version 1 writes a huge number if there is none."""
        return _number(self.memory_limit_file)

    def memory_used(self) -> int | None:
        """Return the bytes that the kernel cannot reclaim: cached files do not count, but files in a tmpfs
        do."""
        words = _read(self._memory_stat).split()
        if not words:
            return None
        figures = dict(zip(words[::2], map(int, words[1::2]), strict=True))
        if not self._is_version_2:
            return sum(figures[f"total_{name}"] for name in ("active_anon", "inactive_anon", "unevictable"))
        caches = sum(figures.get(name, 0) for name in ("active_file", "inactive_file", "slab_reclaimable"))
        return max((_number(self._memory_current) or 0) - caches, 0)

    def pid_limit(self) -> int | None:
        """Return how many processes and threads the cgroup may have."""
        return _number(self.pid_limit_file)

    def pids_used(self) -> int | None:
        """Return how many processes and threads the cgroup has."""
        return _number(self._pids_current)


class PodsCgroup(Cgroup):
    """The parent of all containers. Its limits hold against a pod that is quicker than any measurement, and
    while the howbelet does not run. The engine creates it with the first container."""

    def __init__(self, driver: str, *, mount: Path = MOUNT) -> None:
        """Create the object for the engine's cgroup `driver`, which is systemd or cgroupfs."""
        #: The cgroup's name, as the engine wants it.
        self.parent = f"{PODS}.slice" if driver == "systemd" else f"/{PODS}"
        super().__init__(self.parent.lstrip("/"), mount=mount)
        #: The limits that the cgroup should have; 0 means that they are not known yet.
        self.memory_bytes = self.pids = 0
        #: The pid limit of each single container, so that it cannot take the last pids of the others.
        self.container_pids = 0
        self._warned_files: set[Path] = set()

    def lift(self) -> None:
        """Remove the limits that an earlier howbelet has set. A howbelet that sets no limits itself calls
        this. Raises OSError."""
        if self.memory_limit() is not None:
            self.memory_limit_file.write_text("max" if self._is_version_2 else "-1", encoding="ascii")
        if self.pid_limit() is not None:
            self.pid_limit_file.write_text("max", encoding="ascii")

    def enforce(self, *, must_exist: bool = False) -> None:
        """Set the limits where they differ, since systemd resets them when it reloads.

        A limit that the pods exceed already is not set until eviction has made room, because the kernel would
        kill at once. A missing cgroup is skipped, unless `must_exist` makes it a failure. A failure is logged
        once.
        """
        memory = self.memory_bytes // mmap.PAGESIZE * mmap.PAGESIZE
        for file, wanted, used in (
            (self.memory_limit_file, memory, self.memory_used),
            (self.pid_limit_file, self.pids, self.pids_used),
        ):
            if wanted <= 0 or _number(file) == wanted:
                continue
            if not must_exist and not file.exists():
                continue
            try:
                if (used() or 0) < wanted:
                    with file.open("r+", encoding="ascii") as opened:
                        opened.write(str(wanted))
            except OSError as error:
                if file not in self._warned_files:
                    self._warned_files.add(file)
                    logger.warning("only eviction keeps pods out of the reserve, not the kernel: %s", error)


def remove_pods_cgroup(mount: Path = MOUNT) -> None:
    """Remove the cgroup of all pods and those of single pods, unless containers are in them. A slice is left
    to systemd."""
    own = (f"{PODS}/{ONE_POD}*", f"{ONE_POD}*", PODS)
    # Version 2 has these cgroups directly in `mount`. Version 1 has them in one folder for each controller.
    for group in (found for name in own for found in (*mount.glob(name), *mount.glob(f"*/{name}"))):
        try:
            group.rmdir()
        except FileNotFoundError:
            # Version 1 has several names for one hierarchy, so the cgroup may be removed already.
            continue
        except OSError as error:
            logger.warning("the cgroup of pods stays until the machine restarts: %s", error)


def read_small(file: Path) -> bytes:
    """Return the content of a short file of the kernel. Raises OSError.

    This takes a third of the system calls of `Path.read_bytes`, which matters because a dozen such files are
    read every second.
    """
    descriptor = os.open(file, os.O_RDONLY)
    try:
        return os.read(descriptor, _LONGEST_FILE)
    finally:
        os.close(descriptor)


def _read(file: Path) -> str:
    try:
        return read_small(file).decode("ascii").strip()
    except OSError:
        return ""


def _number(file: Path) -> int | None:
    text = _read(file)
    return int(text) if text.isdecimal() else None
