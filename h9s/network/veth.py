"""Creates veth pairs between a bridge of the host and another network namespace."""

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

#: Attributes of a link, its kind, a veth device, a bridge port and a neighbour.
_ADDRESS, _NAME, _MTU, _MASTER, _PORT, _OPERSTATE, _INFO, _NAMESPACE, _MASK = 1, 3, 4, 10, 12, 16, 18, 28, 29
_KIND, _DATA = 1, 2
_PEER = 1
_HAIRPIN = 4
_DESTINATION, _HARDWARE_ADDRESS = 1, 2

_IS_UP = 6
_WITHOUT_STATISTICS = 0x8
#: After a link's own header, of which netlink has taken the first four bytes.
_ATTRIBUTES_AT = LINK.size - 4


def add(name: str, *, bridge: int, mtu: int, namespace: int, inner_name: str, inner_address: str) -> None:
    """Create a veth pair from the bridge, an index, into the namespace, an open file. Raises OSError."""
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
