"""Scores the suitable nodes for a pod. The best one meets the pod's preferences and has the least load.

Preferences weigh more than load, as with Kubernetes' default weights: a node that meets them is chosen even
if another one is emptier.
"""

from __future__ import annotations

from typing import NamedTuple

from h9s.placement.node import ObservedNode
from h9s.placement.pod_requirements import PodRequirements
from h9s.placement.taints import PREFER_NO_SCHEDULE, tolerates

#: The cost of a node that meets none of the preferred node affinity. 1 is the cost of a fully loaded node.
UNMET_PREFERENCE_COST = 2.0
#: The cost of each taint PreferNoSchedule that the pod does not tolerate.
PREFER_NO_SCHEDULE_COST = 3.0
#: The cost of a node that is not ready or is cordoned, and can take the pod only because it tolerates that.
NOT_READY_COST = 10.0


class Score(NamedTuple):
    """The score of a node for a pod. Lower is better, and the name makes the order of equal nodes
    definite."""

    cost: float
    pod_count: int
    name: str


def score(requirements: PodRequirements, node: ObservedNode) -> Score:
    """Return the node's score. Among nodes of equal cost, the one with fewer pods is better.

    The cost is the load that the node would have with the pod, plus the cost of unmet preferences. The load
    is the mean of the requested fractions of its cpu and memory.
    """
    # In the "nonzero" amounts, a pod that requests nothing counts with a small amount.
    held, own = node.nonzero_requested, requirements.nonzero_requests
    cpu = _fraction(held.cpu_millis + own.cpu_millis, node.allocatable.cpu_millis)
    memory = _fraction(held.memory_bytes + own.memory_bytes, node.allocatable.memory_bytes)
    cost = (cpu + memory) / 2
    if requirements.preferences or node.taints or node.not_ready or node.unschedulable:
        cost += _preference_cost(requirements, node)
    return Score(cost, node.pod_count, node.name)


def _preference_cost(requirements: PodRequirements, node: ObservedNode) -> float:
    cost = NOT_READY_COST if node.not_ready or node.unschedulable else 0.0
    for taint in node.taints:
        if taint.effect == PREFER_NO_SCHEDULE and not any(
            tolerates(each, taint) for each in requirements.tolerations
        ):
            cost += PREFER_NO_SCHEDULE_COST
    total = sum(each.weight for each in requirements.preferences)
    if total:
        met = sum(
            each.weight for each in requirements.preferences if each.term.matches(node.name, node.labels)
        )
        cost += UNMET_PREFERENCE_COST * (total - met) / total
    return cost


def _fraction(used: int, allocatable: int) -> float:
    """Return the fraction of a resource that is used. A node that has none of it counts as full."""
    return used / allocatable if allocatable > 0 else 1.0
