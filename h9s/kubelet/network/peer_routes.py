"""Computes the routes from this host to the pods of other nodes. The functions are pure.

With the transport `direct`, a node on the same link is reached by a route through its address. All others,
and all nodes with `vxlan`, are reached through an overlay, whose entries follow from the nodes' addresses.
Several howbelets on one host compute the same routes. With `wireguard`, all routes lead into the tunnel.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv4Interface, IPv4Network

from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.api.network.cluster_network import DIRECT, VXLAN, WIREGUARD
from h9s.api.nodes import node_addresses
from h9s.api.stacks.stack_labels import SERVER_LABEL
from h9s.kubelet.network import addresses

#: The protocol number that marks h9s's routes.
ROUTE_PROTOCOL = 104
OVERLAY_PORT = 8472
#: The size of the headers that the overlay adds to each packet.
OVERLAY_BYTES = 50
#: WireGuard's own default: its headers, and room for those of PPPoE or IPv6 on the way.
TUNNEL_BYTES = 80
_DEFAULT_MTU = 1500
_KEY = re.compile(r"[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=")


@dataclass(frozen=True)
class ClusterRanges:
    """The cluster's address ranges."""

    pods: IPv4Network
    services: IPv4Network
    #: The VXLAN id of the overlay.
    overlay_number: int


@dataclass(frozen=True)
class NodeRange:
    """What a node needs to connect its pods: its own pod range and address, and the cluster's settings. With
    WireGuard, it also needs its private key, and the port of its howbelet."""

    pods: IPv4Network
    ranges: ClusterRanges
    address: IPv4Address | None
    transport: str = DIRECT
    #: The networks outside the cluster that may reach pods and cluster IPs by a route.
    trusted: tuple[IPv4Network, ...] = ()
    private_key: str = field(default="", repr=False)
    port: int = 0


@dataclass(frozen=True)
class Peer:
    """Another node, with its address and its pod range.

    `sources` are further addresses from which it sends. `key` is its public key for WireGuard. `can_relay`
    says that it is a ready server with such a key.
    """

    name: str
    address: IPv4Address
    pods: IPv4Network
    external_address: IPv4Address | None = None
    sources: tuple[IPv4Address, ...] = ()
    key: str = ""
    can_relay: bool = False


@dataclass(frozen=True)
class Device:
    """A network device of the host, with an address."""

    name: str
    address: IPv4Interface
    mtu: int


@dataclass(frozen=True)
class Route:
    """A route to a pod range. `on_link` says that the gateway `via` is reachable through the device, although
    no address says so. A tunnel has no gateway."""

    pods: IPv4Network
    via: IPv4Address | None
    device: str
    on_link: bool = False


@dataclass(frozen=True)
class Overlay:
    """The VXLAN device. `number` is its VXLAN id, `local` the host address from which it sends, and
    `address` the gateway of this node's pod range.

    `machines` pairs the hardware address of each other host's device with that host's address. `gateways`
    pairs the gateway of each other pod range with the hardware address of the device that leads to it.
    """

    name: str
    number: int
    local: IPv4Address
    hardware_address: str
    address: IPv4Address
    mtu: int
    machines: frozenset[tuple[str, IPv4Address]]
    gateways: frozenset[tuple[IPv4Address, str]]


@dataclass(frozen=True)
class PeerRoutes:
    """The routes to the pods of all other hosts. `unreachable` are the nodes without a route. `local_peers`
    are other nodes on this host that use another address than this one."""

    routes: frozenset[Route]
    overlay: Overlay | None
    unreachable: tuple[str, ...] = ()
    local_peers: frozenset[tuple[str, IPv4Address]] = frozenset()


def peers_of(nodes: Iterable[core_pb2.Node], *, own_name: str) -> list[Peer]:
    """Return the other nodes that have an address and a pod range, by name. If two have the same range, the
    first one gets it."""
    found: dict[IPv4Network, Peer] = {}
    for node in sorted(nodes, key=lambda one: one.metadata.name):
        pods = range_of(node)
        address = _address(node, "InternalIP")
        if node.metadata.name != own_name and pods is not None and address is not None:
            found.setdefault(pods, _peer(node, address, pods))
    return list(found.values())


def _peer(node: core_pb2.Node, address: IPv4Address, pods: IPv4Network) -> Peer:
    annotations = node.metadata.annotations
    key = annotations.get(node_addresses.WIREGUARD_KEY, "")
    key = key if _KEY.fullmatch(key) else ""
    sources = map(ipv4, annotations.get(node_addresses.SOURCE_ADDRESSES, "").split(","))
    is_server = SERVER_LABEL in node.metadata.labels
    return Peer(
        node.metadata.name,
        address,
        pods,
        external_address=_address(node, "ExternalIP"),
        sources=tuple(filter(None, sources)),
        key=key,
        can_relay=bool(key) and is_server and conditions.is_true(node.status.conditions, "Ready"),
    )


