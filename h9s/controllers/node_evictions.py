"""Decides which pods of a node are marked not ready, evicted or deleted, and when. Pure.

A pod that no other node could run is not evicted for its node's state: that would only restart it when the
node is back. A pod that its howbelet has given up, because the container runtime is away, is evicted alone.
"""

from __future__ import annotations

import copy
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, TypeAlias

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, core_pb2, meta_pb2, placement_pb2, volumes_pb2
from h9s.api import conditions
from h9s.api.cluster.components import (
    HOWBELET_STOPPED,
    NODE_SHUTDOWN,
    READY,
    RUNTIME_READY,
    RUNTIME_UNAVAILABLE,
)
from h9s.api.details import NO_DETAILS, Details
from h9s.api.objects import controller_of, key_of
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.controllers import lost_pods
from h9s.controllers.decision import NOTHING_TO_DO, Decision, EventNote, first_batch
from h9s.placement import taints

_NODE_NOT_READY = "NodeNotReady"
_BY_TAINT = "DeletionByTaintManager"
_NODE_GONE = "DeletionByPodGC"
#: By default, how long pods stay on a node that is not ready.
EVICTION_SECONDS = 5.0
#: How long pods stay on a machine that responds although its howbelet has stopped, as in Kubernetes.
STOPPED_SECONDS = 300.0
#: How long critical pods stay on a machine that shuts down: its howbelet ends them after the others.
_SHUTDOWN_SECONDS = 60.0
#: Key and value of a taint with effect NoExecute.
TaintKey: TypeAlias = tuple[str, str]


@dataclass(frozen=True)
class ObservedNode:
    """A node and the pods that are bound to it. `node` is None if it does not exist.

    Times are monotonic seconds. `not_ready_since`: None while the node is ready. `timeout_since`: since
    when this process leads and any node has been ready; earlier time does not count. `tainted_since`: when
    each NoExecute taint was first seen. `bound_since`: when each pod, by uid, was first seen bound.
    """

    name: str
    node: core_pb2.Node | None
    pods: tuple[core_pb2.Pod, ...]
    now: float
    not_ready_since: float | None
    timeout_since: float
    #: Whether any node is ready. If none is, the cause is probably not the nodes, and no node could take
    #: the pods.
    any_ready: bool
    eviction_timeout_seconds: float
    tainted_since: Mapping[TaintKey, float] = field(default_factory=dict)
    bound_since: Mapping[str, float] = field(default_factory=dict)
    #: Uids of pods that were already marked not ready since the node became not ready.
    marked: frozenset[str] = frozenset()
    #: The current time, for conditions.
    time: Timestamp = field(default_factory=Timestamp)
    #: While the node is not ready: the volumes of its pods that no other node can use.
    volumes: tuple[volumes_pb2.PersistentVolume, ...] = ()
    #: Meanwhile also the uids of the pods whose replicated volume has its primary here: they go when that
    #: does. And those among them for which a ready peer says that it is still connected.
    with_primary: frozenset[str] = frozenset()
    connected: frozenset[str] = frozenset()
    #: When each pod, by uid, was first seen given up by its howbelet.
    given_up_since: Mapping[str, float] = field(default_factory=dict)
    #: The uids of pods that no other node could run, if that matters; and of those that were told so since
    #: the node became not ready.
    staying: frozenset[str] = frozenset()
    told: frozenset[str] = frozenset()


class _Eviction(NamedTuple):
    """When to evict a pod, in monotonic seconds, and why."""

    due: float
    reason: str
    message: str
    #: False: the pod only gets the explanation.
    deletes: bool = True
    details: Details = NO_DETAILS


def decide(observed: ObservedNode) -> Decision:
    """One commit for one batch of pods. Its changes enqueue the node again. The commit fails if the node
    has changed, so no pod is evicted from a node that has just become ready."""
    if observed.node is None:
        return _delete_orphaned_pods(observed)
    if is_ready(observed.node) and not observed.node.spec.taints and not observed.given_up_since:
        return NOTHING_TO_DO
    if observed.not_ready_since is not None and observed.any_ready:
        unmarked = [
            pod
            for pod in observed.pods
            if _gets_traffic(pod) and pod.metadata.uid not in observed.marked and not pods.is_terminal(pod)
            if pod.metadata.uid not in observed.connected
        ]
        if unmarked:
            return _mark_not_ready(observed, observed.node, first_batch(unmarked))
    evictions = [
        (eviction, pod)
        for pod in observed.pods
        if not pods.is_terminal(pod)
        if (eviction := _eviction(observed, observed.node, pod)) is not None
    ]
    due = [(eviction, pod) for eviction, pod in evictions if eviction.due <= observed.now]
    if due:
        batch = first_batch([pod for _, pod in due])
        return _evict(observed, observed.node, due[: len(batch)])
    wait = min((eviction.due - observed.now for eviction, _ in evictions), default=None)
    return Decision(requeue_after=wait) if wait is not None else NOTHING_TO_DO


