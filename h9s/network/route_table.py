"""Reads the main IPv4 routing table of this thread's network namespace."""

from __future__ import annotations

import sys
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path


@dataclass(frozen=True)
class MainRoute:
    """A route of the main table, which says where packets for a range leave."""

    destination: IPv4Network
    device: str


def main_routes() -> list[MainRoute]:
    """Return all routes, the most specific ones first. Raises OSError."""
    lines = Path("/proc/thread-self/net/route").read_text(encoding="utf-8", errors="replace").splitlines()
    # After the heading, the columns 0, 1 and 7 are the device, the destination and the mask.
    routes = [
        MainRoute(IPv4Network((_address(words[1]), int(words[7], 16).bit_count())), words[0])
        for words in map(str.split, lines[1:])
    ]
    return sorted(routes, key=lambda route: -route.destination.prefixlen)


def _address(digits: str) -> IPv4Address:
    return IPv4Address(int(digits, 16).to_bytes(4, sys.byteorder))
