"""The address ranges, port ranges and transport of the cluster, read from its one ClusterNetwork object.
IPv4 only."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network, ip_address, summarize_address_range

from h9s._pb import core_pb2, network_pb2
from h9s.api import conditions
from h9s.api.kinds import kind_of
from h9s.api.objects import object_key
from h9s.syntax.caches import cached_property

CLUSTER_NETWORK = kind_of(network_pb2.ClusterNetwork)
#: The name of the object.
NAME = "cluster"
DEFAULT_DOMAIN = "cluster.local"
KEY = object_key(CLUSTER_NETWORK, "", NAME)

#: This many addresses at the start of the service range are reserved: a Service gets one only if it names it.
RESERVED_SERVICE_ADDRESSES = 16
#: The default DNS address is the one with this offset in the service range.
_DNS_OFFSET = 10
_PORT_RANGE = re.compile(r"(\d{1,5})-(\d{1,5})")
_MAX_PORT = 65535

#: Routes to nodes on the same link, and VXLAN to the others.
DIRECT = "direct"
VXLAN = "vxlan"
WIREGUARD = "wireguard"
TRANSPORTS = (DIRECT, VXLAN, WIREGUARD)
#: What a node declares if it can use the transport.
NODE_FEATURES = {VXLAN: "VXLANTransport", WIREGUARD: "WireGuardTransport"}
EVERY_NETWORK = "0.0.0.0/0"


@dataclass(frozen=True)
class Ranges:
    """The ranges of a valid ClusterNetwork. Ranges of addresses contain numbers; `address` formats one."""

    pods: IPv4Network
    node_prefix_length: int
    services: IPv4Network
    dns_address: str
    node_ports: range
    load_balancers: tuple[range, ...]

    @cached_property
    def service_addresses(self) -> range:
        """All addresses that a Service may have."""
        return range(int(self.services.network_address) + 1, int(self.services.broadcast_address))

    @cached_property
    def free_service_addresses(self) -> range:
        """The addresses for Services that name none; the DNS address may be among them."""
        first = int(self.services.network_address) + RESERVED_SERVICE_ADDRESSES
        return range(first, int(self.services.broadcast_address))

    @cached_property
    def kubernetes_address(self) -> str:
        """The cluster IP of the Service `kubernetes`, which leads to the gateways and the apiservers."""
        return address(self.service_addresses[0])

    @cached_property
    def node_ranges(self) -> range:
        """The first address of each pod CIDR that a node may have."""
        step = 1 << (32 - self.node_prefix_length)
        return range(int(self.pods.network_address), int(self.pods.broadcast_address) + 1, step)

    def node_range(self, first: int) -> str:
        """Return the pod CIDR that begins at the address `first`, as in `Node.spec.podCIDR`."""
        return f"{address(first)}/{self.node_prefix_length}"


def ranges_of(network: network_pb2.ClusterNetwork) -> Ranges:
    """Return the ranges of the object. Raises ValueError if it is not valid."""
    return _ranges(network.spec.SerializeToString(deterministic=True))


@lru_cache(maxsize=8)
def _ranges(serialized: bytes) -> Ranges:
    spec = network_pb2.ClusterNetworkSpec.FromString(serialized)
    return Ranges(
        pods=IPv4Network(spec.pod_cidr),
        node_prefix_length=spec.node_prefix_length,
        services=IPv4Network(spec.service_cidr),
        dns_address=spec.dns_address,
        node_ports=port_range(spec.node_port_range),
        load_balancers=tuple(address_range(text) for text in spec.load_balancer_addresses),
    )


def trusted_networks(spec: network_pb2.ClusterNetworkSpec) -> tuple[IPv4Network, ...]:
    """Return the networks that may reach pods and cluster IPs by a route. `spec` must be valid."""
    # `transport` is empty only in a cluster that was created before the fields `transport` and
    # `trusted_networks` existed. Such a cluster trusts every network.
    return tuple(map(IPv4Network, spec.trusted_networks if spec.transport else [EVERY_NETWORK]))


def set_defaults(network: network_pb2.ClusterNetwork) -> None:
    """Set the defaults, in place."""
    spec = network.spec
    spec.pod_cidr = spec.pod_cidr or "10.244.0.0/16"
    spec.node_prefix_length = spec.node_prefix_length or 24
    spec.service_cidr = spec.service_cidr or "10.96.0.0/16"
    spec.cluster_domain = spec.cluster_domain or DEFAULT_DOMAIN
    spec.node_port_range = spec.node_port_range or "30000-32767"
    if not spec.dns_address:
        try:
            spec.dns_address = str(IPv4Network(spec.service_cidr).network_address + _DNS_OFFSET)
        except ValueError:
            # The service range is invalid, which validation reports.
            return


def address(number: int) -> str:
    """Return the IPv4 address with this number as text, such as `10.96.0.1`."""
    return str(IPv4Address(number))


def number_of(text: str) -> int:
    """Return the number of an IPv4 address; -1 if the text is not one."""
    try:
        return int(IPv4Address(text))
    except ValueError:
        return -1


def port_range(text: str) -> range:
    """Parse a range of ports such as `30000-32767`, which includes both ends. Raises ValueError."""
    match = _PORT_RANGE.fullmatch(text)
    first, last = (int(number) for number in match.groups()) if match else (0, 0)
    if not 0 < first <= last <= _MAX_PORT:
        raise ValueError(f"{text!r} is not a range of ports such as 30000-32767")
    return range(first, last + 1)


def address_range(text: str) -> range:
    """Parse `192.168.1.0/28`, `192.168.1.5-192.168.1.9` (which includes both ends) or one address. Raises
    ValueError."""
    first, dash, last = text.partition("-")
    try:
        if dash:
            addresses = range(int(IPv4Address(first)), int(IPv4Address(last)) + 1)
        else:
            block = IPv4Network(text)
            addresses = range(int(block.network_address), int(block.broadcast_address) + 1)
    except ValueError:
        addresses = range(0)
    if not addresses:
        raise ValueError(
            f"{text!r} is not a range of IPv4 addresses such as 192.168.1.0/28 or 192.168.1.5-192.168.1.9"
        )
    return addresses


def blocks(addresses: range) -> Iterator[IPv4Network]:
    """Return the fewest CIDR blocks that make up a range of addresses."""
    return summarize_address_range(IPv4Address(addresses[0]), IPv4Address(addresses[-1]))


def name_server(text: str) -> tuple[str, int]:
    """Return the address and port of `192.0.2.1`, `192.0.2.1:5353`, `2001:db8::1` or `[2001:db8::1]:53`.
    Raises ValueError."""
    host = text
    port = "53"
    if text.startswith("[") and "]:" in text:
        host, _, port = text[1:].rpartition("]:")
    elif text.count(":") == 1:
        host, _, port = text.partition(":")
    if not (port.isdecimal() and 0 < int(port) <= _MAX_PORT):
        raise ValueError(f"{port!r} is no port")
    return str(ip_address(host)), int(port)


def connects_pods(node: core_pb2.Node) -> bool:
    """Return whether the node's pods use the transport. On other nodes, the runtime connects the pods."""
    # A howbelet that connects its pods itself reports this condition, whether it is true or false.
    return conditions.get(node.status.conditions, "NetworkUnavailable") is not None


def hindrances(nodes: Iterable[core_pb2.Node], transport: str) -> list[str]:
    """Return a reason and a cure for each node that needs the transport and cannot use it."""
    if transport != WIREGUARD:
        return []
    return sorted(
        f"node {node.metadata.name} has no WireGuard in its kernel (install wireguard-go there)"
        for node in filter(connects_pods, nodes)
        if NODE_FEATURES[WIREGUARD] not in node.status.declared_features
    )
