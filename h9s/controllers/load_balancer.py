"""Sets the addresses of Services of type LoadBalancer in their status."""

from __future__ import annotations

import copy
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from ipaddress import ip_address
from typing import ClassVar

from h9s._pb import core_pb2, network_pb2, services_pb2
from h9s.api import conditions
from h9s.api.network import cluster_network
from h9s.api.network.services import load_balancer_address, uses_builtin_load_balancer
from h9s.api.network.virtual_ips import EXCLUDED_LABEL
from h9s.client import operations
from h9s.client.informer import Index, Key, key_of
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller, Watch, watch_own
from h9s.controllers.decision import NOTHING_TO_DO, Decision
from h9s.syntax.addresses import is_ip


@dataclass(frozen=True)
class ObservedLoadBalancer:
    """A Service, the ClusterNetwork, and the addresses of nodes that load balancers may use.
    `shared_addresses` are virtual addresses, which one of several nodes holds at any time."""

    service: services_pb2.Service
    network: network_pb2.ClusterNetwork
    node_addresses: tuple[str, ...]
    shared_addresses: tuple[str, ...] = ()


def decide(observed: ObservedLoadBalancer) -> Decision:
    """Update the status if its addresses are wrong. Services with another `loadBalancerClass` are ignored."""
    service = observed.service
    has_other_class = service.spec.type == "LoadBalancer" and not uses_builtin_load_balancer(service.spec)
    if service.metadata.HasField("deletion_timestamp") or has_other_class:
        return NOTHING_TO_DO
    updated = copy.deepcopy(service)
    # A Service of another type gets no addresses, and so loses those that it had as a LoadBalancer.
    updated.status.ClearField("load_balancer")
    for address in _addresses(observed):
        updated.status.load_balancer.ingress.add(ip=address, ip_mode="VIP")
    if updated.status.load_balancer == service.status.load_balancer:
        return NOTHING_TO_DO
    return Decision((operations.update_status(updated),))


def address_of_node(node: core_pb2.Node, kind: str = "InternalIP") -> str:
    """Return the node's address for load balancers, or "" if it has none, is not ready or is excluded. The
    `kind` ExternalIP is the address that servers share (`howbelet --external-address`)."""
    if not conditions.is_true(node.status.conditions, "Ready") or EXCLUDED_LABEL in node.metadata.labels:
        return ""
    found = (each.address for each in node.status.addresses if each.type == kind)
    return next(filter(is_ip, found), "")


def _addresses(observed: ObservedLoadBalancer) -> list[str]:
    """Return the Service's address from the network's pools. If there are no pools, or the Service has no
    `loadBalancerIP` because it is older than they are, return the addresses of the nodes, shared ones
    first."""
    if not uses_builtin_load_balancer(observed.service.spec):
        return []
    if observed.network.spec.load_balancer_addresses and observed.service.spec.load_balancer_ip:
        given = load_balancer_address(observed.service, observed.network)
        return [given] if given else []
    shared = sorted(set(observed.shared_addresses), key=_order)
    return shared + sorted(set(observed.node_addresses) - set(shared), key=_order)


def _addresses_of_nodes(nodes: Sequence[core_pb2.Node]) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the nodes' own addresses, and their shared ones."""
    own, shared = (
        tuple(filter(None, (address_of_node(node, kind) for node in nodes)))
        for kind in ("InternalIP", "ExternalIP")
    )
    return own, shared


def _order(address: str) -> tuple[int, int]:
    parsed = ip_address(address)
    return parsed.version, int(parsed)


class LoadBalancerController(Controller[Key]):
    """Sets the addresses of Services of type LoadBalancer. Its keys are those of Services."""

    name: ClassVar[str] = "loadbalancer"
    events_on = services_pb2.Service

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._by_type: Index[services_pb2.Service, str] = Index(
            cluster.services, lambda service: (service.spec.type,)
        )

    def watches(self) -> Sequence[Watch[Key]]:
        cluster = self._cluster
        return (
            watch_own(cluster.services),
            Watch(cluster.networks, lambda old, new: self._all()),
            Watch(cluster.nodes, self._keys_of_node),
        )

    async def decide(self, key: Key) -> Decision:
        cluster = self._cluster
        service = cluster.services.get(*key)
        network = cluster.networks.get("", cluster_network.NAME)
        if service is None or network is None:
            return NOTHING_TO_DO
        found = (
            _addresses_of_nodes(cluster.nodes.items()) if service.spec.type == "LoadBalancer" else ((), ())
        )
        return decide(ObservedLoadBalancer(service, network, *found))

    def _all(self) -> Iterable[Key]:
        return [key_of(service) for service in self._by_type.get("LoadBalancer")]

    def _keys_of_node(self, old: core_pb2.Node | None, new: core_pb2.Node | None) -> Iterable[Key]:
        before, after = (_addresses_of_nodes([node] if node is not None else []) for node in (old, new))
        return self._all() if before != after else ()
