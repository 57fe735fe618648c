"""How a pod is told to move, and the ConfigMap that makes the cluster rebalance by itself. Pure."""

from __future__ import annotations

import copy

from h9s._pb import core_pb2
from h9s.api.workloads import pods

#: On a pod that is to move: its own uid, so that no template or copy can carry the mark.
MOVE = "h9s.io/move"
#: On a moving pod once its replacement is created, so that there is only one.
MOVE_STARTED = "h9s.io/move-started"
#: On the pod that takes its place: the node that was left.
MOVED_FROM = "h9s.io/moved-from"
#: On a pod whose move was given up: when, in seconds since 1970, then a space and why.
MOVE_FAILED = "h9s.io/move-failed"

NAMESPACE, NAME = "kube-system", "h9s-rebalance"
#: On that ConfigMap: the last return of a machine, and how many pods have moved for it.
PROGRESS = "h9s.io/rebalanced"


def marked_to_move(pod: core_pb2.Pod) -> core_pb2.Pod:
    """Return a copy of the pod that is marked to move."""
    changed = copy.deepcopy(pod)
    changed.metadata.annotations[MOVE] = pod.metadata.uid
    for name in (MOVE_STARTED, MOVE_FAILED):
        changed.metadata.annotations.pop(name, "")
    return changed


def is_marked_to_move(pod: core_pb2.Pod) -> bool:
    """Return whether the pod was told to move."""
    return pod.metadata.annotations.get(MOVE) == pod.metadata.uid


def is_moving(pod: core_pb2.Pod) -> bool:
    """Return whether the next move has to wait for this pod, which was told to move and has not stopped
    yet."""
    return is_marked_to_move(pod) and not (
        pods.is_terminal(pod) or pods.is_deleted_for_good(pod) or pods.is_on_lost_node(pod)
    )


def last_failure(pod: core_pb2.Pod) -> tuple[int, str]:
    """Return when and why the pod's move was given up; 0 and "" if none was."""
    when, _, why = pod.metadata.annotations.get(MOVE_FAILED, "").partition(" ")
    return (int(when), why) if when.isdecimal() and len(when) < 12 else (0, "")
