"""Decides which pods of a node are marked not ready, evicted or deleted, and when. Pure.

The invariant: this controller removes a pod without a grace period only if its node has been deleted. On any
other node it may still be running, so an eviction only asks it to stop. Each commit also fails if the node
has changed, so no pod is evicted from a node that has just become ready.

A pod is evicted at the earliest of three times:

- when its toleration of a NoExecute taint of the node ends (`_taint_eviction`),
- when the node has not been ready for too long (`_not_ready_eviction`; `_Case` lists the exceptions), and
- when it has been given up for too long (`_given_up_eviction`). A howbelet gives up a pod that fails while
  the container runtime is away. The node's other pods are not affected by that.

A pod that no other node could run is not evicted for its node's state, unless the machine shuts down. That
would only restart it when the node is back.

On a machine that shuts down, a replica waits for no timeout. If it can serve until it is replaced, it is told
to move (`rebalance/moves.py`). Otherwise it is evicted at once, unless others need it (`_needed_until`).
"""

from __future__ import annotations

import copy
import enum
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, TypeAlias

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, core_pb2, meta_pb2, placement_pb2, volumes_pb2
from h9s.api import conditions
from h9s.api.cluster.components import (
    BAD_NETWORK,
    HOWBELET_STOPPED,
    NODE_SHUTDOWN,
    READY,
    RUNTIME_UNAVAILABLE,
)
from h9s.api.details import NO_DETAILS, Details
from h9s.api.network.paths import has_bad_network
from h9s.api.objects import controller_of, key_of
from h9s.api.scheduling.rebalancing import is_marked_to_move, marked_to_move
from h9s.api.workloads import pods, shutdowns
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
#: For how long the moves off a machine that shuts down wait for its switchovers at most, and how often they
#: look.
_HEAD_START_SECONDS, _LOOK_SECONDS = 6.0, 0.5
#: Key and value of a taint with effect NoExecute.
TaintKey: TypeAlias = tuple[str, str]


@dataclass(frozen=True)
class ObservedNode:
    """A node and the pods that are bound to it. Times are monotonic seconds, and pods are named by uid."""

    name: str
    #: None if the node does not exist.
    node: core_pb2.Node | None
    pods: tuple[core_pb2.Pod, ...]
    now: float
    #: None while the node is ready.
    not_ready_since: float | None
    #: No timeout starts before this time. It is the later of two: when this process began to lead, and since
    #: when some node has been ready.
    timeout_since: float
    #: Whether any node is ready. If none is, the cause is probably not the nodes, and no node could take
    #: the pods.
    any_ready: bool
    eviction_timeout_seconds: float
    #: When each NoExecute taint was first seen.
    tainted_since: Mapping[TaintKey, float] = field(default_factory=dict)
    #: When each pod was first seen bound.
    bound_since: Mapping[str, float] = field(default_factory=dict)
    #: The pods that were marked not ready since the node became not ready.
    marked: frozenset[str] = frozenset()
    #: The wall clock's time, for conditions.
    time: Timestamp = field(default_factory=Timestamp)
    #: While the node is not ready: the volumes of its pods that no other node can use.
    volumes: tuple[volumes_pb2.PersistentVolume, ...] = ()
    #: While the node is not ready: the pods with a replicated volume that has its primary here.
    with_primary: frozenset[str] = frozenset()
    #: The pods of `with_primary` whose volumes are still connected, according to their ready peers.
    connected: frozenset[str] = frozenset()
    #: When each pod was first seen given up by its howbelet.
    given_up_since: Mapping[str, float] = field(default_factory=dict)
    #: While the node is not ready, or has pods that were given up: the pods that no other node could run.
    staying: frozenset[str] = frozenset()
    #: The pods whose status has said that their node is lost, since it became not ready.
    told: frozenset[str] = frozenset()
    #: While the machine shuts down: the pods that serve until their replacements are ready.
    serving: frozenset[str] = frozenset()
    #: While the machine shuts down: whether a pod waits for a replicated volume from it, or is starting with
    #: one.
    is_switching_over: bool = False

    @property
    def is_lost(self) -> bool:
        """Whether the node is not ready while another one is."""
        return self.not_ready_since is not None and self.any_ready


class _Eviction(NamedTuple):
    """When to evict a pod, in monotonic seconds, and why. The earliest eviction sorts first."""

    due: float
    reason: str
    message: str
    #: If false, the pod stays, and only its status gets the message.
    deletes: bool = True
    details: Details = NO_DETAILS


