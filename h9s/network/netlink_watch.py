"""Reports that another program has changed the network: devices, addresses, routes or nftables.

It only says that something relevant may have changed; the caller has to read the new state. It reads only
as much of a message as needed, since a busy host sends many.
"""

from __future__ import annotations

import asyncio
import socket
import struct
from collections.abc import Callable
from dataclasses import dataclass, field

#: The header of a netlink message: length, type, flags, sequence number and sender.
_HEADER = struct.Struct("=LHHLL")
_NETFILTER_FAMILY = 12
#: The multicast groups of rtnetlink for devices, neighbours, IPv4 addresses, routes and routing rules.
_ROUTE_GROUPS = 0x1 | 0x4 | 0x10 | 0x40 | 0x80
#: The multicast group of nfnetlink for nftables. It has the number 7, and group N is bit N - 1 of the mask.
_NFTABLES_GROUP = 1 << (7 - 1)
_NEW_LINK = 16
_DELETE_LINK = 17
_NEW_ADDRESS = 20
_DELETE_ADDRESS = 21
_NEW_ROUTE = 24
_DELETE_ROUTE = 25
_MAIN_TABLE = 254
#: The protocol number of the routes that the kernel adds itself, such as that to a device's subnet.
_BY_KERNEL = 2
_DELETE_NEIGHBOUR = 29
_DELETE_RULE = 33
_IFF_UP = 0x1
#: The prefix length of a single address.
_WHOLE_ADDRESS = 32
_PERMANENT = 0x80
#: The number of the subsystem nftables, which is the high byte of a message's type.
_NFTABLES = 10
#: The low bytes of the messages about a deleted table, chain or rule.
_DELETIONS = (2, 5, 8)
_BUFFER_BYTES = 1 << 20


@dataclass
class WatchFilter:
    """The things whose changes are relevant.

    These are devices by index, devices with static neighbour entries, routes by protocol number, and nftables
    tables by name. The caller may change the two sets of devices while the watch runs.
    """

    route_protocol: int = 0
    links: set[int] = field(default_factory=set)
    static_neighbours: set[int] = field(default_factory=set)
    tables: set[str] = field(default_factory=set)


def matters(message_type: int, payload: bytes, watch_filter: WatchFilter) -> bool:
    """Return whether a message reports a relevant change."""
    if message_type == _NEW_ADDRESS:
        # Virtual addresses, which are /32 and not permanent, are ignored: they are renewed every second.
        _, prefix_length, flags = struct.unpack_from("=BBB", payload)
        return prefix_length < _WHOLE_ADDRESS or bool(flags & _PERMANENT)
    if message_type in (_NEW_LINK, _DELETE_LINK):
        index, flags = struct.unpack_from("=iI", payload, 4)
        is_down = message_type == _DELETE_LINK or not flags & _IFF_UP
        return is_down and index in watch_filter.links
    if message_type == _NEW_ROUTE:
        # A device that goes down loses its routes without a message. They can be added again as soon as the
        # route to its subnet is back.
        table = payload[4]
        protocol = payload[5]
        return table == _MAIN_TABLE and protocol == _BY_KERNEL
    if message_type == _DELETE_ROUTE:
        # The sixth byte is the route's protocol number.
        return payload[5] == watch_filter.route_protocol
    if message_type == _DELETE_NEIGHBOUR:
        # The index of the entry's device is at offset 4.
        return struct.unpack_from("=i", payload, 4)[0] in watch_filter.static_neighbours
    if message_type >> 8 == _NFTABLES and message_type & 0xFF in _DELETIONS:
        # After 4 bytes of header comes the first attribute: 2 bytes for its whole length, 2 for its type, and
        # the table's name, which ends with a zero byte.
        (length,) = struct.unpack_from("=H", payload, 4)
        return payload[8 : 4 + length - 1].decode(errors="replace") in watch_filter.tables
    return message_type in (_DELETE_ADDRESS, _DELETE_RULE)


class NetlinkWatch:
    """A watch that calls `on_change` on the event loop.

    It works in the network namespace of the thread that creates it.
    """

    def __init__(self, watch_filter: WatchFilter) -> None:
        self._filter = watch_filter
        self._sockets = [_subscribed(socket.NETLINK_ROUTE, _ROUTE_GROUPS)]
        if watch_filter.tables:
            self._sockets.append(_subscribed(_NETFILTER_FAMILY, _NFTABLES_GROUP))
        self._loop: asyncio.AbstractEventLoop | None = None

    def start(self, on_change: Callable[[], None], on_link_up: Callable[[], None] = lambda: None) -> None:
        """Start reporting changes. `on_link_up` is called too if a device has got its subnet back."""
        self._loop = asyncio.get_running_loop()
        for sock in self._sockets:
            self._loop.add_reader(sock, self._read, sock, on_change, on_link_up)

    def close(self) -> None:
        """Stop reporting changes."""
        for sock in self._sockets:
            if self._loop is not None:
                self._loop.remove_reader(sock)
            sock.close()

    def _read(
        self, sock: socket.socket, on_change: Callable[[], None], on_link_up: Callable[[], None]
    ) -> None:
        try:
            data = sock.recv(_BUFFER_BYTES)
        except BlockingIOError:
            return
        except OSError:
            # The buffer has overflowed, and any of the lost messages may have been relevant.
            on_change()
            return
        message_types = {
            message_type
            for message_type, payload in _messages(data)
            if matters(message_type, payload, self._filter)
        }
        if _NEW_ROUTE in message_types:
            on_link_up()
        if message_types:
            on_change()


def _subscribed(family: int, groups: int) -> socket.socket:
    sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, family)
    sock.setblocking(False)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _BUFFER_BYTES)
    sock.bind((0, groups))
    return sock


def _messages(data: bytes) -> list[tuple[int, bytes]]:
    found, at = [], 0
    while at + _HEADER.size <= len(data):
        length, message_type, _, _, _ = _HEADER.unpack_from(data, at)
        if length < _HEADER.size:
            break
        found.append((message_type, data[at + _HEADER.size : at + length]))
        # Each message is padded to a multiple of 4 bytes.
        at += (length + 3) & ~3
    return found
