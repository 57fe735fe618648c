"""What becomes of a pod when its machine shuts down: Kubernetes' graceful node shutdown. The functions are
pure.

A pod that has run fails, so that its owner replaces it on another node. So does a new pod that was bound
meanwhile, unless nobody would replace it elsewhere: then it waits for the node's return.

A pod gets its stop signal only when it is not needed any more (`is_needed`), or has no time left to spare.
"""

from __future__ import annotations

from collections.abc import Iterable

from h9s._pb import core_pb2, meta_pb2
from h9s.api.cluster.components import NODE_SHUTDOWN
from h9s.api.objects import controller_of
from h9s.api.workloads import pods, shutdowns
from h9s.kubelet.containers.container_config import grace_seconds
from h9s.kubelet.pods.restart_policy import is_finished
from h9s.kubelet.pods.sync_state import PodSyncState
from h9s.kubelet.runtime.observed import ObservedPod

#: The status reason of pods that ran; that of new ones is NODE_SHUTDOWN.
TERMINATED = "Terminated"
_MESSAGES = {
    TERMINATED: "Pod was terminated in response to imminent node shutdown.",
    NODE_SHUTDOWN: "Pod was rejected as the node is shutting down.",
}
#: The condition that tells that a pod did not fail by itself.
DISRUPTION_TARGET = "DisruptionTarget"


def is_needed(pod: core_pb2.Pod, running: Iterable[core_pb2.Pod], *, is_alone: bool) -> bool:
    """Return whether the pod should keep running for now. `running` are the machine's pods that still run.
    `is_alone` says that no other node is ready, or that no apiserver answers.

    A pod without data serves until its replacement is ready. A stack's services stop in the reverse order of
    `depends_on`, so that an application can still save its work.

    The controllers end either wait. They do that at once for a database that can move, because its
    replacement starts only after it.
    """
    if not pods.is_active(pod) or pods.is_on_lost_node(pod):
        return False
    if not is_alone and shutdowns.may_serve_until_replaced(pod):
        return True
    return any(shutdowns.depends_on(each, pod) for each in running)


def spare_seconds(pod: core_pb2.Pod, seconds: float) -> float:
    """Return how long a pod that has to end within `seconds` can wait with its stop.

    A pod with data keeps its whole grace period. Any other keeps at most half of the time, since the default
    grace period would leave it none to wait.
    """
    grace = float(grace_seconds(pod))
    kept = grace if shutdowns.has_data(pod) else min(grace, seconds / 2)
    return min(max(seconds - kept, 0.0), shutdowns.SERVING_SECONDS)


def remaining_grace(pod: core_pb2.Pod, sync_state: PodSyncState) -> float:
    """Return the pod's grace period in seconds, counted from `sync_state.ending_since`. It is cut short if
    the machine shuts down before it is over, and it is 0 for an evicted pod."""
    grace = float(grace_seconds(pod)) if sync_state.eviction is None else 0.0
    if sync_state.shutdown_at is None or sync_state.ending_since is None:
        return grace
    return max(min(grace, sync_state.shutdown_at - sync_state.ending_since), 0.0)


def failure_reason(pod: core_pb2.Pod, observed: ObservedPod, sync_state: PodSyncState, now: float) -> str:
    """Return the reason with which the pod fails because its machine shuts down, or "" if it does not."""
    if sync_state.shutdown_at is None or observed.running or pods.is_terminal(pod):
        return ""
    if pod.metadata.HasField("deletion_timestamp"):
        return ""
    runs = [
        sync_state.of(container.name).last for container in (*pod.spec.init_containers, *pod.spec.containers)
    ]
    # A pod that has finished by itself keeps its result. One whose containers were stopped does not.
    was_stopped = any(run is not None and run.id in sync_state.stops for run in runs)
    if is_finished(pod, sync_state, now) and not was_stopped:
        return ""
    if any(run is not None for run in runs):
        return TERMINATED
    owner = controller_of(pod)
    return "" if owner is None or owner.kind == "DaemonSet" else NODE_SHUTDOWN


def set_failure(status: core_pb2.PodStatus, reason: str) -> meta_pb2.Condition:
    """Write the reason into the status. Return the condition that tells Jobs that the pod did not fail by
    itself."""
    status.reason, status.message = reason, _MESSAGES[reason]
    return disruption(status.message)


def disruption(message: str) -> meta_pb2.Condition:
    """Return the condition of a pod that its node has ended."""
    return meta_pb2.Condition(
        type=DISRUPTION_TARGET, status="True", reason="TerminationByKubelet", message=message
    )


def was_terminated(pod: core_pb2.Pod) -> bool:
    """Return whether the pod has failed because its machine was shut down."""
    return pod.status.phase == pods.FAILED and pod.status.reason == TERMINATED
