"""What components agree on so that a Service's pods see the addresses of its clients."""

from __future__ import annotations

from h9s._pb import core_pb2

NODE_FEATURE = "ClientAddresses"
#: How the name of the client tunnel's device begins. Firewalls treat it like the pods' overlay, `h9v-…`.
DEVICE_PREFIX = "h9v-k"


def hides_clients(node: core_pb2.Node) -> bool:
    """Return whether the node runs an older h9s, which gives every client the node's address."""
    return bool(node.status.node_info.kubelet_version) and NODE_FEATURE not in node.status.declared_features