class _Case(enum.Enum):
    """The situation of a pod on a lost node. `_case_of` takes the first one that applies."""

    #: It was deleted before. Either it can be replaced, or its status already says why not.
    ALREADY_DELETED = enum.auto()
    #: The machine shuts down. The pod has not started and has no owner, so it starts when the node is back.
    AWAITS_REBOOT = enum.auto()
    #: The machine shuts down. The pod serves until its replacement is ready, and its move then deletes it.
    SERVES = enum.auto()
    #: The machine shuts down, and ends the pod in any case.
    SHUT_DOWN = enum.auto()
    #: Its replicated volume has its primary here. The replication controller moves the two together.
    FOLLOWS_VOLUME = enum.auto()
    #: No other node could run it, and its status says so already, or must not say so.
    STAYS_QUIETLY = enum.auto()
    #: No other node could run it, which its status has yet to say.
    STAYS = enum.auto()
    #: Nothing keeps it on the node.
    MOVES = enum.auto()


class _Treatment(enum.Enum):
    """What happens to a pod on a lost node when its time is up."""

    LEAVE_ALONE = enum.auto()
    EXPLAIN = enum.auto()
    EVICT = enum.auto()


_TREATMENTS = {
    _Case.ALREADY_DELETED: _Treatment.LEAVE_ALONE,
    _Case.AWAITS_REBOOT: _Treatment.LEAVE_ALONE,
    _Case.SERVES: _Treatment.LEAVE_ALONE,
    _Case.SHUT_DOWN: _Treatment.EVICT,
    _Case.FOLLOWS_VOLUME: _Treatment.LEAVE_ALONE,
    _Case.STAYS_QUIETLY: _Treatment.LEAVE_ALONE,
    _Case.STAYS: _Treatment.EXPLAIN,
    _Case.MOVES: _Treatment.EVICT,
}


def decide(observed: ObservedNode) -> Decision:
    """Return one commit for one batch of the node's pods. Its changes enqueue the node again."""
    node = observed.node
    if node is None:
        return _delete_orphaned_pods(observed)
    if is_ready(node) and not node.spec.taints and not observed.given_up_since:
        return NOTHING_TO_DO

    waits: list[float] = []

    # Stop the traffic first. That is due at once, is easily undone, and also concerns the pods that stay.
    if observed.is_lost:
        unmarked = [pod for pod in observed.pods if _needs_mark(observed, pod)]
        if unmarked:
            return _mark_not_ready(observed, node, first_batch(unmarked))
        if _must_moves_wait(observed):
            waits.append(_LOOK_SECONDS)
        elif moves := _start_moves(observed):
            return Decision((operations.unchanged(node), *moves), requeue_after=0.0)

    # Evict the pods whose time is up, or else come back when that of the next one is.
    due: list[tuple[_Eviction, core_pb2.Pod]] = []
    for pod in observed.pods:
        eviction = _earliest_eviction(observed, node, pod)
        if eviction is None:
            continue
        if eviction.due <= observed.now:
            due.append((eviction, pod))
        else:
            waits.append(eviction.due - observed.now)
    if due:
        batch = first_batch([pod for _, pod in due])
        return _evict(observed, node, due[: len(batch)])
    return Decision(requeue_after=min(waits)) if waits else NOTHING_TO_DO


def eviction_order(pod: core_pb2.Pod) -> tuple[int, str, str]:
    """Return the key that sorts the most important pods first.

    Pods are replaced in about this order, so that important ones need not preempt those before them.
    """
    return -pod.spec.priority, *key_of(pod)


def _needs_mark(observed: ObservedNode, pod: core_pb2.Pod) -> bool:
    """Return whether a pod on a lost node still gets traffic that it should not."""
    if pods.is_terminal(pod) or pod.metadata.uid in observed.marked:
        return False
    if pod.metadata.uid in observed.serving or observed.now < _needed_until(observed, pod):
        return False
    if has_bad_network(observed.node) and pod.metadata.uid in observed.with_primary | observed.staying:
        # The pod runs, and nothing serves in its place yet. Slow answers are better than none.
        return False
    if pod.metadata.uid in observed.connected:
        # The peer of its volume still reaches the machine, so the pod probably runs.
        return False
    return pods.is_ready(pod) or pods.is_reached_unready(pod)


