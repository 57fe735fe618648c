"""Configures the pod's end of a veth pair in one exchange with the kernel, since every start of a pod waits
for it.

Numbers and layouts are those of rtnetlink(7).
"""

from __future__ import annotations

import socket
import struct
from ipaddress import IPv4Address, IPv4Interface

from h9s.network.netlink import (
    CREATE_OR_REPLACE,
    LINK,
    NEIGHBOUR,
    NEW_ADDRESS,
    NEW_LINK,
    NEW_NEIGHBOUR,
    NEW_ROUTE,
    UP,
    Request,
    attribute,
    exchange,
)

#: ifaddrmsg: family, length of the prefix, flags, scope, index.
_ADDRESS = struct.Struct("=BBBBI")
#: rtmsg: family, lengths of destination and source, type of service, table, protocol, scope, type, flags.
_ROUTE = struct.Struct("=BBBBBBBBI")

_MAIN_TABLE, _UNICAST, _ON_LINK = 254, 1, 0x4
_PERMANENT = 0x80


def configure(
    name: str, *, address: IPv4Interface, gateway: IPv4Address, gateway_hardware_address: str
) -> None:
    """Set the device's address, and the default route through the gateway with its neighbour entry, in
    this thread's network namespace. Replaces what exists. Raises OSError."""
    exchange(_requests(socket.if_nametoindex(name), address, gateway, gateway_hardware_address))


def _requests(
    index: int, address: IPv4Interface, gateway: IPv4Address, gateway_hardware_address: str
) -> list[Request]:
    """Return the requests that configure the device, in their order.

    Each type has its own attribute numbers.
    """
    family, own, there = socket.AF_INET, address.ip.packed, gateway.packed
    link = LINK.pack(socket.AF_UNSPEC, 0, index, UP, UP)
    given = (
        _ADDRESS.pack(family, address.network.prefixlen, 0, 0, index) + attribute(1, own) + attribute(2, own)
    )
    route = (
        _ROUTE.pack(family, 0, 0, 0, _MAIN_TABLE, 0, 0, _UNICAST, _ON_LINK)
        + attribute(4, struct.pack("=I", index))
        + attribute(5, there)
    )
    neighbour = (
        NEIGHBOUR.pack(family, index, _PERMANENT, 0, 0)
        + attribute(1, there)
        + attribute(2, bytes.fromhex(gateway_hardware_address.replace(":", "")))
    )
    return [
        Request(NEW_ADDRESS, CREATE_OR_REPLACE, given),
        Request(NEW_LINK, 0, link),
        Request(NEW_ROUTE, CREATE_OR_REPLACE, route),
        Request(NEW_NEIGHBOUR, CREATE_OR_REPLACE, neighbour),
    ]
