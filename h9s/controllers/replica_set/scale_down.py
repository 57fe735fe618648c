"""Which pods a ReplicaSet deletes first when it is scaled down.

Kubernetes' order: not assigned to a node, then pending, then not ready, then of lower deletion cost,
then on the node with most of the replicas, then ready for the shorter time, restarted more often,
newer. The replicas per node are counted again after each choice, so that the remaining replicas stay spread.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from itertools import groupby
from operator import itemgetter

from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.api.workloads import pods
from h9s.clock import seconds_of

DELETION_COST_ANNOTATION = "controller.kubernetes.io/pod-deletion-cost"

_PHASE_ORDER = {pods.PENDING: 0, "": 0, pods.UNKNOWN: 1, pods.RUNNING: 2}


def pods_to_delete(active: Sequence[core_pb2.Pod], count: int) -> list[core_pb2.Pod]:
    """Return the `count` pods to delete, or all if there are fewer. The order of `active` does not matter."""
    per_node = Counter(pod.spec.node_name for pod in active if pod.spec.node_name)
    chosen: list[core_pb2.Pod] = []
    for _, alike in groupby(sorted(active, key=_deletion_order), key=_deletion_order):
        # Among pods that are alike, the one on the fullest node goes first. Each pod is ranked by how many
        # replicas its node has when its turn comes, that is, after the younger ones of that node have gone.
        ranked = []
        for age, pod in sorted(((_age(pod), pod) for pod in alike), key=itemgetter(0)):
            ranked.append(((-per_node[pod.spec.node_name], age), pod))
            per_node[pod.spec.node_name] -= 1
        chosen += (pod for _, pod in sorted(ranked, key=itemgetter(0)))
        if len(chosen) >= count:
            break
    return chosen[:count]


def _deletion_order(pod: core_pb2.Pod) -> tuple[bool, int, bool, int]:
    """Return the key that sorts pods for deletion. Pods with lower values are deleted first."""
    return (
        bool(pod.spec.node_name),
        _PHASE_ORDER.get(pod.status.phase, 2),
        pods.is_ready(pod),
        _deletion_cost(pod),
    )


def _age(pod: core_pb2.Pod) -> tuple[float, int, float, str]:
    """Return the key that breaks ties between pods with the same `_deletion_order`, on nodes with equally
    many. Lower values are deleted first."""
    ready = conditions.get(pod.status.conditions, "Ready")
    ready_since = seconds_of(ready.last_transition_time) if ready and ready.status == "True" else 0.0
    restarts = max((status.restart_count for status in pod.status.container_statuses), default=0)
    return (-ready_since, -restarts, -seconds_of(pod.metadata.creation_timestamp), pod.metadata.name)


def _deletion_cost(pod: core_pb2.Pod) -> int:
    """Return the value of the annotation; 0 if it is missing or not a number."""
    try:
        return int(pod.metadata.annotations.get(DELETION_COST_ANNOTATION) or "0")
    except ValueError:
        return 0
