"""Where the howbelet of a node is reached."""

from __future__ import annotations

from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.errors import UnavailableError


def address_of(node: core_pb2.Node) -> str:
    """The address of the node's howbelet. Raises UnavailableError if the node has not reported it."""
    port = node.status.daemon_endpoints.kubelet_endpoint.port
    for address in node.status.addresses:
        if address.type == "InternalIP" and port:
            host = f"[{address.address}]" if ":" in address.address else address.address
            return f"{host}:{port}"
    raise UnavailableError(f"node {node.metadata.name!r} has not reported where its howbelet serves")


def unreachable(node: core_pb2.Node, address: str, details: str) -> UnavailableError:
    """The error for a howbelet that does not answer."""
    ready = conditions.is_true(node.status.conditions, "Ready")
    hint = "" if ready else "; the node is not ready"
    return UnavailableError(
        f"the howbelet of node {node.metadata.name!r} at {address} cannot be reached{hint}: {details}"
    )
