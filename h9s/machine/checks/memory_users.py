"""Finds the processes outside pods that use the most memory."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from h9s.kubelet.kernel.cgroups import PODS

_SHOWN = 3
#: The lines of /proc/PID/status with the memory that the kernel cannot reclaim, in KiB.
_FIELDS = ("RssAnon", "RssShmem")


class _Process(NamedTuple):
    kibibytes: int
    pid: int
    name: str


def largest_outside_pods(proc: Path = Path("/proc")) -> str:
    """Return a list of the largest ones, for a message, or "" if none can be read. The call blocks."""
    found = filter(None, map(_read, proc.glob("[0-9]*")))
    largest = sorted(found, reverse=True)[:_SHOWN]
    return ", ".join(f"{each.name} (process {each.pid}, {each.kibibytes >> 10} MiB)" for each in largest)


def _read(folder: Path) -> _Process | None:
    """Return the process, or None if it belongs to a pod or to the kernel, or has ended."""
    try:
        groups = (folder / "cgroup").read_text(errors="replace")
        lines = (folder / "status").read_text(errors="replace").split("\n")
    except OSError:
        return None
    status = {}
    for line in lines:
        key, _, value = line.partition(":")
        status[key] = value.strip()
    if f"/{PODS}" in groups or not all(field in status for field in _FIELDS):
        return None
    kibibytes = sum(int(status[field].split()[0]) for field in _FIELDS)
    # A process chooses its own name, which must not steer the terminal.
    name = "".join(each if each.isprintable() else "?" for each in status["Name"])
    return _Process(kibibytes, int(folder.name), name)
