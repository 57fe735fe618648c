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

_MAIN_TABLE = 254
_UNICAST = 1
_ON_LINK = 0x4
_PERMANENT = 0x80
# The numbers of the attributes of an address, a route and a neighbour entry.
_IFA_ADDRESS = 1
_IFA_LOCAL = 2
_RTA_OIF = 4
_RTA_GATEWAY = 5
_NDA_DST = 1
_NDA_LLADDR = 2


def configure(
    name: str, *, address: IPv4Interface, gateway: IPv4Address, gateway_hardware_address: str
) -> None:
    """Set the device's address, and the default route through the gateway with its neighbour entry, in
    this thread's network namespace. Replaces what exists. Raises OSError."""
    exchange(_requests(socket.if_nametoindex(name), address, gateway, gateway_hardware_address))


def _requests(
    index: int, address: IPv4Interface, gateway: IPv4Address, gateway_hardware_address: str
) -> list[Request]:
    """Return the requests that configure the device, in their order."""
    family, own, via = socket.AF_INET, address.ip.packed, gateway.packed
    # The first `UP` is the new value of the flags, and the second says which flags to change.
    link = LINK.pack(socket.AF_UNSPEC, 0, index, UP, UP)
    own_address = (
        _ADDRESS.pack(family, address.network.prefixlen, 0, 0, index)
        + attribute(_IFA_ADDRESS, own)
        + attribute(_IFA_LOCAL, own)
    )
    # A destination of length 0 makes this the default route.
    route = (
        _ROUTE.pack(family, 0, 0, 0, _MAIN_TABLE, 0, 0, _UNICAST, _ON_LINK)
        + attribute(_RTA_OIF, struct.pack("=I", index))
        + attribute(_RTA_GATEWAY, via)
    )
    neighbour = (
        NEIGHBOUR.pack(family, index, _PERMANENT, 0, 0)
        + attribute(_NDA_DST, via)
        + attribute(_NDA_LLADDR, bytes.fromhex(gateway_hardware_address.replace(":", "")))
    )
    return [
        Request(NEW_ADDRESS, CREATE_OR_REPLACE, own_address),
        Request(NEW_LINK, 0, link),
        Request(NEW_ROUTE, CREATE_OR_REPLACE, route),
        Request(NEW_NEIGHBOUR, CREATE_OR_REPLACE, neighbour),
    ]
