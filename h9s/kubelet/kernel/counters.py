"""Reads the kernel's counters of network interfaces and file systems. The functions block."""

from __future__ import annotations

import os
from pathlib import Path
from typing import NamedTuple


class Traffic(NamedTuple):
    """One direction of a network interface."""

    bytes: int
    packets: int
    errors: int
    dropped: int


class Interface(NamedTuple):
    """The counters of a network interface."""

    name: str
    received: Traffic
    transmitted: Traffic


class FileSystem(NamedTuple):
    """The size and use of a file system. `available_bytes` is what users other than root can still take."""

    capacity_bytes: int
    available_bytes: int
    used_bytes: int
    #: Some file systems have no fixed number of inodes.
    inodes: int | None = None
    inodes_free: int | None = None
    inodes_used: int | None = None


def interfaces(process: Path) -> tuple[Interface, ...]:
    """Return the interfaces in a process's network namespace, except loopback. `process` is its folder
    /proc/PID. Raises OSError."""
    found = []
    # The first two lines are headings.
    for line in _lines(process / "net/dev")[2:]:
        name, _, rest = line.rpartition(":")
        numbers = [int(word) for word in rest.split()]
        # Eight columns count what was received, and the next eight what was transmitted.
        found.append(Interface(name.strip(), Traffic(*numbers[:4]), Traffic(*numbers[8:12])))
    return tuple(interface for interface in found if interface.name != "lo")


def default_interface(process: Path) -> Interface | None:
    """Return the one of `interfaces` that has the IPv4 default route. Raises OSError."""
    routes = [line.split() for line in _lines(process / "net/route")[1:]]
    # The columns are name, destination, gateway, flags, references, use, metric and mask.
    name = next((route[0] for route in routes if route[1] == route[7] == "00000000"), "")
    return next((interface for interface in interfaces(process) if interface.name == name), None)


def booted_at(proc: Path) -> int:
    """Return when the machine started, in seconds since 1970."""
    return next(int(line.split()[1]) for line in _lines(proc / "stat") if line.startswith("btime "))


def file_system(path: str | Path) -> FileSystem | None:
    """Return the file system that has this path, or None if the path cannot be reached."""
    try:
        found = os.statvfs(path)
    except OSError:
        return None
    blocks = (found.f_blocks, found.f_bavail, found.f_blocks - found.f_bfree)
    inodes = (found.f_files, found.f_ffree, found.f_files - found.f_ffree) if found.f_files else ()
    return FileSystem(*(count * found.f_frsize for count in blocks), *inodes)


def _lines(file: Path) -> list[str]:
    # A privileged pod can give an interface any name, so the text need not be valid UTF-8, and only "\n" ends
    # a line.
    return file.read_text(encoding="utf-8", errors="replace").rstrip("\n").split("\n")
