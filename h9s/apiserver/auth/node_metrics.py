"""Which certificate a node may get for serving its metrics. Pure.

Prometheus expects a certificate of the cluster's authority for the node's IP address, and kubectl expects the
same of a gateway. A node can write any address into its Node, and could then pose as a gateway. So its
certificate is only for the address that it calls from, and never for one at which clients expect a gateway.
"""

from __future__ import annotations

from h9s._pb.cluster_pb2 import ClusterStatusResponse
from h9s._pb.cluster_settings_pb2 import ClusterSettings
from h9s._pb.core_pb2 import Node
from h9s._pb.network_pb2 import ClusterNetwork
from h9s.api.cluster import cluster_settings
from h9s.api.network import cluster_network
from h9s.apiserver.auth.authorization import forbidden
from h9s.apiserver.stored_objects import find
from h9s.pki import ROLE_NODE, Identity
from h9s.store.protocol import View
from h9s.syntax.addresses import host_of


def authorize_serving(caller: Identity) -> None:
    """Raise ForbiddenError unless the caller is a node."""
    if caller.role != ROLE_NODE:
        raise forbidden(caller, "serve the metrics of a node")


def authorize_address(node: Identity, status: ClusterStatusResponse, view: View) -> None:
    """Raise ForbiddenError if the node calls from an address of the gateways of other machines."""
    hosts = {each.id: host_of(each.api_address) for each in status.replicas}
    # A server may have a certificate for its own address. A call from this replica's address is allowed too,
    # because only a program on this very machine can make it.
    if node.source in (hosts.get(node.name), hosts.get(status.replica_id)):
        return
    reserved = set(hosts.values())
    for server in filter(None, (find(view, Node, "", name) for name in hosts)):
        reserved.update(each.address for each in server.status.addresses)
    if settings := find(view, ClusterSettings, "", cluster_settings.NAME):
        reserved.add(settings.spec.machine_defaults.vip)
    if network := find(view, ClusterNetwork, "", cluster_network.NAME):
        reserved.add(cluster_network.ranges_of(network).kubernetes_address)
    if node.source in reserved:
        raise forbidden(node, f"have a certificate for {node.source}, which is an address of the servers")
