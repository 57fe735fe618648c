"""Decides what to do next for a pod, from its spec and its observed containers. Pure.

The invariant: a container never runs twice at a time, and never against its restart policy. The decision
depends on the current state alone, so missed events and repeated calls do no harm.

`_Situation` lists the reasons why a pod must not run. If none applies, `running.py` decides.
"""

from __future__ import annotations

import enum
from dataclasses import replace

from h9s._pb import core_pb2
from h9s.api.objects import controller_of
from h9s.api.stacks import stack_labels
from h9s.api.workloads import pods, resize
from h9s.kubelet.pods import node_shutdown
from h9s.kubelet.pods.actions import (
    PodActions,
    RemoveSandbox,
    Waiting,
    merge,
)
from h9s.kubelet.pods.restart_policy import deadline, is_finished
from h9s.kubelet.pods.running import keep_running
from h9s.kubelet.pods.stopping import stop_all, teardown
from h9s.kubelet.pods.sync_state import EVICTED, PodSyncState
from h9s.kubelet.runtime.observed import ObservedPod
from h9s.kubelet.settings.backoff import BackoffPolicy

#: How often a pod that is held back, or whose resize is deferred, asks again.
_HELD_BACK_SECONDS = 2.0


class _Situation(enum.Enum):
    """What a pod is going through. The first one that applies counts.

    The reasons to end for good come before those to pause, or a pod that pauses could never end. A
    deletion comes first, because only it lets the object of an evicted pod go.
    """

    DELETED = enum.auto()
    #: The node has evicted it. Its object stays until somebody deletes it.
    EVICTED = enum.auto()
    #: The machine is shutting down.
    SHUTTING_DOWN = enum.auto()
    #: It ended with the machine's last shutdown.
    ENDED_BY_SHUTDOWN = enum.auto()
    #: Its phase is final, or will be as soon as its containers have stopped.
    FINISHED = enum.auto()
    #: The content of one of its volumes is being replaced.
    RESTORING = enum.auto()
    #: The node does not start it yet.
    HELD_BACK = enum.auto()
    SHOULD_RUN = enum.auto()


def _situation_of(pod: core_pb2.Pod, sync_state: PodSyncState, now: float) -> _Situation:
    if pod.metadata.HasField("deletion_timestamp"):
        return _Situation.DELETED
    if sync_state.eviction is not None or pod.status.reason == EVICTED:
        return _Situation.EVICTED
    if sync_state.shutdown_at is not None:
        return _Situation.SHUTTING_DOWN
    if node_shutdown.was_terminated(pod):
        return _Situation.ENDED_BY_SHUTDOWN
    if is_finished(pod, sync_state, now):
        return _Situation.FINISHED
    if sync_state.is_restoring:
        return _Situation.RESTORING
    if sync_state.held_back is not None:
        return _Situation.HELD_BACK
    return _Situation.SHOULD_RUN


def compute_pod_actions(
    pod: core_pb2.Pod, observed: ObservedPod, sync_state: PodSyncState, *, now: float, policy: BackoffPolicy
) -> PodActions:
    """Return the next actions for a pod that the API has. `sync_state` has been updated with `observed`."""
    match _situation_of(pod, sync_state, now):
        case _Situation.DELETED:
            return _after_the_deletion(pod, observed, sync_state, now)
        case _Situation.EVICTED:
            return _after_the_eviction(pod, observed, sync_state, now)
        case _Situation.SHUTTING_DOWN:
            return _during_a_shutdown(pod, observed, sync_state, now)
        case _Situation.ENDED_BY_SHUTDOWN:
            return _after_a_shutdown(pod, observed, sync_state, now)
        case _Situation.FINISHED:
            return _after_the_finish(pod, observed, sync_state, now)
        case _Situation.RESTORING:
            return _during_a_restore(pod, observed, sync_state, now)
        case _Situation.HELD_BACK:
            return _while_held_back(pod, sync_state, now)
        case _Situation.SHOULD_RUN:
            return _while_running(pod, observed, sync_state, now, policy)


def _still_gets_traffic(
    pod: core_pb2.Pod, observed: ObservedPod, sync_state: PodSyncState, now: float
) -> bool:
    """Return whether a pod that has to end should first serve the requests that Services still send it."""
    has_grace = node_shutdown.remaining_grace(pod, sync_state) != 0
    return sync_state.gets_traffic(now) and bool(observed.running) and has_grace


def _after_the_deletion(
    pod: core_pb2.Pod, observed: ObservedPod, sync_state: PodSyncState, now: float
) -> PodActions:
    """Stop the pod within its grace period, and remove everything of it."""
    if _still_gets_traffic(pod, observed, sync_state, now):
        return PodActions(wake_at=sync_state.traffic_until)
    return teardown(pod, observed, sync_state, now=now, grace=_grace_after_deletion(pod, sync_state))


