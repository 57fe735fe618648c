"""How a pod is told to move, and the ConfigMap that makes the cluster rebalance by itself. Pure."""

from __future__ import annotations

import copy
from dataclasses import dataclass

from h9s._pb import config_pb2, core_pb2, meta_pb2
from h9s.api import pods
from h9s.errors import InvalidError
from h9s.syntax.durations import parse_duration

#: On a pod that is to move: its own uid, so that no template or copy can carry the order.
MOVE = "h9s.io/move"
#: On a moving pod once its replacement is created, so that there is only one.
MOVE_STARTED = "h9s.io/move-started"
#: On the pod that takes its place: the node that was left.
MOVED_FROM = "h9s.io/moved-from"
#: On a pod whose move was given up: when, in seconds since 1970, then a space and why.
MOVE_FAILED = "h9s.io/move-failed"

NAMESPACE, NAME = "kube-system", "h9s-rebalance"
_FLAGS = {"true": True, "false": False}


def ordered_to_move(pod: core_pb2.Pod) -> core_pb2.Pod:
    """A copy of the pod with the order."""
    changed = copy.deepcopy(pod)
    changed.metadata.annotations[MOVE] = pod.metadata.uid
    for name in (MOVE_STARTED, MOVE_FAILED):
        changed.metadata.annotations.pop(name, "")
    return changed


def has_order(pod: core_pb2.Pod) -> bool:
    """Whether the pod was told to move."""
    return pod.metadata.annotations.get(MOVE) == pod.metadata.uid


def is_moving(pod: core_pb2.Pod) -> bool:
    """Whether the next move has to wait for this pod: it has the order, and has not stopped yet."""
    return has_order(pod) and not (
        pods.is_terminal(pod) or pods.is_deleted_for_good(pod) or pods.is_on_lost_node(pod)
    )


def last_failure(pod: core_pb2.Pod) -> tuple[int, str]:
    """When and why the pod's move was given up; 0 and "" if none was."""
    when, _, why = pod.metadata.annotations.get(MOVE_FAILED, "").partition(" ")
    return (int(when), why) if when.isdecimal() and len(when) < 12 else (0, "")


@dataclass(frozen=True)
class Setting:
    """What may move, and how much."""

    #: For how many seconds a node must have been ready to get a pod.
    after: float = 0.0
    #: 0: no limit.
    max_moves: int = 0
    single_replicas: bool = False
    with_volumes: bool = False

    @classmethod
    def of(cls, stored: config_pb2.ConfigMap) -> Setting:
        """Raises InvalidError."""
        data = {key: value.strip() for key, value in stored.data.items()}
        try:
            found = cls(
                parse_duration(data.pop("after")),
                int(data.pop("maxMoves", "0")),
                _FLAGS[data.pop("singleReplicas", "false")],
                _FLAGS[data.pop("withVolumes", "false")],
            )
        except (KeyError, ValueError):
            found = None
        if found is None or data or found.after < 0 or found.max_moves < 0:
            raise InvalidError(
                f"the ConfigMap {NAMESPACE}/{NAME} takes the keys after (a duration), maxMoves (a number),"
                " singleReplicas and withVolumes (true or false): write it with `howbectl rebalance --auto`"
            )
        return found

    def as_config_map(self) -> config_pb2.ConfigMap:
        """The ConfigMap that holds it."""
        data = {
            "after": f"{self.after:.0f}s",
            "maxMoves": str(self.max_moves),
            "singleReplicas": str(self.single_replicas).lower(),
            "withVolumes": str(self.with_volumes).lower(),
        }
        return config_pb2.ConfigMap(metadata=meta_pb2.ObjectMeta(name=NAME, namespace=NAMESPACE), data=data)
