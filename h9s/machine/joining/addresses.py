"""Finds the IP address at which other machines reach this one."""

from __future__ import annotations

import socket
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from ipaddress import ip_address

from pyroute2 import IPRoute

from h9s.errors import UsageError
from h9s.machine_parts.settings import MachineSettings
from h9s.network.links import Links
from h9s.network.source_address import source_towards


@dataclass(frozen=True)
class HostAddress:
    """An IPv4 address of this machine. `is_default` says that its device has the default route, and
    `is_bridge` that its device connects containers or virtual machines."""

    ip: str
    device: str
    is_default: bool = False
    is_bridge: bool = False
    #: False for a /32 address, such as that of a LoadBalancer Service.
    has_subnet: bool = True


def find_address(settings: MachineSettings) -> str:
    """Return this machine's address: the configured one, else the one on the way to a server that it joins,
    else one that `choose_address` finds. Raises UsageError."""
    if settings.address:
        return settings.address
    for server in settings.join:
        address = source_address(server)
        if address and is_usable(address, settings.vip):
            return address
    return choose_address(host_addresses(), vip=settings.vip)


def choose_address(addresses: Sequence[HostAddress], *, vip: str) -> str:
    """Return the address on the device with the default route, else the only one. Raises UsageError if there
    is none, or if there are several."""
    usable = [address for address in addresses if is_usable(address.ip, vip)]
    # The address of a LoadBalancer Service has no subnet, and may be the first of its device.
    usable.sort(key=lambda address: not address.has_subnet)
    if default := next((address for address in usable if address.is_default), None):
        return default.ip
    candidates = [address for address in usable if not address.is_bridge]
    if len(candidates) == 1:
        return candidates[0].ip
    if not candidates and any(address.ip == vip for address in addresses):
        raise UsageError(f"{vip} is this machine's own address: choose one for --vip that no machine has")
    if not candidates:
        raise UsageError("this machine has no address that others could reach: connect it, or use --address")
    names = ", ".join(f"{address.ip} ({address.device})" for address in candidates)
    raise UsageError(f"this machine has several addresses: choose one of {names} with --address")


def source_address(server: str) -> str:
    """Return this machine's address on the way to a server ("host:port"), or "" if there is no way. Nothing
    is sent."""
    host, _, port = server.rpartition(":")
    try:
        return source_towards(host.strip("[]"), int(port))
    except OSError:
        return ""


def is_usable(address: str, vip: str) -> bool:
    """Return whether this could be a machine's own address in a cluster."""
    parsed = ip_address(address)
    return not (parsed.is_loopback or parsed.is_link_local or address == vip)


def host_addresses() -> list[HostAddress]:
    """Return all IPv4 addresses of this machine. The call must not run in an event loop's thread."""
    with IPRoute() as route:
        defaults = {message.get("RTA_OIF") for message in route.get_default_routes(family=socket.AF_INET)}
    with Links() as links:
        devices = {link.index: link for link in links.links()}
        return [
            HostAddress(
                str(address.ip),
                devices[index].name,
                is_default=index in defaults,
                is_bridge=devices[index].kind == "bridge",
                has_subnet=address.network.num_addresses > 1,
            )
            for index, address in links.addresses()
            if index in devices
        ]


def joined_apis(settings: MachineSettings) -> list[str]:
    """Return the API addresses of the servers that `--join` names."""
    # `--join` has the servers' join ports. The API port is a fixed distance below that on every machine.
    distance = settings.ports.join - settings.ports.api
    parts = (server.rpartition(":") for server in settings.join)
    return [f"{host}:{int(port) - distance}" for host, _, port in parts]


def gateways_from_here(
    listed: Collection[tuple[str, int]], *, servers: Collection[str], join: Collection[str]
) -> set[tuple[str, int]]:
    """Return the addresses at which this machine can try to reach the gateways.

    `listed` are the gateways' own addresses. `servers` are the apiservers' addresses in this machine's client
    configuration, and `join` those of `--join`. A machine outside the servers' NAT knows the servers only by
    the external hosts at which it has joined. It therefore also tries the gateways' ports on those hosts.
    """
    hosts = {server.rpartition(":")[0] for server in servers}
    join_hosts = {one.rpartition(":")[0] for one in join}
    is_outside_nat = hosts <= join_hosts and hosts.isdisjoint(host for host, _ in listed)
    if not is_outside_nat:
        return set(listed)
    return {*listed, *((host, port) for host in hosts for _, port in listed)}
