"""Admission of a change to the transport or the trusted networks of the ClusterNetwork. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

from h9s._pb import core_pb2
from h9s._pb.network_pb2 import ClusterNetworkSpec
from h9s.api.network.cluster_network import (
    NODE_FEATURES,
    WIREGUARD,
    connects_pods,
    hindrances,
)
from h9s.errors import RefusedError


def keep(new: ClusterNetworkSpec, old: ClusterNetworkSpec) -> None:
    """Keep the transport of `old` in an update that has none, in place. Older programs and manifests send
    such updates. The trusted networks are then kept too, unless the update names some."""
    if not new.transport:
        new.transport = old.transport
        if not new.trusted_networks:
            new.trusted_networks.extend(old.trusted_networks)


def require_possible(
    new: ClusterNetworkSpec, old: ClusterNetworkSpec, nodes: Iterable[core_pb2.Node]
) -> None:
    """Raise RefusedError if a node could not follow the change."""
    if new.transport == old.transport or new.transport not in NODE_FEATURES:
        return
    nodes = list(filter(connects_pods, nodes))
    reasons = hindrances(nodes, new.transport)
    if new.transport == WIREGUARD:
        reasons += _shared_machines(nodes)
    if reasons:
        raise RefusedError(f"the transport cannot be {new.transport} yet: {'; '.join(reasons)}")


def _shared_machines(nodes: Iterable[core_pb2.Node]) -> list[str]:
    """Return a problem for each machine that has several nodes, because two howbelets cannot both listen on
    WireGuard's port. That is no problem in a cluster of one machine, which needs no tunnel."""
    machines = defaultdict(list)
    for node in nodes:
        address = next((each.address for each in node.status.addresses if each.type == "InternalIP"), "")
        machines[address].append(node.metadata.name)
    shared = [names for names in machines.values() if len(names) > 1 and len(machines) > 1]
    return [f"nodes {', '.join(sorted(names))} share a machine (delete all but one)" for names in shared]
