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
    #: The router that gets the packets, or None if they go directly to their destination.
    gateway: IPv4Address | None = None


def main_routes() -> list[MainRoute]:
    """Return all routes, the most specific ones first. Raises OSError."""
    lines = Path("/proc/thread-self/net/route").read_text(encoding="utf-8", errors="replace").splitlines()
    routes = []
    for line in lines[1:]:
        device, destination, gateway, _, _, _, _, mask, *_ = line.split()
        network = IPv4Network((_address(destination), int(mask, 16).bit_count()))
        routes.append(MainRoute(network, device, _address(gateway) if int(gateway, 16) else None))
    return sorted(routes, key=lambda route: -route.destination.prefixlen)


def _address(digits: str) -> IPv4Address:
    return IPv4Address(int(digits, 16).to_bytes(4, sys.byteorder))