def _grace_after_deletion(pod: core_pb2.Pod, sync_state: PodSyncState) -> float:
    """Return the deleted pod's grace period in seconds, counted from `sync_state.ending_since`.

    Docker counts it from the stop signal, so a stack's pod gets back the time for which it still had traffic.
    It does not in a shutdown, because the controllers then rely on the time at which the pod was deleted.
    """
    grace = node_shutdown.remaining_grace(pod, sync_state)
    if grace == 0 or not stack_labels.is_like_docker(pod) or sync_state.shutdown_at is not None:
        return grace
    return grace + sync_state.seconds_with_traffic


def _after_the_eviction(
    pod: core_pb2.Pod, observed: ObservedPod, sync_state: PodSyncState, now: float
) -> PodActions:
    """Kill the containers, and only then remove them, so that the status tells how they ended."""
    kills = stop_all(pod, observed, sync_state, now, grace=0, why="the pod is evicted")
    # The pod never counts as finished, because its object has to stay until somebody deletes it.
    return kills or replace(teardown(pod, observed, sync_state, now=now), finished=False)


def _during_a_shutdown(
    pod: core_pb2.Pod, observed: ObservedPod, sync_state: PodSyncState, now: float
) -> PodActions:
    """Stop the pod in the time that the machine has left."""
    if _still_gets_traffic(pod, observed, sync_state, now):
        return PodActions(wake_at=sync_state.traffic_until)
    return _after_the_end(pod, observed, sync_state, now, why="the machine shuts down")


def _after_the_finish(
    pod: core_pb2.Pod, observed: ObservedPod, sync_state: PodSyncState, now: float
) -> PodActions:
    """Stop what is left of a pod whose containers will not run again."""
    # `may_end` marks a container of a stack that stays ended after a success, whatever the pod's policy.
    may_end = any(stack_labels.may_end(pod, each.name) for each in pod.spec.containers)
    if may_end and not observed.running and not pods.is_terminal(pod):
        # The sandbox shows that the containers have ended by themselves, and were not stopped. So it stays
        # until the API has the pod's final phase.
        return PodActions(wake_at=now + _HELD_BACK_SECONDS)
    return _after_the_end(pod, observed, sync_state, now, why="the pod is over")


def _while_held_back(pod: core_pb2.Pod, sync_state: PodSyncState, now: float) -> PodActions:
    """Start nothing, and give each container the reason."""
    assert sync_state.held_back is not None
    waiting = {each.name: sync_state.held_back for each in pods.all_containers(pod)}
    return PodActions(wake_at=now + _HELD_BACK_SECONDS, waiting=waiting)


def _while_running(
    pod: core_pb2.Pod, observed: ObservedPod, sync_state: PodSyncState, now: float, policy: BackoffPolicy
) -> PodActions:
    """Run the pod's containers, and look again at its deadline, or soon if its resize is deferred."""
    parts = [keep_running(pod, observed, sync_state, now, policy), PodActions(wake_at=deadline(pod))]
    if sync_state.resize_pending is not None and sync_state.resize_pending.reason == resize.DEFERRED:
        parts.append(PodActions(wake_at=now + _HELD_BACK_SECONDS))
    return merge(parts)


def _after_the_end(
    pod: core_pb2.Pod, observed: ObservedPod, sync_state: PodSyncState, now: float, *, why: str
) -> PodActions:
    """Stop the containers, and then remove the sandbox. The containers stay for their logs."""
    grace = node_shutdown.remaining_grace(pod, sync_state)
    stops = stop_all(pod, observed, sync_state, now, grace=grace, why=why)
    return stops or PodActions(tuple(RemoveSandbox(box.id) for box in observed.sandboxes))


def _during_a_restore(
    pod: core_pb2.Pod, observed: ObservedPod, sync_state: PodSyncState, now: float
) -> PodActions:
    """Stop the pod and remove its sandbox, so that init containers run again on the restored content."""
    why = "one of its volumes is being restored"
    stops = _after_the_end(pod, observed, sync_state, now, why=why)
    names = (container.name for container in pod.spec.containers)
    return replace(stops, waiting=dict.fromkeys(names, Waiting(pods.RESTORING_VOLUME, why)))


def _after_a_shutdown(
    pod: core_pb2.Pod, observed: ObservedPod, sync_state: PodSyncState, now: float
) -> PodActions:
    """Remove everything of a pod that ended with the machine's last shutdown.

    If it has an owner, that has replaced it, and its object goes too. Otherwise the object tells what became
    of the pod.
    """
    removal = teardown(pod, observed, sync_state, now=now)
    return replace(removal, finished=removal.finished and controller_of(pod) is not None)
