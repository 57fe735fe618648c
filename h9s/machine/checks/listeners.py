"""Finds the programs of this machine that listen at ports, in the kernel's lists. Connects to nothing."""

from __future__ import annotations

import ipaddress
import sys
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from itertools import islice
from pathlib import Path

TCP, UDP = "TCP", "UDP"
#: The states in the kernel's lists: for TCP "listening", for UDP "not connected".
_LISTENING = {TCP: "0A", UDP: "07"}


@dataclass(frozen=True)
class Listener:
    """A program that listens at a port. `process` and `pid` are empty if this user may not see them."""

    protocol: str
    address: str
    port: int
    process: str = ""
    pid: int = 0

    @property
    def is_everywhere(self) -> bool:
        """Whether the program takes the port on all addresses of the machine."""
        return self.address in ("0.0.0.0", "::")

    def __str__(self) -> str:
        return f"{self.process} (process {self.pid})" if self.pid else "another program"


def find_listeners(ports: Collection[int], *, proc: Path = Path("/proc")) -> list[Listener]:
    """Return the listeners at these ports, in this process's network namespace. Raises OSError."""
    by_inode: dict[str, Listener] = {}
    for protocol in (TCP, UDP):
        for version in ("", "6"):
            path = proc / "self" / "net" / f"{protocol.lower()}{version}"
            if not path.exists():
                # This machine has no IPv6.
                continue
            with path.open(encoding="ascii") as lines:
                by_inode |= {inode: one for inode, one in _parse(lines, protocol) if one.port in ports}
    owners = _owners(by_inode.keys(), proc) if by_inode else {}
    return [
        Listener(one.protocol, one.address, one.port, *owners.get(inode, ("", 0)))
        for inode, one in by_inode.items()
    ]


def _parse(lines: Iterable[str], protocol: str) -> Iterator[tuple[str, Listener]]:
    """Yield each listener with the inode of its socket."""
    # The first line is the heading.
    for line in islice(lines, 1, None):
        _, own, _, state, _, _, _, _, _, inode, *_ = line.split()
        if state == _LISTENING[protocol]:
            address, _, port = own.partition(":")
            yield inode, Listener(protocol, _address(address), int(port, 16))
        elif protocol == TCP:
            # Listeners come first; with many connections the kernel takes long to produce the rest.
            return


def _address(text: str) -> str:
    """Decode an IP address of the kernel's lists, which have words of four bytes in the machine's byte
    order."""
    words = (int(text[index : index + 8], 16) for index in range(0, len(text), 8))
    packed = b"".join(word.to_bytes(4, sys.byteorder) for word in words)
    return str(ipaddress.ip_address(packed))


def _owners(inodes: Collection[str], proc: Path) -> dict[str, tuple[str, int]]:
    """Return the name and the id of the first process that has each socket open, as far as this user may
    see."""
    wanted = {f"socket:[{inode}]": inode for inode in inodes}
    owners: dict[str, tuple[str, int]] = {}
    for process in sorted((one for one in proc.iterdir() if one.name.isdecimal()), key=_pid):
        try:
            for descriptor in (process / "fd").iterdir():
                inode = wanted.get(str(descriptor.readlink()))
                if inode is not None and inode not in owners:
                    owners[inode] = ((process / "comm").read_text(encoding="utf-8").strip(), _pid(process))
        except OSError:
            # The process has ended, or belongs to another user.
            continue
    return owners


def _pid(process: Path) -> int:
    return int(process.name)