def _needed_until(observed: ObservedNode, pod: core_pb2.Pod) -> float:
    """Return until when a pod on a machine that shuts down is kept for the services that depend on it, in
    monotonic seconds. Only a pod that no other node could run is kept, since nothing is gained by its early
    end."""
    if observed.not_ready_since is None or not shutdowns.is_shutting_down(observed.node):
        return -math.inf
    uid = pod.metadata.uid
    if uid not in observed.staying or uid in observed.with_primary or not shutdowns.is_replica(pod):
        return -math.inf
    is_needed = any(not pods.is_terminal(each) and shutdowns.depends_on(each, pod) for each in observed.pods)
    return observed.not_ready_since + shutdowns.SERVING_SECONDS if is_needed else -math.inf


# -- when a pod is evicted


def _earliest_eviction(observed: ObservedNode, node: core_pb2.Node, pod: core_pb2.Pod) -> _Eviction | None:
    """Return the earliest eviction of the pod, or None if it is left alone."""
    if pods.is_terminal(pod):
        return None
    if observed.not_ready_since is not None and pod.status.phase == pods.PENDING and pods.is_pinned(pod):
        # Its controller creates it with this node's name. After an eviction it would create the same pod here
        # at once, and so on without end.
        return None
    found: list[_Eviction | None] = []
    if not _is_deleted(pod):
        found += [_taint_eviction(observed, taint, pod) for taint in no_execute_taints(node)]
        found.append(_given_up_eviction(observed, pod))
    if observed.is_lost:
        found.append(_not_ready_eviction(observed, node, pod))
    return min((eviction for eviction in found if eviction is not None), default=None)


def _taint_eviction(
    observed: ObservedNode, taint: placement_pb2.Taint, pod: core_pb2.Pod
) -> _Eviction | None:
    """Return the eviction for a NoExecute taint, or None if the pod tolerates it for ever."""
    seconds = taints.seconds_tolerated(pod.spec.tolerations, (taint,))
    if seconds is None:
        return None
    tainted_since = observed.tainted_since.get((taint.key, taint.value), observed.now)
    message = f"node {observed.name} has the taint {taints.describe(taint)}, which the pod does not tolerate"
    if seconds:
        message = f"{message} for longer than {seconds:g} s"
    due = _start_of_toleration(observed, pod, tainted_since) + seconds
    return _Eviction(due, "TaintManagerEviction", message)


def _given_up_eviction(observed: ObservedNode, pod: core_pb2.Pod) -> _Eviction | None:
    """Return the eviction of a pod that its howbelet has given up, if another node could run it."""
    since = observed.given_up_since.get(pod.metadata.uid)
    if since is None or pod.metadata.uid in observed.staying:
        return None
    due = _due(observed, pod, taints.NOT_READY, since, observed.eviction_timeout_seconds)
    if due is None:
        return None
    message = f"the pod has failed, and the container runtime of node {observed.name} is not responding"
    return _Eviction(due, RUNTIME_UNAVAILABLE, message)


def _not_ready_eviction(observed: ObservedNode, node: core_pb2.Node, pod: core_pb2.Pod) -> _Eviction | None:
    """Return the eviction of a pod on a lost node, or the explanation of why it stays, or None."""
    assert observed.not_ready_since is not None
    ready = conditions.get(node.status.conditions, READY) or meta_pb2.Condition()
    treatment = _TREATMENTS[_case_of(observed, node, pod, is_shutdown=ready.reason == NODE_SHUTDOWN)]
    if treatment is _Treatment.LEAVE_ALONE:
        return None

    taint_key = taints.UNREACHABLE if ready.status == "Unknown" else taints.NOT_READY
    due = _due(observed, pod, taint_key, observed.not_ready_since, _timeout(observed, pod, ready.reason))
    if ready.reason == NODE_SHUTDOWN and shutdowns.is_replica(pod) and not pods.is_critical(pod):
        # Its howbelet is stopping it, whatever it tolerates. So its replacement can get ready meanwhile.
        due = max(observed.now, _needed_until(observed, pod))
    if due is None:
        return None

    deletes = treatment is _Treatment.EVICT
    if deletes:
        outlook = lost_pods.outlook(pod, observed.volumes)
    else:
        outlook = lost_pods.why_it_stays(pod, observed.volumes)
    details = outlook._replace(text=f"node {observed.name} is not ready: {outlook.text}")
    return _Eviction(due, _NODE_NOT_READY, lost_pods.message_of(details), deletes=deletes, details=details)