def eviction_order(pod: core_pb2.Pod) -> tuple[int, str, str]:
    """Pods are replaced in about this order, so that important ones need not preempt those before them."""
    return -pod.spec.priority, *key_of(pod)


def no_execute_taints(node: core_pb2.Node) -> list[placement_pb2.Taint]:
    """Return the node's taints with effect NoExecute."""
    return [taint for taint in node.spec.taints if taint.effect == taints.NO_EXECUTE]


def _eviction(observed: ObservedNode, node: core_pb2.Node, pod: core_pb2.Pod) -> _Eviction | None:
    """Return the earliest eviction of the pod; None if it stays."""
    is_deleted = pod.metadata.HasField("deletion_timestamp")
    if observed.not_ready_since is not None and pod.status.phase == pods.PENDING and pods.is_pinned(pod):
        # Its successor would be there at once, and so on without end.
        return None
    found = [] if is_deleted else [_taint_eviction(observed, taint, pod) for taint in no_execute_taints(node)]
    # A pod that was deleted before only needs the explanation why no other one takes its place.
    is_done = is_deleted and (
        pod.status.reason == pods.NODE_LOST or not lost_pods.obstacle(pod, observed.volumes)
    )
    if observed.not_ready_since is not None and observed.any_ready and not is_done:
        found.append(_not_ready_eviction(observed, node, observed.not_ready_since, pod))
    if not is_deleted:
        found.append(_given_up_eviction(observed, pod))
    return min((end for end in found if end is not None), default=None)


def _taint_eviction(
    observed: ObservedNode, taint: placement_pb2.Taint, pod: core_pb2.Pod
) -> _Eviction | None:
    seconds = taints.seconds_tolerated(pod.spec.tolerations, (taint,))
    if seconds is None:
        return None
    since = observed.tainted_since.get((taint.key, taint.value), observed.now)
    # For a pod that was bound after the taint, the time counts from the binding. Otherwise it would be
    # evicted at once, and so would the pod that replaces it.
    since = max(since, observed.bound_since.get(pod.metadata.uid, since))
    message = f"node {observed.name} has the taint {taints.describe(taint)}, which the pod does not tolerate"
    if seconds:
        message = f"{message} for longer than {seconds:g} s"
    return _Eviction(since + seconds, "TaintManagerEviction", message)


def _not_ready_eviction(
    observed: ObservedNode, node: core_pb2.Node, not_ready_since: float, pod: core_pb2.Pod
) -> _Eviction | None:
    """Pods without a toleration for not-ready nodes are evicted after the timeout; others after
    `tolerationSeconds`, or never."""
    ready = conditions.get(node.status.conditions, READY)
    is_shutdown = ready is not None and ready.reason == NODE_SHUTDOWN
    if is_shutdown and _waits_for_its_node(pod):
        return None
    if not is_shutdown and pod.metadata.uid in observed.with_primary:
        return None
    stays = not is_shutdown and pod.metadata.uid in observed.staying
    if stays and (pod.metadata.uid in observed.told or not _takes_explanations(node)):
        return None
    is_silent = ready is not None and ready.status == "Unknown"
    seconds = observed.eviction_timeout_seconds
    if ready is not None and ready.reason == HOWBELET_STOPPED:
        seconds = max(observed.eviction_timeout_seconds, STOPPED_SECONDS)
    if is_shutdown and pods.is_critical(pod):
        seconds = max(observed.eviction_timeout_seconds, _SHUTDOWN_SECONDS)
    due = _due(observed, pod, taints.UNREACHABLE if is_silent else taints.NOT_READY, not_ready_since, seconds)
    if due is None:
        return None
    outlook = (lost_pods.why_it_stays if stays else lost_pods.outlook)(pod, observed.volumes)
    details = outlook._replace(text=f"node {observed.name} is not ready: {outlook.text}")
    return _Eviction(due, _NODE_NOT_READY, lost_pods.message_of(details), deletes=not stays, details=details)


def _takes_explanations(node: core_pb2.Node) -> bool:
    """Return whether a pod that stays on the node may say so in its status. A howbelet that runs says it
    better, and one of an earlier version would not take it out again."""
    is_older = node.status.node_info.kubelet_version and RUNTIME_READY not in node.status.declared_features
    return not is_older and why_not_ready(node) != RUNTIME_UNAVAILABLE


def _given_up_eviction(observed: ObservedNode, pod: core_pb2.Pod) -> _Eviction | None:
    since = observed.given_up_since.get(pod.metadata.uid)
    if since is None or pod.metadata.uid in observed.staying:
        return None
    due = _due(observed, pod, taints.NOT_READY, since, observed.eviction_timeout_seconds)
    message = f"the pod has failed, and the container runtime of node {observed.name} is not responding"
    return None if due is None else _Eviction(due, RUNTIME_UNAVAILABLE, message)


