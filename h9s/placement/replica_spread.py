"""Spreads the pods of one controller over the nodes, so that a lost node takes few of them.

Applies to pods without topology spread constraints.
"""

from __future__ import annotations

from h9s._pb import core_pb2
from h9s.api.objects import eventual_controller_of

#: What a node with very many pods of the controller costs at most; the first one makes up half of it. 1 is
#: the cost of a fully loaded node.
_MAX_COST = 1.0


def spread_owner_of(pod: core_pb2.Pod) -> str:
    """Return the uid of the controller whose pods this one is spread with; "" if it has no controller, or has
    topology spread constraints."""
    if pod.spec.topology_spread_constraints:
        return ""
    controller = eventual_controller_of(pod)
    return controller.uid if controller is not None else ""


def spread_cost(count: int) -> float:
    """Return the cost of a node with so many pods of the controller. It grows ever more slowly, so that with
    many pods the load of the nodes decides."""
    return _MAX_COST * count / (count + 1)
