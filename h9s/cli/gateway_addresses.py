"""Chooses the gateway addresses for kubeconfigs and links.

The *usual* address of a gateway is on the host of a replica, at the replica's port plus `GATEWAY_OFFSET`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

from h9s._pb import cluster_pb2, coordination_pb2, network_pb2
from h9s.api.network import cluster_network
from h9s.api.network.virtual_ips import VIRTUAL_IP_LABEL, held_addresses
from h9s.client.access.kubeconfig import GATEWAY_OFFSET, LOCAL_API_HOST, LOCAL_API_OFFSET
from h9s.client.client import Client
from h9s.client.cluster.gateways import Address, list_gateways
from h9s.client.election import NAMESPACE
from h9s.config import is_address
from h9s.errors import CommandError, ForbiddenError, UsageError

_NO_GATEWAY = "no gateway is ready: `h9s up` and `h9s server` start them; use --address to specify one"


class NoGatewayError(CommandError):
    """There is no address for a kubeconfig."""


def is_host_and_port(text: str) -> bool:
    """Return whether the text can follow `https://`, and has a port."""
    return is_address(text) and re.fullmatch(r"([\w.-]+|\[[0-9a-fA-F:.]+\]):[0-9]+", text) is not None


def parse_address(text: str) -> str:
    """Return the value of --address as HOST:PORT. Raises UsageError."""
    address = text.removeprefix("https://").removesuffix("/")
    if not is_host_and_port(address):
        raise UsageError(f"--address: {address!r} is not of the form HOST:PORT")
    return address


async def find_contexts(client: Client, name: str, *, local: bool) -> dict[str, str]:
    """Return the gateway address of each kubeconfig context, by name. A user who may not read the gateways or
    the network gets the usual addresses. Raises NoGatewayError."""
    replicas = (await client.cluster_status()).replicas
    try:
        ready = await list_gateways(client)
        if not ready:
            raise NoGatewayError(_NO_GATEWAY)
        leases = await client.list(coordination_pb2.Lease, NAMESPACE, label_selector=VIRTUAL_IP_LABEL)
        network = await client.get(network_pb2.ClusterNetwork, cluster_network.NAME)
    except ForbiddenError:
        return usual_contexts(name, replicas, local=local)
    return choose_contexts(name, ready, replicas, vip=virtual_address(leases.items, network), local=local)


def usual_contexts(name: str, replicas: Sequence[cluster_pb2.Replica], *, local: bool) -> dict[str, str]:
    """Return the contexts for gateways that are beside the replicas, at their usual ports."""
    usual = _usual_addresses(replicas)
    if not usual:
        raise NoGatewayError(_NO_GATEWAY)
    return choose_contexts(name, list(usual), replicas, vip="", local=local)


def _usual_addresses(replicas: Iterable[cluster_pb2.Replica]) -> dict[Address, str]:
    """Return the usual address of each replica's gateway, with the id of that replica."""
    usual: dict[Address, str] = {}
    for replica in replicas:
        host, _, port = replica.api_address.rpartition(":")
        if port:
            usual[host, int(port) + GATEWAY_OFFSET] = replica.id
    return usual


def virtual_address(leases: Iterable[coordination_pb2.Lease], network: network_pb2.ClusterNetwork) -> str:
    """Return the cluster's virtual address (`--vip`), or "" if there is none.

    The Leases name all addresses that machines hold, including those of LoadBalancer Services. The cluster's
    address is the one that lies outside the pools for LoadBalancers.
    """
    pools = cluster_network.ranges_of(network).load_balancers
    held = held_addresses(leases)
    return next(
        (one for one in held if not any(cluster_network.number_of(one) in pool for pool in pools)), ""
    )


def choose_contexts(
    name: str, ready: Sequence[Address], replicas: Iterable[cluster_pb2.Replica], *, vip: str, local: bool
) -> dict[str, str]:
    """Return the "host:port" of each kubeconfig context, by name. The first one is of a gateway that answers.

    There is one context, called `name`, if a single address reaches all gateways: the machine's local
    address, which `local` asks for, or the virtual address `vip`. Otherwise each gateway gets a context.
    """
    usual = _usual_addresses(replicas)
    # Users who start the processes themselves may choose other ports.
    is_usual = usual.keys() >= set(ready)
    # Use the machine's local address, which forwards to all gateways.
    if local or (is_usual and all(host == LOCAL_API_HOST for host, _ in usual)):
        base_port = min(port for _, port in usual or ready) - GATEWAY_OFFSET
        return {name: f"{LOCAL_API_HOST}:{base_port + LOCAL_API_OFFSET}"}
    if vip:
        return {name: f"{vip}:{ready[0][1]}"}
    # Include the gateways that are down now, because the kubeconfig will need them later.
    addresses = [*ready, *(usual if is_usual else ())]
    return {
        f"{name}-{usual.get((host, port), f'{host}-{port}')}": f"{host}:{port}" for host, port in addresses
    }
