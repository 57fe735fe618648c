"""Reads and changes the kernel's network devices, addresses, routes and neighbour entries, through
netlink.

A `Links` works in the network namespace of the thread that creates it, and only that thread may use it. A
call takes some tenths of a millisecond. It is no error to add something that exists, or to remove
something that does not.

An *overlay* is a VXLAN device. Its forwarding entries say which machine has which hardware address.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Callable, Iterable, Iterator, Set
from contextlib import contextmanager
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Interface, IPv4Network
from types import TracebackType
from typing import Any, Literal

from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkDumpInterrupted, NetlinkError

from h9s.errors import H9sError
from h9s.network import veth

_MAIN_TABLE = 254
# The states of a neighbour entry.
_PERMANENT = 0x80
_REACHABLE = 0x02
#: The flag of an entry in a device's own table of hardware addresses.
_ITSELF = 0x02
_IFF_UP = 0x1
_RTN_UNICAST = 1
_RTNH_F_ONLINK = 0x4
#: How many times to read a list that keeps changing before giving up.
_LIST_ATTEMPTS = 20


class LinkError(H9sError):
    """The kernel refuses an operation. `number` is its errno."""

    def __init__(self, message: str, number: int) -> None:
        super().__init__(message)
        self.number = number


@dataclass(frozen=True)
class Link:
    """A network device.

    `kind` is bridge, veth, vxlan, or "" for hardware. `master` is the index of its bridge, or 0. For a
    VXLAN device, `number` is its VXLAN id, `local` its source address, and `port` its UDP port.
    """

    index: int
    name: str
    kind: str
    is_up: bool
    hardware_address: str
    mtu: int
    master: int = 0
    number: int = 0
    local: str = ""
    port: int = 0


@dataclass(frozen=True)
class KernelRoute:
    """A route. If `gateway` is None, the destination is on the link.

    `index` is that of the device. `on_link` makes the kernel accept a gateway that is in none of the device's
    subnets.
    """

    destination: IPv4Network
    gateway: IPv4Address | None
    index: int
    on_link: bool = False
    table: int = _MAIN_TABLE


@dataclass(frozen=True)
class MarkRule:
    """A routing rule: packets from `source` with exactly this mark try that table first."""

    mark: int
    source: IPv4Network
    table: int


class Links:
    """A connection to the kernel's rtnetlink."""

    def __init__(self) -> None:
        self._route = IPRoute()

    def close(self) -> None:
        """Close the connection."""
        self._route.close()

    def __enter__(self) -> Links:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def _whole_list(self, what: str, read: Callable[[IPRoute], Iterable[Any]]) -> list[Any]:
        """Return the messages of a list of devices or addresses.

        The kernel sends a long list in parts. If the list changes in between, as when a container starts,
        entries may be missing. The kernel then says so, and the list is read again.
        """
        with _step(f"list {what}"):
            for _ in range(_LIST_ATTEMPTS):
                try:
                    return list(read(self._route))
                except NetlinkDumpInterrupted:
                    # The old connection still has the rest of the list, and takes no request for another.
                    self._route.close()
                    self._route = IPRoute()
        raise LinkError(f"cannot list {what}: they keep changing", errno.EAGAIN)

    # -- links

    def links(self, *, master: int = 0) -> list[Link]:
        """Return all devices, or those of one bridge."""
        # pyroute2's own filter could drop the message in which the kernel says that the list has changed.
        links = [_link(message) for message in self._whole_list("links", lambda route: route.get_links())]
        return [link for link in links if not master or link.master == master]

    def link(self, name: str) -> Link | None:
        """Return the device of that name."""
        try:
            with _step(f"look at {name}"):
                return next((_link(message) for message in self._route.link("get", ifname=name)), None)
        except LinkError as error:
            if error.number == errno.ENODEV:
                return None
            raise

    def add_bridge(self, name: str, hardware_address: str) -> None:
        """Create a bridge without a forward delay."""
        with _step(f"create bridge {name}", errno.EEXIST):
            self._route.link("add", ifname=name, kind="bridge", address=hardware_address, br_forward_delay=0)

    def add_overlay(
        self, name: str, *, number: int, port: int, local: IPv4Address, hardware_address: str, mtu: int
    ) -> None:
        """Create a VXLAN device without entries, which does not learn any itself."""
        with _step(f"create overlay {name}", errno.EEXIST):
            self._route.link(
                "add",
                ifname=name,
                kind="vxlan",
                vxlan_id=number,
                vxlan_port=port,
                vxlan_local=str(local),
                vxlan_learning=0,
                address=hardware_address,
                mtu=mtu,
            )

    def add_wireguard(self, name: str) -> None:
        """Create a device of the kernel's WireGuard."""
        with _step(f"create WireGuard device {name}", errno.EEXIST):
            self._route.link("add", ifname=name, kind="wireguard")

    def remove_link(self, name: str) -> None:
        """Remove a device; for a veth pair, both ends."""
        link = self.link(name)
        if link is not None:
            with _step(f"remove {name}", errno.ENODEV):
                self._route.link("del", index=link.index)

    def set_up(self, index: int) -> None:
        """Set a device up."""
        with _step("set a link up"):
            self._route.link("set", index=index, state="up")

    def set_link(self, index: int, **settings: Any) -> None:
        """Change `address`, `mtu` or `master` of a device."""
        with _step("change a link"):
            self._route.link("set", index=index, **settings)

    def add_veth(
        self, name: str, *, bridge: int, mtu: int, namespace: int, inner_name: str, inner_address: str
    ) -> None:
        """Create a veth pair from the bridge into another network namespace.

        `bridge` is the bridge's index, and `namespace` a file descriptor of the namespace. The end in the
        namespace gets the name `inner_name` and the hardware address `inner_address`.
        """
        with _step(f"add veth pair {name}"):
            veth.add(
                name,
                bridge=bridge,
                mtu=mtu,
                namespace=namespace,
                inner_name=inner_name,
                inner_address=inner_address,
            )
        # The device was created in its bridge, so this only turns hairpin mode on.
        self.attach_to_bridge(name, bridge=0)

    def attach_to_bridge(self, name: str, bridge: int) -> None:
        """Add a device to the bridge, in hairpin mode.

        If `bridge` is 0, the device is in its bridge already.
        """
        with _step(f"attach {name} to its bridge"):
            index = socket.if_nametoindex(name)
            if bridge:
                self._route.link("set", index=index, master=bridge, state="up")
            veth.set_hairpin(index)

    def running_veth_index(self, name: str) -> int | None:
        """Return the index of a veth device once both ends are up; None until then, 0 if there is no such
        device."""
        try:
            with _step(f"look at {name}"):
                return veth.running_index(name)
        except LinkError as error:
            if error.number == errno.ENODEV:
                return 0
            raise

    # -- addresses and routes

    def addresses(self) -> list[tuple[int, IPv4Interface]]:
        """Return all addresses of the host, with the index of their device."""
        messages = self._whole_list("addresses", lambda route: route.get_addr(family=socket.AF_INET))
        return [
            (message["index"], IPv4Interface((_own_address(message), message["prefixlen"])))
            for message in messages
        ]

    def add_address(self, index: int, address: IPv4Interface) -> None:
        """Add an address to a device."""
        with _step(f"add address {address}", errno.EEXIST):
            self._route.addr("add", index=index, address=str(address.ip), prefixlen=address.network.prefixlen)

    def remove_address(self, index: int, address: IPv4Interface) -> None:
        """Remove an address from a device."""
        with _step(f"remove address {address}", errno.EADDRNOTAVAIL, errno.ENODEV):
            self._route.addr("del", index=index, address=str(address.ip), prefixlen=address.network.prefixlen)

    def routes(self, *, protocol: int) -> list[KernelRoute]:
        """Return the routes of the main table with this protocol number."""
        with _step("list routes"):
            messages = list(self._route.get_routes(family=socket.AF_INET, table=_MAIN_TABLE, proto=protocol))
        # Older kernels give more than was asked for.
        return [_route(message) for message in messages if message["proto"] == protocol]

    def routes_through(self, index: int) -> set[KernelRoute]:
        """Return the routes of all tables that lead to a device."""
        with _step("list routes"):
            return {_route(message) for message in self._route.get_routes(family=socket.AF_INET, oif=index)}

    def replace_route(self, route: KernelRoute, *, protocol: int) -> None:
        """Add the route, or replace the one to the same destination."""
        with _step(f"set the route to {route.destination}"):
            self._route.route("replace", **_route_arguments(route), proto=protocol)

    def remove_route(self, route: KernelRoute, *, protocol: int) -> None:
        """Remove the route."""
        with _step(f"remove the route to {route.destination}", errno.ESRCH):
            self._route.route("del", **_route_arguments(route), proto=protocol)

    def divert(self, index: int, *, mark: int, table: int, priority: int, protocol: int) -> None:
        """Route all packets that have this bit in their mark to the device, by a routing table of its own.

        `mark` is the bit, and `priority` that of the rule that selects the table. The rule replaces any with
        another priority, such as one that an earlier version has left.
        """
        with _step("set the route for marked packets"):
            self._route.route(
                "replace", dst="0.0.0.0/0", oif=index, table=table, scope="link", proto=protocol
            )
        with _step("add the rule for marked packets", errno.EEXIST):
            self._route.rule("add", table=table, priority=priority, fwmark=mark, fwmask=mark)
        self.end_diversion(mark=mark, table=table, kept_priority=priority)

    def end_diversion(self, *, mark: int, table: int, kept_priority: int | None = None) -> None:
        """Remove the rules of `divert`, except that of `kept_priority`. The route goes with its device."""
        with _step("remove the rule for marked packets", errno.ENOENT, errno.EOPNOTSUPP, errno.EAFNOSUPPORT):
            for rule in list(self._route.get_rules(family=socket.AF_INET)):
                priority = rule.get("FRA_PRIORITY")
                is_diversion = rule.get("FRA_TABLE") == table and rule.get("FRA_FWMARK") == mark
                if is_diversion and priority != kept_priority:
                    self._route.rule("del", table=table, priority=priority, fwmark=mark, fwmask=mark)

    def rules(self, priority: int) -> set[MarkRule]:
        """Return the routing rules of this priority."""
        found = set()
        with _step("list routing rules", errno.EOPNOTSUPP, errno.EAFNOSUPPORT):
            for rule in self._route.get_rules(family=socket.AF_INET):
                if rule.get("FRA_PRIORITY") == priority:
                    source = IPv4Network((rule.get("FRA_SRC") or 0, rule["src_len"]), strict=False)
                    found.add(MarkRule(rule.get("FRA_FWMARK") or 0, source, rule.get("FRA_TABLE")))
        return found

    def change_rule(self, verb: Literal["add", "del"], rule: MarkRule, priority: int) -> None:
        """Add or remove a routing rule."""
        length = rule.source.prefixlen
        source = {"src": str(rule.source.network_address), "src_len": length} if length else {}
        with _step("change a routing rule", errno.EEXIST, errno.ENOENT):
            self._route.rule(verb, table=rule.table, priority=priority, fwmark=rule.mark, **source)

    # -- neighbours

    def set_overlay_entries(
        self, index: int, *, machines: Set[tuple[str, IPv4Address]], gateways: Set[tuple[IPv4Address, str]]
    ) -> None:
        """Make these the only forwarding and permanent neighbour entries of an overlay.

        `machines` are the forwarding entries: a hardware address, and the host behind it. `gateways` are the
        neighbour entries: an address, and its hardware address.
        """
        old_machines = self.machines(index)
        old_gateways = self.neighbours(index)
        for hardware_address, machine in old_machines - machines:
            self.remove_fdb_entry(index, hardware_address, machine)
        for hardware_address, machine in machines - old_machines:
            self.add_fdb_entry(index, hardware_address, machine)
        for address, hardware_address in old_gateways - gateways:
            self.remove_neighbour(index, address, hardware_address)
        for address, hardware_address in gateways - old_gateways:
            self.set_neighbour(index, address, hardware_address)

    def neighbours(self, index: int) -> set[tuple[IPv4Address, str]]:
        """Return the permanent neighbour entries of a device: address and hardware address."""
        with _step("list neighbours"):
            messages = list(self._route.get_neighbours(socket.AF_INET, ifindex=index))
        return {
            (IPv4Address(message.get("NDA_DST")), str(message.get("NDA_LLADDR")))
            for message in messages
            if message["ifindex"] == index and message["state"] & _PERMANENT
        }

    def set_neighbour(
        self, index: int, address: IPv4Address, hardware_address: str, *, for_good: bool = True
    ) -> None:
        """Add a neighbour entry; if it is not permanent, the kernel verifies it after a while."""
        state = _PERMANENT if for_good else _REACHABLE
        with _step(f"set the neighbour entry of {address}"):
            veth.set_neighbour(index, address, hardware_address, state=state)

    def remove_neighbour(self, index: int, address: IPv4Address, hardware_address: str) -> None:
        """Remove a neighbour entry."""
        with _step(f"remove the neighbour entry of {address}", errno.ENOENT):
            self._route.neigh("del", dst=str(address), lladdr=hardware_address, ifindex=index)

    def machines(self, index: int) -> set[tuple[str, IPv4Address]]:
        """Return the forwarding entries of an overlay: hardware address, and the host behind it."""
        with _step("list the overlay's forwarding entries"):
            messages = list(self._route.fdb("dump", ifindex=index))
        return {
            (str(message.get("NDA_LLADDR")), IPv4Address(destination))
            for message in messages
            if message["ifindex"] == index and (destination := message.get("NDA_DST"))
        }

    def add_fdb_entry(self, index: int, hardware_address: str, machine: IPv4Address) -> None:
        """Add a permanent forwarding entry."""
        with _step(f"add the forwarding entry for {machine}", errno.EEXIST):
            self._route.fdb(
                "replace",
                ifindex=index,
                lladdr=hardware_address,
                dst=str(machine),
                flags=_ITSELF,
                state=_PERMANENT,
            )

    def remove_fdb_entry(self, index: int, hardware_address: str, machine: IPv4Address) -> None:
        """Remove a forwarding entry."""
        with _step(f"remove the forwarding entry for {machine}", errno.ENOENT):
            self._route.fdb("del", ifindex=index, lladdr=hardware_address, dst=str(machine), flags=_ITSELF)


