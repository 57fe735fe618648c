"""Carries out the move of a pod: starts its replacement first, and evicts the old pod when the new one is
available.

Until then the old pod is the controller of the new one. One commit evicts the old pod and hands the new one
to the ReplicaSet, so the ReplicaSet never has a pod too many or too few.

The ReplicaSet is a second owner of the new pod from the start, so that the scheduler places that pod like the
ReplicaSet's others. It also gets the new pod if the old one ends early, because a disruption budget may have
counted on the new pod.

A pod also moves when its machine shuts down. It cannot stay then, so no budget protects it, and it is deleted
also if the move fails or takes too long.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import ClassVar

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, apps_pb2, core_pb2, meta_pb2
from h9s.api import conditions
from h9s.api.cluster.components import NODE_SHUTDOWN
from h9s.api.objects import Key, controller_of, is_controlled_by, key_of, new_controller_ref, new_owner_ref
from h9s.api.scheduling.priorities import NEVER
from h9s.api.scheduling.rebalancing import MOVE, MOVE_FAILED, MOVE_STARTED, MOVED_FROM, is_marked_to_move
from h9s.api.workloads import pods, shutdowns
from h9s.client import operations
from h9s.controllers.adoption import pod_for, with_controller, without_owners
from h9s.controllers.controller import Controller, Watch, keys_of_old_and_new
from h9s.controllers.decision import NOTHING_TO_DO, Decision, EventNote
from h9s.errors import H9sError

#: How long a new pod may take to be available, beyond its workload's `minReadySeconds`.
READY_SECONDS = 600
#: How long a new pod may be unschedulable.
_SCHEDULING_SECONDS = 10
_POLL_SECONDS = 1.0
#: In a shutdown: how long the old pod keeps serving beside a new one that has no readiness probe. That counts
#: as ready before its program listens, and the Ingress then turns to the old pod.
_STARTING_SECONDS = 5


@dataclass(frozen=True)
class ObservedMove:
    """A pod, its ReplicaSet or ReplicationController if it has one, and the pods that are to replace it."""

    pod: core_pb2.Pod
    workload: apps_pb2.ReplicaSet | apps_pb2.ReplicationController | None
    replacements: Sequence[core_pb2.Pod]
    #: Seconds since 1970.
    now: float
    #: Whether the pod's machine shuts down.
    must_leave: bool = False


def decide(observed: ObservedMove) -> Decision:
    """Return the next step of the move. A move that is given up leaves the old pod as it is, if it can
    stay."""
    pod, workload = observed.pod, observed.workload
    if not pods.is_active(pod):
        # The old pod has ended early. Release its replacements, so that the ReplicaSet adopts them.
        freed = (without_owners(each, {pod.metadata.uid}) for each in observed.replacements)
        return Decision(tuple(map(operations.update, freed)))
    # No move is requested any more, so replacements that are left are deleted.
    if not is_marked_to_move(pod):
        return Decision(tuple(map(operations.delete_unchanged, observed.replacements)))
    if workload is None:
        return _give_up(observed, "it belongs to no ReplicaSet")
    if not observed.replacements:
        return _start(observed, workload)
    new = observed.replacements[0]
    age = observed.now - new.metadata.creation_timestamp.seconds
    if observed.must_leave:
        return _leave(observed, workload, new, age)
    is_late = age >= READY_SECONDS + workload.spec.min_ready_seconds
    if new.spec.node_name == pod.spec.node_name:
        return _give_up(observed, "the scheduler chose the same node again")
    if age >= _SCHEDULING_SECONDS and pods.is_unschedulable(new) and not new.spec.node_name:
        return _give_up(
            observed, f"its replacement does not fit on any node: {pods.unscheduled_message(new)}"
        )
    if not pods.is_available(new, workload.spec.min_ready_seconds, observed.now):
        if (why := _trouble(new)) or is_late:
            where = new.spec.node_name or "any node"
            return _give_up(
                observed, f"its replacement did not become ready on {where}: {why or 'timed out'}"
            )
        return Decision(requeue_after=_POLL_SECONDS)

    def if_refused(error: H9sError) -> Decision:
        # A disruption budget takes a moment to count the new pod.
        return _give_up(observed, error.message) if is_late else Decision(requeue_after=_POLL_SECONDS)

    return replace(
        _hand_over(pod, (operations.unchanged(pod), operations.evict(pod)), workload, new),
        if_refused=if_refused,
    )


def _leave(
    observed: ObservedMove,
    workload: apps_pb2.ReplicaSet | apps_pb2.ReplicationController,
    new: core_pb2.Pod,
    age: float,
) -> Decision:
    """Return the next step of the move off a machine that shuts down. `age` is that of the new pod."""
    pod = observed.pod
    if pods.is_unschedulable(new) and not new.spec.node_name:
        # The ReplicaSet's own replacement may preempt other pods, which this one may not.
        return _give_up(observed, "its replacement does not fit on any node")
    if pods.is_terminal(new):
        return _give_up(observed, "its replacement has ended")
    # The time limit is for a machine that loses its power meanwhile, and so reports nothing more.
    may_wait = pods.is_ready(pod) and age < shutdowns.SERVING_SECONDS and not _trouble(new)
    has_probe = any(each.HasField("readiness_probe") for each in new.spec.containers)
    if may_wait and not pods.is_available(new, 0 if has_probe else _STARTING_SECONDS, observed.now):
        return Decision(requeue_after=_POLL_SECONDS)
    return _hand_over(pod, _deletion(observed), workload, new)


def _deletion(observed: ObservedMove) -> tuple[api_pb2.Operation, ...]:
    """Return the writes that delete the pod of a machine that shuts down. They fail if the pod has
    changed."""
    pod = copy.deepcopy(observed.pod)
    message = f"node {pod.spec.node_name} is shutting down"
    condition = meta_pb2.Condition(
        type="DisruptionTarget", status="True", reason=NODE_SHUTDOWN, message=message
    )
    conditions.set_condition(pod.status.conditions, condition, Timestamp(seconds=int(observed.now)))
    return operations.update_status(pod), operations.delete(pod)


def _hand_over(
    pod: core_pb2.Pod,
    removal: Sequence[api_pb2.Operation],
    workload: apps_pb2.ReplicaSet | apps_pb2.ReplicationController,
    new: core_pb2.Pod,
) -> Decision:
    """Return the commit that removes the old pod, and gives the new one to the workload."""
    adopted = with_controller(workload, without_owners(new, {pod.metadata.uid}))
    where = new.spec.node_name or "no node"
    message = f"{pod.metadata.name} on {pod.spec.node_name} is now {new.metadata.name} on {where}"
    return Decision(
        (*removal, operations.update(adopted)),
        (EventNote(new, "Normal", "Moved", message),),
    )


def _trouble(pod: core_pb2.Pod) -> str:
    """Return why it is no use to wait for the pod; "" if it may yet get ready."""
    if pods.is_terminal(pod):
        return pod.status.reason or "it has ended"
    reasons = (each.state.waiting.reason for each in pods.container_statuses(pod.status))
    return next((each for each in reasons if each.endswith(("BackOff", "NeverPull"))), "")


def _start(
    observed: ObservedMove, workload: apps_pb2.ReplicaSet | apps_pb2.ReplicationController
) -> Decision:
    """Create the replacement, and note that in the old pod. A move gets only one replacement."""
    pod = observed.pod
    if MOVE_STARTED in pod.metadata.annotations:
        return _give_up(observed, "its replacement was deleted")
    new = pod_for(workload, workload.spec.template)
    new.metadata.annotations[MOVED_FROM] = pod.spec.node_name
    # The template may ask for more than the old pod did, and a move must never preempt another pod.
    new.spec.preemption_policy = NEVER
    del new.metadata.owner_references[:]
    new.metadata.owner_references.extend((new_controller_ref(pod), new_owner_ref(workload)))
    started = copy.deepcopy(pod)
    started.metadata.annotations[MOVE_STARTED] = "true"
    return Decision(
        (operations.update(started), operations.create(new)),
        if_refused=lambda error: _give_up(observed, f"its replacement was rejected: {error.message}"),
    )


def _give_up(observed: ObservedMove, why: str) -> Decision:
    """End the move: delete the replacement, and record the time and the reason in the old pod. An old pod
    that cannot stay is deleted too, and its workload then replaces it."""
    if observed.must_leave:
        message = f"it stops before a replacement is ready: {why}"
        return Decision(
            (*_deletion(observed), *map(operations.delete_unchanged, observed.replacements)),
            (EventNote(observed.pod, "Warning", "MoveFailed", message),),
        )
    pod = copy.deepcopy(observed.pod)
    for name in (MOVE, MOVE_STARTED):
        pod.metadata.annotations.pop(name, "")
    pod.metadata.annotations[MOVE_FAILED] = f"{int(observed.now)} {why}"
    return Decision(
        (operations.update(pod), *map(operations.delete_unchanged, observed.replacements)),
        (EventNote(pod, "Warning", "MoveFailed", f"it stays on {pod.spec.node_name}: {why}"),),
    )


class MoveController(Controller[Key]):
    """Carries out the moves of pods. Its keys are those of the pods that move."""

    name: ClassVar[str] = "move"
    events_on = core_pb2.Pod

    def watches(self) -> Sequence[Watch[Key]]:
        return (Watch(self._cluster.pods, keys_of_old_and_new(_keys_of_pod)),)

    async def decide(self, key: Key) -> Decision:
        cluster, pod = self._cluster, self._cluster.pods.get(*key)
        if pod is None:
            return NOTHING_TO_DO
        owner = controller_of(pod)
        name = owner.name if owner else ""
        found = (cluster.replica_sets.get(key[0], name), cluster.replication_controllers.get(key[0], name))
        workload = next((each for each in found if each is not None and is_controlled_by(pod, each)), None)
        replacements = [
            each
            for each in cluster.pods_by_controller.get(pod.metadata.uid)
            if each.metadata.namespace == key[0] and MOVED_FROM in each.metadata.annotations
            if not each.metadata.HasField("deletion_timestamp")
        ]
        must_leave = shutdowns.is_shutting_down(cluster.nodes.get("", pod.spec.node_name))
        return decide(ObservedMove(pod, workload, replacements, self._clock.wall(), must_leave))


def _keys_of_pod(pod: core_pb2.Pod) -> Iterable[Key]:
    annotations = pod.metadata.annotations
    if MOVE in annotations:
        yield key_of(pod)
    if MOVED_FROM in annotations and (owner := controller_of(pod)) is not None and owner.kind == "Pod":
        yield pod.metadata.namespace, owner.name
