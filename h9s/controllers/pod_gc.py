"""Deletes the oldest terminated pods if there are too many. The others are kept for their logs and status.

It also removes the deleted pods of a lost node that a person has declared out of service.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import ClassVar

from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.api.cluster.components import READY
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller, Watch
from h9s.controllers.decision import BATCH_SIZE, NOTHING_TO_DO, Decision, EventNote, first_batch

#: The key for all terminated pods. The other keys are names of nodes, and no node can have this name.
_EVERYTHING = "ended pods"
#: With this taint, a person confirms that a machine is off.
OUT_OF_SERVICE = "node.kubernetes.io/out-of-service"


def decide(ended: Sequence[core_pb2.Pod], threshold: int) -> Decision:
    """Delete the oldest of the terminated pods if there are more than `threshold`."""
    surplus = len(ended) - threshold
    if surplus <= 0:
        return Decision()
    oldest = sorted(ended, key=lambda pod: (pod.metadata.creation_timestamp.seconds, pod.metadata.name))
    to_delete = oldest[: min(surplus, BATCH_SIZE)]
    return Decision(tuple(operations.delete(pod, grace_period_seconds=0) for pod in to_delete))


def decide_for_node(node: core_pb2.Node | None, members: Iterable[core_pb2.Pod]) -> Decision:
    """Remove the deleted pods of a node that is out of service, since it cannot confirm that they stopped."""
    if node is None or not _is_out_of_service(node):
        return NOTHING_TO_DO
    waiting = first_batch([pod for pod in members if _awaits_its_node(pod)])
    if not waiting:
        return NOTHING_TO_DO
    message = f"node {node.metadata.name} is out of service, so the pod is considered terminated"
    return Decision(
        (operations.unchanged(node), *(operations.delete(pod, grace_period_seconds=0) for pod in waiting)),
        tuple(EventNote(pod, "Warning", "NodeOutOfService", message) for pod in waiting),
        requeue_after=0.0,
    )


def _is_out_of_service(node: core_pb2.Node) -> bool:
    is_tainted = any(taint.key == OUT_OF_SERVICE for taint in node.spec.taints)
    return is_tainted and not conditions.is_true(node.status.conditions, READY)


def _awaits_its_node(pod: core_pb2.Pod) -> bool:
    """Return whether the pod is deleted, and its node has yet to stop it."""
    return pod.metadata.HasField("deletion_timestamp") and not pods.is_deleted_for_good(pod)


class PodGarbageCollector(Controller[str]):
    """Deletes terminated pods, and those of nodes that are out of service. It has one key for all terminated
    pods, and its other keys are the names of nodes."""

    name: ClassVar[str] = "podgc"
    workers: ClassVar[int] = 1

    def __init__(self, cluster: Cluster, *, threshold: int) -> None:
        super().__init__(cluster)
        self._threshold = threshold

    def watches(self) -> Sequence[Watch[str]]:
        return Watch(self._cluster.pods, _keys), Watch(self._cluster.nodes, _keys_of_node)

    async def decide(self, key: str) -> Decision:
        if key != _EVERYTHING:
            return decide_for_node(self._cluster.nodes.get("", key), self._cluster.pods_by_node.get(key))
        # This index has the terminated pods under True.
        return decide(self._cluster.pods_by_end.get(True), self._threshold)


def _keys(old: core_pb2.Pod | None, new: core_pb2.Pod | None) -> Iterable[str]:
    """Yield `_EVERYTHING` for any change of a terminated pod, and the node of a deleted pod that has yet to
    stop."""
    either = old if new is None else new
    if either is not None and pods.is_terminal(either):
        yield _EVERYTHING
    if new is not None and _awaits_its_node(new):
        yield new.spec.node_name


def _keys_of_node(_: core_pb2.Node | None, new: core_pb2.Node | None) -> Iterable[str]:
    return (new.metadata.name,) if new is not None and _is_out_of_service(new) else ()
