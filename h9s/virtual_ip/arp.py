"""ARP packets: asks whether an address is in use, and announces where it is (RFC 5227). IPv4 on Ethernet."""

from __future__ import annotations

import socket
import struct
from collections.abc import Collection, Iterable
from ipaddress import IPv4Address

from h9s.clock import Clock

_ETHERTYPE_ARP = 0x0806
_ETHERTYPE_IPV4 = 0x0800
_REQUEST = 1
_REPLY = 2
_ETHERNET = 1
_BROADCAST = b"\xff" * 6
_UNKNOWN = b"\0" * 6
_NOBODY = IPv4Address(0)
#: A frame has three parts: Ethernet's header (target, sender, type), ARP's header (types and lengths of
#: addresses, operation), and the hardware and IP addresses of the sender and the target.
_FRAME = struct.Struct("!6s6sH HHBBH 6s4s6s4s")
# An address is in use if a machine answers any of this many probes, each within this time.
_PROBES = 2
_PROBE_SECONDS = 0.15


def probe(own: bytes, address: IPv4Address) -> bytes:
    """Return the packet that asks who has the address, without claiming it.

    `own` is this machine's hardware address.
    """
    return _frame(own, _REQUEST, _NOBODY, address, _UNKNOWN)


def announcements(own: bytes, address: IPv4Address) -> list[bytes]:
    """Return the packets that tell everybody that `own` has the address. Some devices only learn from
    requests, others only from replies."""
    return [
        _frame(own, _REQUEST, address, address, _UNKNOWN),
        _frame(own, _REPLY, address, address, _BROADCAST),
    ]


def claim_in(frame: bytes) -> tuple[IPv4Address, str] | None:
    """Return the IP address and the hardware address of the sender of an ARP packet.

    Returns None for other packets, and for probes, whose sender claims no address.
    """
    if len(frame) < _FRAME.size:
        return None
    _, _, kind, hardware, protocol, *_, sender, address, _, _ = _FRAME.unpack_from(frame)
    if (kind, hardware, protocol) != (_ETHERTYPE_ARP, _ETHERNET, _ETHERTYPE_IPV4) or not any(address):
        return None
    return IPv4Address(address), sender.hex(":")


def announce(interface: str, addresses: Iterable[IPv4Address]) -> None:
    """Tell the network that this machine has the addresses. Raises OSError."""
    # Protocol 0: this socket receives nothing.
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0) as link:
        link.bind((interface, 0))
        # The fifth item of a packet socket's name is the interface's hardware address.
        own = link.getsockname()[4]
        for address in addresses:
            for frame in announcements(own, address):
                link.send(frame)


def find_users(interface: str, addresses: Collection[IPv4Address], *, clock: Clock) -> dict[IPv4Address, str]:
    """Return which of the addresses other machines use, with their hardware addresses. The call blocks for
    0.3 s. Raises OSError."""
    found: dict[IPv4Address, str] = {}
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(_ETHERTYPE_ARP)) as link:
        link.bind((interface, _ETHERTYPE_ARP))
        own = link.getsockname()[4]
        for _ in range(_PROBES):
            for address in addresses:
                link.send(probe(own, address))
            until = clock.monotonic() + _PROBE_SECONDS
            while (left := until - clock.monotonic()) > 0:
                link.settimeout(left)
                try:
                    claim = claim_in(link.recv(_FRAME.size))
                except TimeoutError:
                    break
                if claim is not None and claim[0] in addresses and claim[1] != own.hex(":"):
                    found[claim[0]] = claim[1]
            if len(found) == len(addresses):
                break
    return found


def _frame(own: bytes, operation: int, sender: IPv4Address, target: IPv4Address, target_hw: bytes) -> bytes:
    return _FRAME.pack(
        _BROADCAST,
        own,
        _ETHERTYPE_ARP,
        _ETHERNET,
        _ETHERTYPE_IPV4,
        len(own),
        4,
        operation,
        own,
        sender.packed,
        target_hw,
        target.packed,
    )
