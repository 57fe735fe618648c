"""Creates veth pairs between a bridge of the host and another network namespace.

Requests go to the kernel over netlink. One about a device (a "link") begins with the header
`LINK.pack(family, type, index, flags, mask)`, where `mask` says which flags are meant. Attributes follow it.
"""

from __future__ import annotations

import socket
import struct
from ipaddress import IPv4Address

from h9s.network.netlink import (
    CREATE,
    CREATE_OR_REPLACE,
    GET_LINK,
    LINK,
    NEIGHBOUR,
    NESTED,
    NEW_LINK,
    NEW_NEIGHBOUR,
    SET_LINK,
    UP,
    Request,
    attribute,
    attributes,
    exchange,
)

# The attributes of a link.
_ADDRESS = 1
_NAME = 3
_MTU = 4
_MASTER = 10
_PORT = 12
_OPERSTATE = 16
_INFO = 18
_NAMESPACE = 28
_MASK = 29
# The attributes inside `_INFO`.
_KIND = 1
_DATA = 2
#: The attribute of a veth device that describes its other end.
_PEER = 1
#: The attribute of a bridge port for hairpin mode.
_HAIRPIN = 4
# The attributes of a neighbour entry.
_DESTINATION = 1
_HARDWARE_ADDRESS = 2

#: The value of `_OPERSTATE` when both ends are up.
_IS_UP = 6
#: The value of `_MASK` that leaves the statistics out of an answer.
_WITHOUT_STATISTICS = 0x8
#: Where the attributes begin in a message's payload, which lacks the first four bytes of the link's
#: header.
_ATTRIBUTES_AT = LINK.size - 4


def add(name: str, *, bridge: int, mtu: int, namespace: int, inner_name: str, inner_address: str) -> None:
    """Create a veth pair from a bridge into a network namespace. Raises OSError.

    `bridge` is the bridge's index, and `namespace` a file descriptor of the namespace.
    """
    inner = (
        LINK.pack(socket.AF_UNSPEC, 0, 0, 0, 0)
        + attribute(_NAME, _text(inner_name))
        + attribute(_MTU, _number(mtu))
        + attribute(_ADDRESS, _hardware(inner_address))
        + attribute(_NAMESPACE, _number(namespace))
    )
    kind = attribute(_KIND, _text("veth")) + attribute(_DATA | NESTED, attribute(_PEER | NESTED, inner))
    outer = (
        LINK.pack(socket.AF_UNSPEC, 0, 0, UP, UP)
        + attribute(_NAME, _text(name))
        + attribute(_MTU, _number(mtu))
        + attribute(_MASTER, _number(bridge))
        + attribute(_INFO | NESTED, kind)
    )
    exchange([Request(NEW_LINK, CREATE, outer)])


def set_hairpin(index: int) -> None:
    """Let the bridge send packets back to the device that they came from (hairpin mode). Raises OSError.

    A pod needs this to reach itself through a Service if `br_netfilter` is loaded, which Docker does: then
    the rules for Services apply to packets in the bridge, and it sends them directly to the endpoint. For the
    same reason, the bridge's ports must not be isolated from each other.
    """
    port = attribute(_PORT | NESTED, attribute(_HAIRPIN, b"\x01"))
    exchange([Request(SET_LINK, 0, LINK.pack(socket.AF_BRIDGE, 0, index, 0, 0) + port)])


def set_mtu(name: str, mtu: int) -> None:
    """Change the MTU of a device in this thread's network namespace. Raises OSError."""
    link = LINK.pack(socket.AF_UNSPEC, 0, 0, 0, 0) + attribute(_NAME, _text(name))
    exchange([Request(SET_LINK, 0, link + attribute(_MTU, _number(mtu)))])


def running_index(name: str) -> int | None:
    """Return the index of a device whose two ends are up; None until then.

    Raises OSError, with ENODEV if there is no such device.
    """
    named = attribute(_NAME, _text(name)) + attribute(_MASK, _number(_WITHOUT_STATISTICS))
    (link, *_) = exchange([Request(GET_LINK, 0, LINK.pack(socket.AF_UNSPEC, 0, 0, 0, 0) + named)])
    if attributes(link.payload[_ATTRIBUTES_AT:]).get(_OPERSTATE) != bytes([_IS_UP]):
        return None
    (index,) = struct.unpack_from("=i", link.payload)
    return int(index)


def set_neighbour(index: int, address: IPv4Address, hardware_address: str, *, state: int) -> None:
    """Add a neighbour entry to the device of this index. Raises OSError."""
    entry = (
        NEIGHBOUR.pack(socket.AF_INET, index, state, 0, 0)
        + attribute(_DESTINATION, address.packed)
        + attribute(_HARDWARE_ADDRESS, _hardware(hardware_address))
    )
    exchange([Request(NEW_NEIGHBOUR, CREATE_OR_REPLACE, entry)])


def _text(text: str) -> bytes:
    return text.encode("ascii") + b"\0"


def _number(number: int) -> bytes:
    return struct.pack("=I", number)


def _hardware(address: str) -> bytes:
    return bytes.fromhex(address.replace(":", ""))
