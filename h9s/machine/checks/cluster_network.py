"""Judges the cluster's transport and trusted networks against this machine and its settings."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from ipaddress import ip_address

from h9s._pb import core_pb2, network_pb2
from h9s.api.network.cluster_network import (
    DIRECT,
    EVERY_NETWORK,
    NAME,
    WIREGUARD,
    hindrances,
    trusted_networks,
)
from h9s.client.client import Client
from h9s.diagnosis.verdict import Verdict, fault, warning
from h9s.machine_parts.settings import MachineSettings
from h9s.network import wireguard

_EDIT = f"`howbectl edit clusternetwork {NAME}`"


async def read_network(client: Client) -> network_pb2.ClusterNetworkSpec | None:
    """Return the spec of the cluster's network, or None in the cluster's first moments. Raises H9sError."""
    found, _ = await client.look_up(network_pb2.ClusterNetwork, NAME)
    return None if found is None else found.spec


def first_transport(settings: MachineSettings, address: str) -> str:
    """Return the transport of a cluster that a machine with this address founds."""
    is_public = any(ip_address(one).is_global for one in (address, settings.external_address) if one)
    return settings.network.transport or (WIREGUARD if is_public else DIRECT)


def wireguard_findings(transport: str, settings: MachineSettings, *, is_worker: bool) -> Iterator[Verdict]:
    """Yield why this machine cannot connect its pods by this transport. `is_worker` says that pods run
    here, which may also be true of a server."""
    connects_pods = is_worker and settings.runtime == "docker" and settings.pod_network == "cluster"
    if transport == WIREGUARD and connects_pods and (reason := wireguard.unavailable_reason()):
        yield fault("the cluster's transport is wireguard", reason)


def stranded_nodes(nodes: Iterable[core_pb2.Node], transport: str) -> Iterator[Verdict]:
    """Warn of nodes that are in the cluster, but cannot use its transport for pod traffic."""
    for reason in hindrances(nodes, transport):
        remedy = (
            f"until then, its pods may not reach the others over {transport}: cordon it with `howbectl "
            "cordon`"
        )
        yield warning(reason, remedy)


def ignored_settings(
    wanted: network_pb2.ClusterNetworkSpec, found: network_pb2.ClusterNetworkSpec, *, is_warning: bool = True
) -> Iterator[Verdict]:
    """Yield the network settings of this machine (`wanted`) that differ from the cluster's (`found`). They
    have no effect, because they apply only when a cluster is founded. Without `is_warning`, the findings are
    faults."""
    remedy = f"this setting applies only to a new cluster: leave it out, or change the cluster with {_EDIT}"
    transport = found.transport or DIRECT
    if wanted.transport not in ("", transport):
        yield (warning if is_warning else fault)(
            f"the cluster's transport is {transport}, not {wanted.transport}", remedy
        )
    trusted = sorted(map(str, trusted_networks(found)))
    if wanted.trusted_networks and set(wanted.trusted_networks) != set(trusted):
        asked = ", ".join(wanted.trusted_networks)
        yield (warning if is_warning else fault)(
            f"the cluster trusts {', '.join(trusted) or 'no network'}, not {asked}", remedy
        )


def openness_findings(found: network_pb2.ClusterNetworkSpec) -> Iterator[Verdict]:
    """Warn of a cluster that trusts everybody, as those that older versions founded do."""
    if EVERY_NETWORK in map(str, trusted_networks(found)):
        yield warning(
            "anyone who adds a route to a node can reach all pods and cluster IPs",
            f"run {_EDIT}, and list in trustedNetworks only the networks that should have access, or none",
        )
