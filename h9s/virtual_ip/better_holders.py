"""Decides whether another server would serve the control plane's virtual address better than this one.

That address leads to the gateway, to Ingresses and to published ports. Moving it breaks every open
connection. So a server with a fault gives it up only for a server on which all of these work. If every
server has a fault, the address stays where it is.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable

from h9s._pb.core_pb2 import Node
from h9s.api import conditions
from h9s.api.cluster.components import INGRESS_CONTROLLER_READY, READY, SERVICE_PROXY_READY, is_lost


def why_others_serve_better(
    own_name: str,
    nodes: Collection[Node],
    *,
    ready_gateways: Collection[str],
    has_ingress: bool,
    is_haproxy_serving: Callable[[], bool],
) -> str:
    """Return why this server should leave the address to another one, or "".

    `nodes` are the Nodes of all servers, and `ready_gateways` the IP addresses of the gateways that are
    ready. `has_ingress` says whether this server is meant to serve Ingresses.
    """
    own = next((node for node in nodes if node.metadata.name == own_name), None)
    if own is None:
        return ""
    # A condition is missing until its component has reported for the first time, which is no fault.
    statuses = {condition.type: condition.status for condition in own.status.conditions}
    ingress = statuses.get(INGRESS_CONTROLLER_READY) if has_ingress else None
    if is_lost(own):
        failing = "node"
    elif statuses.get(SERVICE_PROXY_READY) in ("False", "Unknown"):
        failing = "proxy"
    # An HAProxy that has rejected a new configuration goes on serving the last one.
    elif ingress == "Unknown" or (ingress == "False" and not is_haproxy_serving()):
        failing = "Ingress"
    else:
        return ""
    needed = [READY, SERVICE_PROXY_READY]
    if has_ingress:
        needed.append(INGRESS_CONTROLLER_READY)
    for node in nodes:
        if _has_all(node, needed) and _has_gateway(node, ready_gateways):
            return f"this server's {failing} is not working, but that of {node.metadata.name} is"
    return ""


def _has_all(node: Node, kinds: Iterable[str]) -> bool:
    return all(conditions.is_true(node.status.conditions, kind) for kind in kinds)


def _has_gateway(node: Node, ready_gateways: Collection[str]) -> bool:
    return any(each.type == "InternalIP" and each.address in ready_gateways for each in node.status.addresses)
