"""Finds the endpoints that can see a client's own address, for Services with `h9s.io/client-address`. No
I/O.

These are the endpoints on this machine, and the pods that the client tunnel leads to (see
`nftables.client_chains`). Clients from outside are not forwarded to any other endpoint, because that
would see a node's address, and its allow-list could mistake the client for one in the local network. If the
Service only prefers to keep the addresses, such an endpoint makes it an ordinary Service instead.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network

from h9s._pb.core_pb2 import Node
from h9s.api.cluster.components import forwards_in_userspace
from h9s.api.network.client_addresses import OPTIONAL_FEATURE
from h9s.api.network.cluster_network import WIREGUARD, connects_pods
from h9s.api.nodes.node_addresses import SOURCE_ADDRESSES
from h9s.proxy.endpoints import is_ipv4
from h9s.proxy.service_rules import AddressKind, ClientPaths, EndpointAddress, EndpointGroup, ServiceRules

_WHO_SEES_THEM = "on other machines, only pods of the cluster's pod network do, and not in the mode userspace"


def paths_of(own_names: Collection[str], nodes: Iterable[Node], transport: str) -> ClientPaths:
    """Return the paths of the machine that runs the nodes with these names."""
    nodes = sorted(nodes, key=lambda node: node.metadata.name)
    others = [node for node in nodes if node.metadata.name not in own_names]
    own: IPv4Address | None = None
    peers, older_peers = [], set()
    ends: dict[str, IPv4Address] = {}
    for node in nodes:
        # Only nodes with an IPv4 pod range that use the cluster's transport have an end of the tunnel.
        if "." not in node.spec.pod_cidr or not connects_pods(node):
            continue
        name, pods = node.metadata.name, IPv4Network(node.spec.pod_cidr)
        # A machine's end of the tunnel is the gateway of its first node's pod range, `pods[1]`. Nodes with
        # the same address are on one machine, except with WireGuard, where two machines may have the same
        # address.
        address = next((each.address for each in node.status.addresses if each.type == "InternalIP"), name)
        end = ends.setdefault(name if transport == WIREGUARD else address, pods[1])
        if name in own_names:
            own = end
        elif not forwards_in_userspace(node):
            # Only a proxy with nftables sets up its end.
            peers.append((pods, end))
            if OPTIONAL_FEATURE not in node.status.declared_features:
                older_peers.add(pods)
    return ClientPaths(
        own_end=own,
        # A machine without an end of its own has no peers, and nodes that share its end need no tunnel.
        peers=tuple((pods, end) for pods, end in peers if own not in (None, end)),
        older_peers=frozenset(older_peers),
        node_sources=_sources(others),
    )


def _sources(nodes: Iterable[Node]) -> frozenset[str]:
    """Return all addresses from which these nodes send."""
    found: set[str] = set()
    for node in nodes:
        found.update(each.address for each in node.status.addresses)
        found.update(node.metadata.annotations.get(SOURCE_ADDRESSES, "").split(","))
        if "." in node.spec.pod_cidr:
            found.add(str(IPv4Network(node.spec.pod_cidr)[1]))
    return frozenset(filter(is_ipv4, found))


def keeping_addresses(
    rules: ServiceRules, paths: ClientPaths, local: Collection[str], *, is_required: bool
) -> ServiceRules:
    """Return the rules of a Service that keeps clients' addresses. `local` are its endpoints on this
    machine."""
    ranges = [pods for pods, _ in paths.peers if is_required or pods not in paths.older_peers]

    def is_reached(endpoint: EndpointAddress) -> bool:
        address = IPv4Address(endpoint.address)
        return endpoint.address in local or any(address in pods for pods in ranges)

    frontends, left_out = [], set[str]()
    for each in rules.frontends:
        if each.kind is AddressKind.CLUSTER_IP:
            frontends.append(each)
            continue
        reached = EndpointGroup(each.external.only_local, tuple(filter(is_reached, each.external.endpoints)))
        left_out.update(
            endpoint.address for endpoint in set(each.external.endpoints) - set(reached.endpoints)
        )
        frontends.append(
            replace(
                each, external=reached, keeps_client_address=True, may_hide_client_address=not is_required
            )
        )
    if not left_out:
        return replace(rules, frontends=tuple(frontends))
    listed = ", ".join(sorted(left_out)[:5])
    if is_required:
        warning = f"clients from outside are not forwarded to {listed}, which would not see their addresses"
        return replace(rules, frontends=tuple(frontends), client_warning=f"{warning}: {_WHO_SEES_THEM}")
    warning = f"pods see the node's address, because {listed} cannot see those of clients"
    return replace(rules, client_warning=f"{warning}: {_WHO_SEES_THEM}")
