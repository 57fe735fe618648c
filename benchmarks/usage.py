"""What processes use of the processor and the memory."""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Usage:
    """The processor time of a process in seconds, its resident memory, and what it has written to disks."""

    cpu_seconds: float
    memory_mib: float
    written_bytes: int = 0


def usage_of(pid: int) -> Usage:
    """Read the usage of a process from /proc. Raises FileNotFoundError if there is no such process."""
    resident_pages = int(Path(f"/proc/{pid}/statm").read_text().split()[1])
    return Usage(_cpu_seconds(pid), resident_pages * os.sysconf("SC_PAGE_SIZE") / 2**20)


def proportional_usage_of(pid: int) -> Usage:
    """Like `usage_of`, but memory that several processes share is divided among them, so that sums are right.
    Needs the right to trace the process."""
    for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
        if line.startswith("Pss:"):
            written = Path(f"/proc/{pid}/io").read_text().partition("\nwrite_bytes:")[2].split()[0]
            return Usage(_cpu_seconds(pid), int(line.split()[1]) / 1024, int(written))
    raise ValueError(f"/proc/{pid}/smaps_rollup has no Pss")


def peak_memory_mib(pid: int) -> float:
    """The most resident memory that a process has had."""
    return int(Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0]) / 1024


def _cpu_seconds(pid: int) -> float:
    stat = Path(f"/proc/{pid}/stat").read_bytes()
    # Fields after the program's name: utime and stime are the 12th and 13th.
    fields = stat[stat.rindex(b")") + 2 :].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