def range_of(node: core_pb2.Node) -> IPv4Network | None:
    """Return the node's pod range, or None if it has none (yet)."""
    for text in (node.spec.pod_cidr, *node.spec.pod_cidrs):
        try:
            return IPv4Network(text)
        except ValueError:
            continue
    return None


def peers_on_this_host(peers: Iterable[Peer], devices: Iterable[Device]) -> list[Peer]:
    """Return the nodes on the host with these devices."""
    local = {device.address.ip for device in devices}
    return [peer for peer in peers if peer.address in local or peer.address.is_loopback]


def compute_routes(
    peers: Iterable[Peer],
    *,
    cluster: str,
    ranges: ClusterRanges,
    own_address: IPv4Address | None,
    own_pods: IPv4Network,
    devices: Collection[Device],
    transport: str = DIRECT,
    tunnel: str = "",
) -> PeerRoutes:
    """Return the routes to the pods of other hosts. `devices` are the host's devices without h9s's own. Nodes
    with one of the host's addresses are on this host, except with WireGuard, whose device is `tunnel`."""
    peers = list(peers)
    on_this_host = peers_on_this_host(peers, devices) if transport != WIREGUARD else []
    routes: set[Route] = set()
    machines: set[tuple[str, IPv4Address]] = set()
    gateways: set[tuple[IPv4Address, str]] = set()
    unreachable: list[str] = []
    uplink = next((device for device in devices if device.address.ip == own_address), None)
    for peer in peers:
        if peer in on_this_host or peer.pods == own_pods:
            continue
        device = _device_towards(peer.address, devices) if transport == DIRECT else None
        if device is not None:
            routes.add(Route(peer.pods, peer.address, device.name))
        elif transport == WIREGUARD and peer.key:
            routes.add(Route(peer.pods, None, tunnel))
        elif transport == WIREGUARD or uplink is None or uplink.address.ip.is_loopback:
            unreachable.append(peer.name)
        else:
            hardware_address = addresses.hardware_address(peer.address)
            gateway = addresses.gateway(peer.pods).ip
            machines.add((hardware_address, peer.address))
            gateways.add((gateway, hardware_address))
            routes.add(Route(peer.pods, gateway, addresses.overlay_name(cluster), on_link=True))
    overlay = None
    if uplink is not None and machines:
        overlay = Overlay(
            name=addresses.overlay_name(cluster),
            number=ranges.overlay_number,
            local=uplink.address.ip,
            hardware_address=addresses.hardware_address(uplink.address.ip),
            address=addresses.gateway(own_pods).ip,
            mtu=_longest_packet(uplink) - OVERLAY_BYTES,
            machines=frozenset(machines),
            gateways=frozenset(gateways),
        )
    local_peers = frozenset((peer.name, peer.address) for peer in on_this_host if peer.address != own_address)
    return PeerRoutes(frozenset(routes), overlay, tuple(unreachable), local_peers)


def pod_mtu(own_address: IPv4Address | None, devices: Iterable[Device], transport: str = DIRECT) -> int:
    """Return the MTU of pods: that of the host's own uplink, less what the transport adds to every packet."""
    uplinks = (_longest_packet(device) for device in devices if device.address.ip == own_address)
    mtu = next(uplinks, _DEFAULT_MTU)
    if transport == WIREGUARD:
        # The tunnel may leave the site, and jumbo frames do not.
        return min(mtu, _DEFAULT_MTU) - TUNNEL_BYTES
    return mtu - OVERLAY_BYTES if transport == VXLAN else mtu


def _longest_packet(device: Device) -> int:
    """Return the MTU of an uplink. The host's address may be on the loopback device, whose own MTU is larger
    than that of any real uplink, so the default counts there."""
    return _DEFAULT_MTU if device.name == "lo" else device.mtu


def _device_towards(address: IPv4Address, devices: Iterable[Device]) -> Device | None:
    """Return the device on whose link the address is: the one with the longest prefix, then the first by
    name."""
    linked = [device for device in devices if address in device.address.network]
    return min(linked, key=lambda device: (-device.address.network.prefixlen, device.name), default=None)


def _address(node: core_pb2.Node, kind: str) -> IPv4Address | None:
    found = (ipv4(entry.address) for entry in node.status.addresses if entry.type == kind)
    return next(filter(None, found), None)


def ipv4(text: str) -> IPv4Address | None:
    """Return the IPv4 address in the text, or None if it is not one."""
    try:
        return IPv4Address(text)
    except ValueError:
        return None