def _route_arguments(route: KernelRoute) -> dict[str, Any]:
    arguments: dict[str, Any] = {
        "dst": str(route.destination),
        "oif": route.index,
        "table": route.table,
        "type": _RTN_UNICAST,
    }
    if route.gateway is not None:
        arguments["gateway"] = str(route.gateway)
        if route.on_link:
            arguments["flags"] = ["onlink"]
    else:
        arguments["scope"] = "link"
    return arguments


def _link(message: Any) -> Link:
    info = message.get("IFLA_LINKINFO")
    kind = str(info.get("IFLA_INFO_KIND") or "") if info else ""
    data = info.get("IFLA_INFO_DATA") if kind == "vxlan" else None
    return Link(
        index=message["index"],
        name=str(message.get("IFLA_IFNAME")),
        kind=kind,
        is_up=bool(message["flags"] & _IFF_UP),
        hardware_address=str(message.get("IFLA_ADDRESS") or ""),
        mtu=int(message.get("IFLA_MTU") or 0),
        master=int(message.get("IFLA_MASTER") or 0),
        number=int(data.get("IFLA_VXLAN_ID") or 0) if data else 0,
        local=str(data.get("IFLA_VXLAN_LOCAL") or "") if data else "",
        port=int(data.get("IFLA_VXLAN_PORT") or 0) if data else 0,
    )


def _route(message: Any) -> KernelRoute:
    gateway = message.get("RTA_GATEWAY")
    return KernelRoute(
        IPv4Network((message.get("RTA_DST") or "0.0.0.0", message["dst_len"])),
        IPv4Address(gateway) if gateway else None,
        int(message.get("RTA_OIF") or 0),
        on_link=bool(message["flags"] & _RTNH_F_ONLINK),
        table=int(message.get("RTA_TABLE") or _MAIN_TABLE),
    )


def _own_address(message: Any) -> str:
    """Return the device's own address.

    On a point-to-point link, IFA_ADDRESS is the address of the other end.
    """
    return str(message.get("IFA_LOCAL") or message.get("IFA_ADDRESS"))


@contextmanager
def _step(doing: str, *harmless: int) -> Iterator[None]:
    """Turn the errors of a block into LinkError. Netlink errors with a `harmless` errno are ignored."""
    try:
        yield
    except NetlinkError as error:
        if error.code not in harmless:
            raise LinkError(f"cannot {doing}: {error}", error.code) from error
    except OSError as error:
        raise LinkError(f"cannot {doing}: {error}", error.errno or 0) from error