def _case_of(observed: ObservedNode, node: core_pb2.Node, pod: core_pb2.Pod, *, is_shutdown: bool) -> _Case:
    """Return the situation of a pod on a lost node.

    A shutdown comes before the reasons to stay, because those protect a pod that may still be running. The
    volume comes before `staying`, because such a pod can move as soon as its volume does.
    """
    uid = pod.metadata.uid
    if _is_deleted(pod):
        is_explained = pod.status.reason == pods.NODE_LOST
        if is_explained or not lost_pods.obstacle(pod, observed.volumes):
            return _Case.ALREADY_DELETED
    if uid in observed.serving:
        return _Case.SERVES
    if is_shutdown:
        has_not_started = pod.status.phase in ("", pods.PENDING)
        return _Case.AWAITS_REBOOT if has_not_started and controller_of(pod) is None else _Case.SHUT_DOWN
    if uid in observed.with_primary:
        return _Case.FOLLOWS_VOLUME
    if uid in observed.staying:
        return _Case.STAYS_QUIETLY if uid in observed.told or not _takes_explanations(node) else _Case.STAYS
    return _Case.MOVES


def _takes_explanations(node: core_pb2.Node) -> bool:
    """Return whether this controller may write into a pod's status why the pod stays on the node. It may not
    if only the container runtime is away or the network is bad: the howbelet then runs, and writes that
    status itself."""
    return why_not_ready(node) not in (RUNTIME_UNAVAILABLE, BAD_NETWORK)


def _timeout(observed: ObservedNode, pod: core_pb2.Pod, reason: str) -> float:
    """Return how many seconds a pod without a toleration stays on a node that is not ready for this
    reason."""
    if reason == HOWBELET_STOPPED:
        return max(observed.eviction_timeout_seconds, STOPPED_SECONDS)
    if reason == NODE_SHUTDOWN and pods.is_critical(pod):
        return max(observed.eviction_timeout_seconds, _SHUTDOWN_SECONDS)
    return observed.eviction_timeout_seconds


def _due(
    observed: ObservedNode, pod: core_pb2.Pod, taint_key: str, since: float, timeout: float
) -> float | None:
    """Return when the pod has to go because of a trouble that began at `since`, or None for never.

    If the pod has a toleration of the taint with this key, that replaces the timeout.
    """
    taint = taints.Taint(taint_key, "", taints.NO_EXECUTE)
    since = max(since, observed.timeout_since)
    if taints.untolerated(pod.spec.tolerations, (taint,)) is not None:
        return since + timeout
    seconds = taints.seconds_tolerated(pod.spec.tolerations, (taint,))
    return None if seconds is None else _start_of_toleration(observed, pod, since) + seconds


def _start_of_toleration(observed: ObservedNode, pod: core_pb2.Pod, since: float) -> float:
    """Return the time from which the pod's toleration of a trouble counts.

    For a pod that was bound later, that is its binding. Otherwise it would be evicted at once, and so would
    the pod that replaces it.
    """
    return max(since, observed.bound_since.get(pod.metadata.uid, since))


# -- the commits


def _mark_not_ready(observed: ObservedNode, node: core_pb2.Node, members: Sequence[core_pb2.Pod]) -> Decision:
    """Mark pods not ready, so that Services stop sending them traffic.

    When the howbelet is back, it reports their real state.
    """
    guard = operations.unchanged(node)
    message = f"node {observed.name} is not ready"
    marks = (
        _with_condition(pod, "Ready", "False", _NODE_NOT_READY, message, observed.time) for pod in members
    )
    return Decision((guard, *marks), requeue_after=0.0)


def _must_moves_wait(observed: ObservedNode) -> bool:
    """Return whether the pods that keep serving leave the processors to those that are down meanwhile."""
    assert observed.not_ready_since is not None
    return observed.is_switching_over and observed.now < observed.not_ready_since + _HEAD_START_SECONDS


def _start_moves(observed: ObservedNode) -> list[api_pb2.Operation]:
    """Return the writes that tell the next batch of the pods that keep serving to move."""
    serving = [pod for pod in observed.pods if pod.metadata.uid in observed.serving]
    waiting = [pod for pod in serving if not is_marked_to_move(pod)]
    return [operations.update(marked_to_move(pod)) for pod in first_batch(waiting)]


