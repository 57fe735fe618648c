"""The addresses of LoadBalancer Services, and which nodes may hold them."""

from __future__ import annotations

import asyncio
import hashlib
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping
from ipaddress import IPv4Address, IPv4Network
from typing import Any, NoReturn

from h9s._pb import core_pb2, network_pb2, services_pb2
from h9s.api import conditions
from h9s.api.cluster.components import READY, SERVICE_PROXY_READY
from h9s.api.network import cluster_network
from h9s.api.network.services import SERVICE_NAME_LABEL, load_balancer_address
from h9s.api.network.virtual_ips import EXCLUDED_LABEL
from h9s.client.client import Client
from h9s.client.informer import Informer, Key, key_of


def possible_holders(nodes: Iterable[core_pb2.Node], subnet: IPv4Network, *, own_name: str) -> set[str]:
    """Return the nodes that may hold addresses of Services in this subnet.

    These are the ready nodes with a howbe-proxy and an internal address in the subnet. If the node
    `own_name` is not among them, the machines may have one network for the cluster and another for its
    users. The nodes' addresses then do not tell which nodes are in the subnet, so all ready nodes are
    returned.
    """
    ready = [node for node in nodes if _is_ready(node)]
    near = {node.metadata.name for node in ready if _is_in(node, subnet)}
    return near if own_name in near else {node.metadata.name for node in ready}


def nodes_with_endpoints(slices: Iterable[services_pb2.EndpointSlice]) -> set[str]:
    """Return the nodes that have a ready endpoint."""
    return {
        endpoint.node_name
        for each in slices
        for endpoint in each.endpoints
        if endpoint.conditions.ready or not endpoint.conditions.HasField("ready")
    }


def turns(candidates: Mapping[str, Collection[str]], counts: Counter[str], node: str) -> dict[str, int]:
    """Return, for each free address that `node` may hold, how many other nodes may try to take it first.

    Nodes with fewer addresses come first. `candidates` has the possible holders of each address, and
    `counts` the number of addresses of each node. All nodes get the same order from the same data.
    """
    counts = counts.copy()
    found: dict[str, int] = {}
    for address in sorted(candidates):
        order = sorted(candidates[address], key=lambda name: (counts[name], _digest(address, name)))
        # Assume that the first node takes this address, so that the next ones are spread over the others.
        if order:
            counts[order[0]] += 1
        if node in order:
            found[address] = order.index(node)
    return found


def _is_ready(node: core_pb2.Node) -> bool:
    return (
        conditions.is_true(node.status.conditions, READY)
        and conditions.is_true(node.status.conditions, SERVICE_PROXY_READY)
        and EXCLUDED_LABEL not in node.metadata.labels
    )


def _is_in(node: core_pb2.Node, subnet: IPv4Network) -> bool:
    for each in node.status.addresses:
        try:
            if each.type == "InternalIP" and IPv4Address(each.address) in subnet:
                return True
        except ValueError:
            # The address is not IPv4.
            continue
    return False


def _digest(address: str, node: str) -> bytes:
    return hashlib.sha256(f"{address} {node}".encode()).digest()


class LoadBalancers:
    """The informers for Services with addresses from the cluster's pools, and for their nodes and
    endpoints.

    While the cluster has no address pools, only the ClusterNetwork is watched.
    """

    def __init__(self, client: Client, *, node_name: str, on_change: Callable[[], None]) -> None:
        self._client = client
        self._node_name = node_name
        self._on_change = on_change
        self._networks = Informer(client, network_pb2.ClusterNetwork)
        self._services = Informer(client, services_pb2.Service, field_selector="spec.type=LoadBalancer")
        self._nodes = Informer(client, core_pb2.Node)
        #: An informer and its task for the endpoints of each Service with the external traffic policy
        #: Local.
        self._slices: dict[Key, tuple[Informer[services_pb2.EndpointSlice], asyncio.Task[NoReturn]]] = {}
        self._has_pools = asyncio.Event()

    async def run(self) -> NoReturn:
        """Run until cancelled. Raises errors that a retry would not fix."""
        async with asyncio.TaskGroup() as group:
            self._networks.add_handler(self._network_changed)
            group.create_task(self._networks.run(), name="network")
            await self._has_pools.wait()
            self._services.add_handler(lambda old, new: self._follow_endpoints(group))
            self._nodes.add_handler(self._changed)
            group.create_task(self._services.run(), name="services")
            group.create_task(self._nodes.run(), name="nodes")
        raise AssertionError("informers do not end")

    async def wait_for_sync(self) -> None:
        """Wait until all Services and nodes are known, if there are pools."""
        await self._networks.synced.wait()
        if self._has_pools.is_set():
            await self._services.synced.wait()
            await self._nodes.synced.wait()

    def services(self, subnet: IPv4Network) -> dict[str, services_pb2.Service]:
        """Return the Services with an address of the pools in this subnet, by address."""
        network = self._networks.get("", cluster_network.NAME)
        if network is None or not self._nodes.has_synced:
            return {}
        found = {load_balancer_address(each, network): each for each in self._services.items()}
        return {
            address: each for address, each in found.items() if address and IPv4Address(address) in subnet
        }

    def candidates(self, service: services_pb2.Service, subnet: IPv4Network) -> set[str]:
        """Return the nodes that may hold the address of the Service."""
        nodes = possible_holders(self._nodes.items(), subnet, own_name=self._node_name)
        followed = self._slices.get(key_of(service))
        # With the traffic policy Local, only nodes with a ready endpoint count, once the endpoints are known.
        if followed is None or not followed[0].has_synced:
            return nodes
        return nodes & nodes_with_endpoints(followed[0].items())

    def _network_changed(self, _: object, new: network_pb2.ClusterNetwork | None) -> None:
        if new is not None and new.spec.load_balancer_addresses:
            self._has_pools.set()
        self._on_change()

    def _changed(self, _old: Any, _new: Any) -> None:
        self._on_change()

    def _follow_endpoints(self, group: asyncio.TaskGroup) -> None:
        """Follow the endpoints of the Services with the external traffic policy Local."""
        wanted = {
            key_of(each) for each in self._services.items() if each.spec.external_traffic_policy == "Local"
        }
        for key in self._slices.keys() - wanted:
            self._slices.pop(key)[1].cancel()
        for namespace, name in wanted - self._slices.keys():
            selector = f"{SERVICE_NAME_LABEL}={name}"
            informer = Informer(
                self._client, services_pb2.EndpointSlice, namespace=namespace, label_selector=selector
            )
            informer.add_handler(self._changed)
            task = group.create_task(informer.run(), name=f"endpoints of {namespace}/{name}")
            self._slices[namespace, name] = informer, task
        self._on_change()