def _due(observed: ObservedNode, pod: core_pb2.Pod, key: str, since: float, seconds: float) -> float | None:
    """Return the end of `seconds`, or of the pod's own toleration of the taint with this key; None: never."""
    taint, since = taints.Taint(key, "", taints.NO_EXECUTE), max(since, observed.timeout_since)
    if taints.untolerated(pod.spec.tolerations, (taint,)) is not None:
        return since + seconds
    tolerated = taints.seconds_tolerated(pod.spec.tolerations, (taint,))
    since = max(since, observed.bound_since.get(pod.metadata.uid, since))
    return None if tolerated is None else since + tolerated


def is_given_up(pod: core_pb2.Pod | None) -> bool:
    ready = None if pod is None else conditions.get(pod.status.conditions, "Ready")
    return ready is not None and ready.reason == RUNTIME_UNAVAILABLE


def _waits_for_its_node(pod: core_pb2.Pod) -> bool:
    """Return whether the pod has not started, and nobody would replace it: it starts when its node is
    back."""
    return pod.status.phase in ("", pods.PENDING) and controller_of(pod) is None


def why_not_ready(node: core_pb2.Node) -> str:
    """Return the reason of the condition Ready; "" if the node is ready."""
    ready = conditions.get(node.status.conditions, READY)
    return "" if ready is None or ready.status == "True" else ready.reason


def is_ready(node: core_pb2.Node) -> bool:
    """Return whether the node's condition Ready is True."""
    return conditions.is_true(node.status.conditions, "Ready")


def is_marked_not_ready(pod: core_pb2.Pod) -> bool:
    """Return whether the pod was marked not ready because its node is not ready."""
    ready = conditions.get(pod.status.conditions, "Ready")
    return ready is not None and ready.status == "False" and ready.reason == _NODE_NOT_READY


def _gets_traffic(pod: core_pb2.Pod) -> bool:
    return pods.is_ready(pod) or pods.is_reached_unready(pod)


def _mark_not_ready(observed: ObservedNode, node: core_pb2.Node, members: Sequence[core_pb2.Pod]) -> Decision:
    """Mark pods not ready, so that Services stop sending them traffic. When the howbelet is back, it
    reports their real state."""
    guard = operations.unchanged(node)
    message = f"node {observed.name} is not ready"
    marks = (
        _with_condition(pod, "Ready", "False", _NODE_NOT_READY, message, observed.time) for pod in members
    )
    return Decision((guard, *marks), requeue_after=0.0)


def _evict(
    observed: ObservedNode, node: core_pb2.Node, due: Sequence[tuple[_Eviction, core_pb2.Pod]]
) -> Decision:
    """Delete the pods. Owners replace them at once if they can; the objects disappear when the node is
    back or deleted. The condition DisruptionTarget shows, to Jobs for example, that the pods did not fail by
    themselves."""
    guard = operations.unchanged(node)
    event_notes = tuple(
        EventNote(pod, "Warning", eviction.reason, eviction.message, details=eviction.details)
        for eviction, pod in due
    )
    targets = (
        _with_condition(
            _explained(pod, eviction), "DisruptionTarget", "True", _BY_TAINT, eviction.message, observed.time
        )
        if eviction.deletes
        else operations.update_status(_explained(pod, eviction))
        for eviction, pod in due
    )
    deletions = (operations.delete(pod) for eviction, pod in due if eviction.deletes and pods.is_active(pod))
    return Decision((guard, *targets, *deletions), event_notes)


def _explained(pod: core_pb2.Pod, eviction: _Eviction) -> core_pb2.Pod:
    """A pod on a lost node stays in all lists, so its status says why."""
    if eviction.reason != _NODE_NOT_READY:
        return pod
    changed = copy.deepcopy(pod)
    changed.status.reason, changed.status.message = pods.NODE_LOST, eviction.message
    return changed


def _with_condition(
    pod: core_pb2.Pod, kind: str, status: str, reason: str, message: str, now: Timestamp
) -> api_pb2.Operation:
    changed = copy.deepcopy(pod)
    condition = meta_pb2.Condition(type=kind, status=status, reason=reason, message=message)
    conditions.set_condition(changed.status.conditions, condition, now)
    return operations.update_status(changed)


def _delete_orphaned_pods(observed: ObservedNode) -> Decision:
    """Delete the pods of a deleted node without a grace period, because no howbelet can stop them. Pods
    that only wait for finalizers are skipped."""
    left = [pod for pod in observed.pods if not pods.is_deleted_for_good(pod)]
    batch = first_batch(left)
    if not batch:
        return NOTHING_TO_DO
    guard = operations.check(core_pb2.Node, observed.name, mod_revision=0)
    message = f"node {observed.name} has been deleted, and the pod with it"
    event_notes = tuple(EventNote(pod, "Warning", "NodeDeleted", message) for pod in batch)
    targets = (
        _with_condition(pod, "DisruptionTarget", "True", _NODE_GONE, message, observed.time)
        for pod in batch
        if not pods.is_terminal(pod)
    )
    requeue_after = 0.0 if len(left) > len(batch) else None
    return Decision((guard, *targets, *map(_delete_now, batch)), event_notes, requeue_after)


def _delete_now(pod: core_pb2.Pod) -> api_pb2.Operation:
    return operations.delete(pod, grace_period_seconds=0)
