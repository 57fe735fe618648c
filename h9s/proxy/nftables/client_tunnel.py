"""Makes the device, routes and routing rules of the client tunnel (see `client_chains`). All calls block.

The client tunnel is a VXLAN that carries a connection from the machine that its client has reached to a pod
on another machine, and the answers back. A machine's *end* of it is the gateway address of its pod range.

There is a routing table for each end of the tunnel, whose number is the address of that end. The table of
this machine's end leads to the pods of the other machines. The table of another machine's end leads
answers back to that machine.
"""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from zlib import crc32

from h9s.network.links import KernelRoute, Link, LinkError, Links, MarkRule
from h9s.network.service_route import PROTOCOL
from h9s.proxy.nftables import client_chains
from h9s.proxy.nftables.client_chains import MARK_MASK, PORT, device_name, hardware_address, mark_of
from h9s.proxy.nftables.service_chains import ENTERED_HERE
from h9s.proxy.service_rules import Machine

#: Every datagram fits, so that no client has to learn a smaller MTU. The tunnel's packets are fragmented.
_MTU = 65000
_ANYWHERE = IPv4Network("0.0.0.0/0")


def reconcile(table: str, machine: Machine) -> set[int]:
    """Create, correct or remove the tunnel of the cluster with this nftables table.

    Returns a set with the index of its device, or an empty set without a tunnel. Raises LinkError, OSError.
    """
    paths = machine.client_paths
    with Links() as kernel:
        if paths is None or paths.own_end is None or not paths.peers:
            kernel.remove_link(device_name(table))
            _set_rules(kernel, table, set())
            return set()
        own = paths.own_end
        ends = {end for _, end in paths.peers}
        index = _ensure_device(kernel, device_name(table), own, machine.pod_range).index
        kernel.set_overlay_entries(
            index,
            machines={(hardware_address(end), end) for end in ends},
            gateways={(end, hardware_address(end)) for end in ends},
        )
        # The arguments are the destination, the gateway, the device, `on_link` and the routing table.
        routes = {KernelRoute(pods, end, index, True, int(own)) for pods, end in paths.peers}
        routes |= {KernelRoute(_ANYWHERE, end, index, True, int(end)) for end in ends}
        present = kernel.routes_through(index)
        for route in present - routes:
            kernel.remove_route(route, protocol=PROTOCOL)
        for route in routes - present:
            kernel.replace_route(route, protocol=PROTOCOL)
        return_rules = {
            MarkRule(mark_of(end, machine.pod_range), IPv4Network(pods), int(end))
            for end in ends
            for pods in machine.own_pod_ranges
        }
        _set_rules(kernel, table, {MarkRule(ENTERED_HERE, _ANYWHERE, int(own)), *return_rules})
        return {index}


def _ensure_device(kernel: Links, name: str, own: IPv4Address, pod_range: str) -> Link:
    number = client_chains.tunnel_number(pod_range)
    address = hardware_address(own)
    link = kernel.link(name)
    if link is None or (link.number, link.hardware_address) != (number, address):
        kernel.remove_link(name)
        kernel.add_overlay(name, number=number, port=PORT, local=own, hardware_address=address, mtu=_MTU)
        if (link := kernel.link(name)) is None:
            raise LinkError(f"cannot create {name}: another device has the VXLAN id {number}", 0)
    # This lets the reverse path filter see the mark, and so find that the way back to the client is the
    # tunnel.
    Path(f"/proc/sys/net/ipv4/conf/{name}/src_valid_mark").write_text("1\n", encoding="ascii")
    if (ipv6 := Path(f"/proc/sys/net/ipv6/conf/{name}/disable_ipv6")).exists():
        ipv6.write_text("1\n", encoding="ascii")
    if not link.is_up:
        kernel.set_up(link.index)
    return link


def _set_rules(kernel: Links, table: str, wanted: set[MarkRule]) -> None:
    # The priority tells the clusters of a machine apart. The rules of VPNs come later.
    priority = 4000 + crc32(table.encode()) % 1000
    present = {rule for rule in kernel.rules(priority) if rule.mark & MARK_MASK == ENTERED_HERE}
    for rule in present - wanted:
        kernel.change_rule("del", rule, priority)
    for rule in wanted - present:
        kernel.change_rule("add", rule, priority)
