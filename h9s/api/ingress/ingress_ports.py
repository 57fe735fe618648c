"""Who owns ports 80 and 443: howbe-ingress or a stack's own proxy, whichever had them first. Pure."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable

from h9s._pb.core_pb2 import Node
from h9s._pb.network_pb2 import ClusterNetwork
from h9s._pb.services_pb2 import Service
from h9s.api import conditions
from h9s.api.cluster.components import INGRESS_CONTROLLER_READY
from h9s.api.network.services import load_balancer_address, uses_builtin_load_balancer
from h9s.api.objects import key_of
from h9s.api.stacks.stack_labels import requires_client_address

WEB_PORTS = (80, 443)
#: On Nodes: the ports of howbe-ingress, separated by commas; `none` if it is off, or leaves them to a proxy.
PORTS_ANNOTATION, NO_PORTS = "h9s.io/ingress-ports", "none"
TURN_OFF_INGRESS = (
    "turn the Ingress off on each machine that has it, with `h9s server --install --no-ingress`"
    " (`h9s agent` on a worker) and then `systemctl restart h9s`"
)
FREE_THE_PORTS = "choose --no-ingress, or first remove that proxy or give it other ports"


def ingress_ports(node: Node) -> set[int]:
    """Return the TCP ports that howbe-ingress holds on this node, or takes again as soon as it can."""
    if (announced := node.metadata.annotations.get(PORTS_ANNOTATION)) is not None:
        return {int(port) for port in re.findall(r"[0-9]{1,5}", announced)}
    # A Node that 0.3.0 or earlier has stored announces nothing. Its condition stays Unknown after
    # howbe-ingress was turned off.
    condition = conditions.get(node.status.conditions, INGRESS_CONTROLLER_READY)
    return set(WEB_PORTS) if condition is not None and condition.status != "Unknown" else set()


def has_given_up_ports(node: Node) -> bool:
    """Return whether the node has said that no howbe-ingress listens there."""
    return node.metadata.annotations.get(PORTS_ANNOTATION) == NO_PORTS


def taken_by_proxy(
    ports: Collection[int], services: Iterable[Service], network: ClusterNetwork | None
) -> str:
    """Return a clause that names the proxy which publishes one of these ports at the nodes' addresses, or
    ""."""
    # A deploy marks the published Services of a stack's proxy as requiring the client's address.
    for service in sorted(filter(requires_client_address, services), key=key_of):
        pool_address = "" if network is None else load_balancer_address(service, network)
        is_at_nodes = not pool_address or any(
            each.ip != pool_address for each in service.status.load_balancer.ingress
        )
        taken = [
            each.port for each in service.spec.ports if each.port in ports and each.protocol in ("", "TCP")
        ]
        if taken and is_at_nodes and uses_builtin_load_balancer(service.spec):
            return f"port {min(taken)} belongs to the proxy behind the Service {'/'.join(key_of(service))}"
    return ""
