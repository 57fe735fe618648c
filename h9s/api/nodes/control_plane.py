"""Which Nodes get the label of the control plane. Pure."""

from __future__ import annotations

from ipaddress import ip_address

from h9s._pb.cluster_pb2 import ClusterStatusResponse
from h9s._pb.core_pb2 import Node
from h9s.api.cluster.components import CONTROL_PLANE_LABEL
from h9s.api.stacks.stack_labels import SERVER_LABEL
from h9s.syntax.addresses import host_of, is_ip


def lacks_label(node: Node, status: ClusterStatusResponse) -> bool:
    """Return whether the Node is a server's, and does not have the control plane's label with any value.

    `SERVER_LABEL` alone does not prove that it is a server's, because any node can give itself that label. So
    the Node must also have the name of one of the replicas in `status`, unless all replicas are on one
    machine.
    """
    if CONTROL_PLANE_LABEL in node.metadata.labels or SERVER_LABEL not in node.metadata.labels:
        return False
    hosts = {each.id: host_of(each.api_address) for each in status.replicas}
    is_local = bool(hosts) and all(is_ip(host) and ip_address(host).is_loopback for host in hosts.values())
    return is_local or node.metadata.name in hosts
