"""Checks whether an address can become a virtual one here, before a machine is set up."""

from __future__ import annotations

from collections.abc import Collection
from ipaddress import IPv4Address, IPv4Interface

from h9s.clock import Clock, SystemClock
from h9s.errors import UsageError
from h9s.network.links import Links
from h9s.virtual_ip.arp import find_users

#: The prefix length of a single address.
_WHOLE_ADDRESS = 32


def interface_of(address: str) -> str:
    """Return the name of the network interface with this address of the machine. Raises UsageError if none
    has it."""
    with Links() as links:
        names = {link.index: link.name for link in links.links()}
        for index, found in links.addresses():
            if str(found.ip) == address and index in names:
                return names[index]
    raise UsageError(f"no network interface of this machine has the address {address}")


def virtual_ip_error(
    address: str, *, interface: str, is_new: bool, is_routed: bool = False, clock: Clock | None = None
) -> str:
    """Return why the machine cannot hold the virtual address on this interface, or "" if it can. Raises
    OSError.

    `is_new` says that the machine founds a cluster, so that no other machine may use the address yet. That
    check needs root, and blocks for 0.3 s. In an existing cluster, another server may hold the address.

    `is_routed` says that a provider routes the address to the machine. Subnets and ARP then do not matter.
    """
    with Links() as links:
        link = links.link(interface)
        if link is None:
            return f"there is no network interface {interface}"
        own = [found for index, found in links.addresses() if index == link.index]
    if error := subnet_error(address, own, interface=interface, is_routed=is_routed):
        return error
    if is_new and not is_routed:
        users = find_users(interface, {IPv4Address(address)}, clock=clock or SystemClock())
        for hardware_address in users.values():
            return f"{address} is already in use by a machine with the MAC address {hardware_address}"
    return ""


def subnet_error(
    address: str, own: Collection[IPv4Interface], *, interface: str, is_routed: bool = False
) -> str:
    """Return why the address does not fit an interface with these addresses; "" if it does. It does no
    I/O."""
    try:
        wanted = IPv4Address(address)
    except ValueError:
        return f"{address} is not an IPv4 address"
    # A /32 is a virtual address that the machine already holds, and says nothing about the subnet.
    subnets = [subnet for subnet in own if subnet.network.prefixlen < _WHOLE_ADDRESS]
    if any(subnet.ip == wanted for subnet in subnets):
        return f"{address} is this machine's own address: choose one that no machine has"
    if is_routed:
        return ""
    for subnet in subnets:
        network = subnet.network
        if wanted in network and wanted not in (network.network_address, network.broadcast_address):
            return ""
    known = ", ".join(str(subnet.network) for subnet in subnets) or "none"
    return f"{address} is not an address for machines in the subnet of {interface} ({known})"
