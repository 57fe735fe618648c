"""Checks the disk that has the data of this machine: space, speed, and whether it survives a restart."""

from __future__ import annotations

import os
import statistics
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from h9s.clock import Clock
from h9s.diagnosis.verdict import Verdict, fault, warning

_MIB = 1 << 20
#: How many synced writes are timed.
_SYNCS = 5
#: On a slow disk, no further write is timed after this long.
_LONGEST_SECONDS = 1.0
_BLOCK = bytes(4096)
#: Each write of the cluster waits for a sync on a majority of the servers.
_SLOW_SECONDS = 0.05
#: After so long without a leader, its followers elect another.
_TOO_SLOW_SECONDS = 1.0
_VOLATILE = ("tmpfs", "ramfs")


@dataclass(frozen=True)
class DiskFacts:
    """The facts about the file system of a folder. `sync_seconds` is how long a small write takes until it is
    on disk."""

    folder: Path
    free_bytes: int
    file_system: str
    sync_seconds: float = 0.0


def measure_disk(folder: Path, *, clock: Clock) -> DiskFacts:
    """Measure the disk of an existing folder, by writing a small file there. The call blocks. Raises
    OSError."""
    usage = os.statvfs(folder)
    durations: list[float] = []
    with tempfile.TemporaryFile(dir=folder) as file:
        while len(durations) < _SYNCS and sum(durations) < _LONGEST_SECONDS:
            before = clock.monotonic()
            file.write(_BLOCK)
            file.flush()
            os.fsync(file.fileno())
            durations.append(clock.monotonic() - before)
    return DiskFacts(
        folder, usage.f_bavail * usage.f_frsize, file_system_of(folder), statistics.median(durations)
    )


def file_system_of(folder: Path, *, mounts: Path = Path("/proc/self/mountinfo")) -> str:
    """Return the type of the file system that has the folder, such as ext4, or "" if it is not found."""
    device = os.stat(folder).st_dev
    wanted = f"{os.major(device)}:{os.minor(device)}"
    for line in mounts.read_text(encoding="utf-8").splitlines():
        fields = line.split(" ")
        # The third field is the device, and the type follows the field "-". See proc_pid_mountinfo(5).
        if fields[2] == wanted:
            return fields[fields.index("-") + 1]
    return ""


def disk_findings(disk: DiskFacts, *, reserve_bytes: int) -> Iterator[Verdict]:
    """Judge the disk. With less free space than `reserve_bytes`, the apiserver takes no more data; that is 0
    on machines without an apiserver."""
    free = f"{disk.free_bytes // _MIB} MiB are free in {disk.folder}"
    if disk.free_bytes < reserve_bytes:
        # The apiserver accepts data again only when 5/4 of the reserve is free.
        yield fault(
            f"only {free}, so this server accepts no new data",
            f"free up more than {reserve_bytes * 5 // 4 // _MIB} MiB",
        )
    elif disk.free_bytes < max(4 * reserve_bytes, 512 * _MIB):
        yield warning(f"only {free}", "free up some space, or mount a larger disk there")
    if disk.file_system in _VOLATILE:
        yield fault(
            f"{disk.folder} is in memory ({disk.file_system}): its data is lost when the machine restarts",
            "mount a disk there, then join the cluster again",
        )
    if disk.sync_seconds > _SLOW_SECONDS:
        yield (warning if disk.sync_seconds < _TOO_SLOW_SECONDS else fault)(
            f"the disk takes {disk.sync_seconds * 1000:.0f} ms for each write in {disk.folder}",
            "use a faster disk (an SSD), or move other write-heavy programs to another disk",
        )
