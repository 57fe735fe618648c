"""Adds and removes addresses on the host's loopback device.

The addresses stay when the process ends. Packets to them are then refused at once, instead of being sent
to the host's gateway.
"""

from __future__ import annotations

import errno
import ipaddress
import socket
from pathlib import Path

from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

_DEVICE = "lo"
_RTN_LOCAL = 2


def is_local(address: str) -> bool:
    """Return whether the host has the address."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with socket.socket(family, socket.SOCK_DGRAM) as probe:
        try:
            probe.bind((address, 0))
        except OSError as error:
            if error.errno == errno.EADDRNOTAVAIL:
                return False
            raise
    # The bind has worked. That proves nothing if sockets may bind to any address.
    return not _may_bind_anywhere(family) or _is_routed_here(address)


def ensure_local(address: str) -> None:
    """Add the address, unless the host has it. The call blocks shortly.

    Raises OSError, which is a PermissionError without root.
    """
    if not is_local(address):
        _change("add", address, harmless=(errno.EEXIST,))


def remove_local(address: str) -> None:
    """Remove an address that `ensure_local` has added, if it is there.

    The call blocks shortly. Raises OSError.
    """
    if address and not ipaddress.ip_address(address).is_loopback:
        _change("del", address, harmless=(errno.EADDRNOTAVAIL, errno.ENODEV))


def _change(command: str, address: str, *, harmless: tuple[int, ...]) -> None:
    try:
        with IPRoute() as route:
            (index,) = route.link_lookup(ifname=_DEVICE)
            route.addr(command, index=index, address=address, prefixlen=_prefix_length(address))
    except NetlinkError as error:
        if error.code not in harmless:
            raise OSError(error.code, f"address {address} on {_DEVICE}: {error}") from error


def _may_bind_anywhere(family: socket.AddressFamily) -> bool:
    """Return whether sockets may bind to addresses that the host lacks.

    Hosts that take over addresses from others are often configured like this.
    """
    name = "ipv6" if family == socket.AF_INET6 else "ipv4"
    try:
        return Path(f"/proc/sys/net/{name}/ip_nonlocal_bind").read_text(encoding="ascii").strip() != "0"
    except OSError:
        return False


def _is_routed_here(address: str) -> bool:
    try:
        with IPRoute() as route:
            return any(found["type"] == _RTN_LOCAL for found in route.route("get", dst=address))
    except NetlinkError:
        # There is no route to it.
        return False


def _prefix_length(address: str) -> int:
    return ipaddress.ip_address(address).max_prefixlen
