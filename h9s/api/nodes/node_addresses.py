"""Where a node and its howbelet are reached."""

from __future__ import annotations

from ipaddress import IPv4Network

from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.errors import UnavailableError

#: Annotations that a howbelet keeps on its Node: its public key while the transport is WireGuard, and the
#: addresses other than its own from which its machine sends to other nodes, separated by commas.
WIREGUARD_KEY = "h9s.io/wireguard-key"
SOURCE_ADDRESSES = "h9s.io/source-addresses"
#: How the name of a node's WireGuard device begins.
TUNNEL_PREFIX = "h9w-"


def addresses_of(node: core_pb2.Node) -> list[str]:
    """Return the addresses ("host:port") of the node's howbelet, to be tried in this order.

    With WireGuard, the first one leads through the tunnel, which also reaches a node behind NAT; a server
    that runs no pods has no tunnel. Raises UnavailableError if the node has not reported any.
    """
    port = node.status.daemon_endpoints.kubelet_endpoint.port
    internal_ip = next((each.address for each in node.status.addresses if each.type == "InternalIP"), "")
    if not internal_ip or not port:
        raise UnavailableError(f"node {node.metadata.name!r} has not reported where its howbelet serves")
    if ":" in internal_ip:
        return [f"[{internal_ip}]:{port}"]
    if WIREGUARD_KEY in node.metadata.annotations and node.spec.pod_cidr:
        # A node has the first address of its pod range itself.
        tunnel_ip = IPv4Network(node.spec.pod_cidr).network_address + 1
        return [f"{tunnel_ip}:{port}", f"{internal_ip}:{port}"]
    return [f"{internal_ip}:{port}"]


def address_of(node: core_pb2.Node) -> str:
    """Return the addresses of `addresses_of` as one name for gRPC, which tries them in their order."""
    addresses = addresses_of(node)
    return addresses[0] if len(addresses) == 1 else f"ipv4:{','.join(addresses)}"


def unreachable(node: core_pb2.Node, address: str, details: str) -> UnavailableError:
    """Return the error for a howbelet that does not answer."""
    ready = conditions.is_true(node.status.conditions, "Ready")
    hint = "" if ready else "; the node is not ready"
    address = address.removeprefix("ipv4:").replace(",", " or ")
    return UnavailableError(
        f"the howbelet of node {node.metadata.name!r} at {address} cannot be reached{hint}: {details}"
    )
