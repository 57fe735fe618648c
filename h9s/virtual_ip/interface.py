"""Puts virtual addresses on a network interface. The kernel removes them at the end of their lifetime, even
if this process is dead or frozen by then.
"""

from __future__ import annotations

import asyncio
import errno
import fcntl
import socket
import struct
from collections.abc import Collection, Iterable
from ipaddress import IPv4Address, IPv4Interface
from typing import Protocol

from h9s.clock import Clock
from h9s.network.netlink import CREATE_OR_REPLACE, NEW_ADDRESS, Request, attribute, exchange
from h9s.virtual_ip import arp

_DELETE_ADDRESS = 21
#: ifaddrmsg: family, length of the prefix, flags, scope, index.
_ADDRESS = struct.Struct("=BBBBI")
#: ifa_cacheinfo: preferred and valid lifetime in seconds, and two times that the kernel sets.
_LIFETIME = struct.Struct("=IIII")
# The numbers of an address's attributes.
_IFA_ADDRESS = 1
_IFA_LOCAL = 2
_LIFETIME_ATTRIBUTE = 6
# The layouts of ifreq: the interface's name, and then its flags or an address.
_FLAGS = struct.Struct("16sH22x")
_SOCKET_ADDRESS = struct.Struct("16s4x4s16x")
# The requests of ioctl(2).
_GET_FLAGS = 0x8913
_GET_ADDRESS = 0x8915
_GET_MASK = 0x891B
#: The flag IFF_RUNNING of an interface.
_RUNNING = 0x40


class AddressInterface(Protocol):
    """A network interface that takes virtual addresses. All methods raise OSError."""

    def is_connected(self) -> bool:
        """Return whether the interface is up and has a carrier."""
        ...

    def own_address(self) -> IPv4Interface | None:
        """Return the first address of the interface, with its subnet."""
        ...

    def hold(self, addresses: Collection[IPv4Address], *, seconds: int) -> None:
        """Add the addresses for `seconds`, or extend their lifetimes."""
        ...

    def drop(self, addresses: Iterable[IPv4Address]) -> None:
        """Remove the addresses."""
        ...

    def announce(self, addresses: Iterable[IPv4Address]) -> None:
        """Tell the network that this machine has the addresses."""
        ...

    async def find_users(self, addresses: Collection[IPv4Address]) -> dict[IPv4Address, str]:
        """Return which of the addresses other machines use, with their hardware addresses. This takes 0.3
        s."""
        ...


class KernelInterface:
    """An interface in the network namespace of this process."""

    def __init__(self, name: str, *, clock: Clock) -> None:
        self._name = name
        self._clock = clock

    def is_connected(self) -> bool:
        return bool(_FLAGS.unpack(self._ask(_GET_FLAGS))[1] & _RUNNING)

    def own_address(self) -> IPv4Interface | None:
        try:
            address, mask = (
                _SOCKET_ADDRESS.unpack(self._ask(request))[1] for request in (_GET_ADDRESS, _GET_MASK)
            )
        except OSError as error:
            if error.errno == errno.EADDRNOTAVAIL:
                return None
            raise
        return IPv4Interface((address, int.from_bytes(mask).bit_count()))

    def hold(self, addresses: Collection[IPv4Address], *, seconds: int) -> None:
        lifetime = attribute(_LIFETIME_ATTRIBUTE, _LIFETIME.pack(seconds, seconds, 0, 0))
        if addresses:
            exchange(
                [Request(NEW_ADDRESS, CREATE_OR_REPLACE, self._body(each) + lifetime) for each in addresses]
            )

    def drop(self, addresses: Iterable[IPv4Address]) -> None:
        for address in addresses:
            try:
                exchange([Request(_DELETE_ADDRESS, 0, self._body(address))])
            except OSError as error:
                if error.errno != errno.EADDRNOTAVAIL:
                    raise

    def announce(self, addresses: Iterable[IPv4Address]) -> None:
        arp.announce(self._name, addresses)

    async def find_users(self, addresses: Collection[IPv4Address]) -> dict[IPv4Address, str]:
        return await asyncio.to_thread(arp.find_users, self._name, addresses, clock=self._clock)

    def _ask(self, request: int) -> bytes:
        """Make an ioctl request about this interface, and return the ifreq that the kernel has filled in."""
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
            try:
                return fcntl.ioctl(any_socket, request, _FLAGS.pack(self._name.encode(), 0))
            except OSError as error:
                # This makes the message name the interface.
                error.filename = self._name
                raise

    def _body(self, address: IPv4Address) -> bytes:
        # As a /32, the address adds no route, and the kernel does not choose it as a source towards the
        # subnet.
        header = _ADDRESS.pack(socket.AF_INET, 32, 0, 0, socket.if_nametoindex(self._name))
        return header + attribute(_IFA_ADDRESS, address.packed) + attribute(_IFA_LOCAL, address.packed)