def _evict(
    observed: ObservedNode, node: core_pb2.Node, due: Sequence[tuple[_Eviction, core_pb2.Pod]]
) -> Decision:
    """Delete the pods with their grace periods, or only write the explanation of those that stay.

    Owners replace them at once if they can. The objects disappear when the node is back or deleted.
    """
    event_notes, statuses, deletions = [], [], []
    for eviction, pod in due:
        event_notes.append(
            EventNote(pod, "Warning", eviction.reason, eviction.message, details=eviction.details)
        )
        explained = _explained(pod, eviction)
        if not eviction.deletes:
            statuses.append(operations.update_status(explained))
            continue
        statuses.append(_as_disrupted(explained, _BY_TAINT, eviction.message, observed.time))
        if pods.is_active(pod):
            deletions.append(operations.delete(pod))
    return Decision((operations.unchanged(node), *statuses, *deletions), tuple(event_notes))


def _explained(pod: core_pb2.Pod, eviction: _Eviction) -> core_pb2.Pod:
    """Return the pod with a status that says that its node is lost. Users see that status, because even an
    evicted pod is listed until its node is back or deleted. For other evictions, return the pod unchanged."""
    if eviction.reason != _NODE_NOT_READY:
        return pod
    changed = copy.deepcopy(pod)
    changed.status.reason, changed.status.message = pods.NODE_LOST, eviction.message
    return changed


def _delete_orphaned_pods(observed: ObservedNode) -> Decision:
    """Delete the pods of a deleted node without a grace period, because no howbelet can stop them.

    Pods that only wait for finalizers are skipped.
    """
    left = [pod for pod in observed.pods if not pods.is_deleted_for_good(pod)]
    batch = first_batch(left)
    if not batch:
        return NOTHING_TO_DO
    guard = operations.check(core_pb2.Node, observed.name, mod_revision=0)
    message = f"node {observed.name} has been deleted, and the pod with it"
    event_notes = tuple(EventNote(pod, "Warning", "NodeDeleted", message) for pod in batch)
    statuses = [
        _as_disrupted(pod, _NODE_GONE, message, observed.time) for pod in batch if not pods.is_terminal(pod)
    ]
    deletions = [operations.delete(pod, grace_period_seconds=0) for pod in batch]
    requeue_after = 0.0 if len(left) > len(batch) else None
    return Decision((guard, *statuses, *deletions), event_notes, requeue_after)


def _as_disrupted(pod: core_pb2.Pod, reason: str, message: str, now: Timestamp) -> api_pb2.Operation:
    """Return the write that shows, to Jobs for example, that the pod did not fail by itself."""
    return _with_condition(pod, "DisruptionTarget", "True", reason, message, now)


def _with_condition(
    pod: core_pb2.Pod, kind: str, status: str, reason: str, message: str, now: Timestamp
) -> api_pb2.Operation:
    changed = copy.deepcopy(pod)
    condition = meta_pb2.Condition(type=kind, status=status, reason=reason, message=message)
    conditions.set_condition(changed.status.conditions, condition, now)
    return operations.update_status(changed)


# -- what the statuses of nodes and pods say


def is_ready(node: core_pb2.Node) -> bool:
    """Return whether the node's condition Ready is True."""
    return conditions.is_true(node.status.conditions, "Ready")


def why_not_ready(node: core_pb2.Node) -> str:
    """Return the reason of the node's condition Ready, or "" if the node is ready."""
    ready = conditions.get(node.status.conditions, READY)
    return "" if ready is None or ready.status == "True" else ready.reason


def no_execute_taints(node: core_pb2.Node) -> list[placement_pb2.Taint]:
    """Return the node's taints with effect NoExecute."""
    return [taint for taint in node.spec.taints if taint.effect == taints.NO_EXECUTE]


def is_given_up(pod: core_pb2.Pod | None) -> bool:
    """Return whether the pod has failed while the container runtime is away, according to its howbelet."""
    ready = None if pod is None else conditions.get(pod.status.conditions, "Ready")
    return ready is not None and ready.reason == RUNTIME_UNAVAILABLE


def is_marked_not_ready(pod: core_pb2.Pod) -> bool:
    """Return whether the pod was marked not ready because its node is not ready."""
    ready = conditions.get(pod.status.conditions, "Ready")
    return ready is not None and ready.status == "False" and ready.reason == _NODE_NOT_READY


def _is_deleted(pod: core_pb2.Pod) -> bool:
    return pod.metadata.HasField("deletion_timestamp")
