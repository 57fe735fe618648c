"""What a proxy does for each Service, as plain values: `ProxyState` computes them, the backends apply
them."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum
from ipaddress import IPv4Address, IPv4Network
from typing import NamedTuple, TypeAlias

#: (namespace, name) of a Service.
ServiceKey: TypeAlias = tuple[str, str]

PROTOCOLS = ("TCP", "UDP", "SCTP")


class AddressKind(Enum):
    """The kind of a frontend's address."""

    CLUSTER_IP = "ClusterIP"
    EXTERNAL_IP = "ExternalIP"
    LOAD_BALANCER = "LoadBalancer"
    NODE_PORT = "NodePort"


class EndpointAddress(NamedTuple):
    """The address and port of an endpoint."""

    address: str
    port: int


class FrontendKey(NamedTuple):
    """An address and port, which only one Service can have.

    For node ports, `address` is "", which means all addresses of this machine.
    """

    address: str
    protocol: str
    port: int


class EndpointGroup(NamedTuple):
    """The endpoints that a traffic policy allows."""

    #: Whether the policy is Local: only endpoints on this machine.
    only_local: bool
    #: The endpoints, sorted.
    endpoints: tuple[EndpointAddress, ...]


@dataclass(frozen=True, slots=True)
class Frontend:
    """An address and port of a Service, and the endpoints behind it."""

    kind: AddressKind
    key: FrontendKey
    #: The name of the Service's port; "" if it has none.
    port_name: str
    #: The endpoints for clients outside the cluster.
    external: EndpointGroup
    #: The endpoints for pods and this machine itself. They differ from `external` if the external traffic
    #: policy is Local.
    internal: EndpointGroup
    #: For how long a client gets the same endpoint, or 0 without session affinity.
    affinity_seconds: int = 0
    #: Whether to masquerade connections of external clients: the endpoint may be on another machine, but its
    #: answers must come back through this one.
    masquerades: bool = False
    #: The only source ranges that may connect. If there are none, all may.
    source_ranges: tuple[str, ...] = ()
    #: Without an endpoint, drop packets instead of rejecting them, so that the client may try another
    #: machine.
    drops_without_endpoint: bool = False
    #: Whether endpoints are to see the address of a client that is neither a pod nor a node.
    keeps_client_address: bool = False
    #: Whether a proxy that cannot keep that address forwards the client all the same.
    may_hide_client_address: bool = False
    #: Whether a new connection waits instead of being refused, because a replacement is on its way or may
    #: not listen yet. Only for TCP.
    holds_connections: bool = False


@dataclass(frozen=True, slots=True)
class HealthCheck:
    """The answer for load balancers on a Service's healthCheckNodePort."""

    port: int
    local_endpoints: int


class OtherPorts(NamedTuple):
    """Where the ports of a cluster IP go that its Service does not list: to the same port of an endpoint."""

    address: str
    #: The addresses of the endpoints, sorted. There is at least one.
    endpoints: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class ServiceRules:
    """Everything that a proxy does for one Service."""

    frontends: tuple[Frontend, ...] = ()
    health_check: HealthCheck | None = None
    #: Addresses of its endpoints on this machine or an unknown one: they may connect to themselves through
    #: the Service ("hairpin").
    local_addresses: frozenset[str] = frozenset()
    other_ports: OtherPorts | None = None
    #: The warning that some endpoints cannot see the addresses of clients, or "".
    client_warning: str = ""
    #: The cluster IP, if connections to the ports that the Service does not list wait too; else "".
    held_address: str = ""

    @property
    def keeps_client_address(self) -> bool:
        """Whether one of the Service's frontends keeps the addresses of clients."""
        return any(each.keeps_client_address for each in self.frontends)


NO_RULES = ServiceRules()


@dataclass(frozen=True, slots=True)
class ClientPaths:
    """The ends of the client tunnel, which carries clients' packets to the pods of other machines without
    changing their source addresses."""

    #: This machine's end of the client tunnel; None if it has no pod network.
    own_end: IPv4Address | None = None
    #: The pod ranges that the tunnel leads to, each with the end at its machine.
    peers: tuple[tuple[IPv4Network, IPv4Address], ...] = ()
    #: The pod ranges of nodes of 0.4.0, which set up their end only for a Service that requires it.
    older_peers: frozenset[IPv4Network] = frozenset()
    #: The addresses from which other nodes send.
    node_sources: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class Machine:
    """The addresses of a proxy's machine and of the cluster."""

    #: Addresses of the nodes on this machine; node ports are open there.
    node_addresses: frozenset[str] = frozenset()
    #: Addresses of the nodes on other machines.
    other_node_addresses: frozenset[str] = frozenset()
    #: Address ranges of the pods on this machine.
    own_pod_ranges: frozenset[str] = frozenset()
    pod_range: str = ""
    service_range: str = ""
    dns_address: str = ""
    #: The pools of load balancers' addresses, as in the ClusterNetwork.
    load_balancer_pools: tuple[str, ...] = ()
    #: The entries of `node_addresses` that are virtual or beyond a NAT, so that the machine may not have
    #: them.
    external_addresses: frozenset[str] = frozenset()
    #: The paths to other machines' pods, or None if no Service keeps clients' addresses.
    client_paths: ClientPaths | None = None


@dataclass(frozen=True, slots=True)
class Changes:
    """New rules of the changed Services. A deleted Service has `NO_RULES`."""

    services: dict[ServiceKey, ServiceRules]
    #: The machine's new addresses, or None if they are unchanged.
    machine: Machine | None = None

    def __bool__(self) -> bool:
        return bool(self.services) or self.machine is not None
