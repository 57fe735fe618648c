"""A pod's status while the runtime does not answer: the last one, corrected by the kernel and probes. The
functions are pure.

No container is reported as terminated, and no phase changes, because only the runtime knows exit codes.
"""

from __future__ import annotations

import copy
from collections.abc import Collection
from dataclasses import replace

from h9s._pb import core_pb2, meta_pb2
from h9s.api import conditions
from h9s.api.cluster.components import RUNTIME_UNAVAILABLE
from h9s.api.stacks import stack_labels
from h9s.api.workloads import pods
from h9s.kubelet.containers import container_roles
from h9s.kubelet.pods import readiness
from h9s.kubelet.pods.sync_state import PodSyncState, ProbeResult, as_reported
from h9s.kubelet.runtime.observed import STARTING, ObservedPod, ObservedSandbox, State
from h9s.kubelet.runtime.timestamps import timestamp
from h9s.kubelet.status.container_status import has_run, has_succeeded
from h9s.kubelet.status.pod_status import readiness_conditions

_GONE = "its processes have exited, and the node's container runtime is not responding"
_STUCK = "the pod does not work, and the node's container runtime is not responding"


def last_seen(pod: core_pb2.Pod, observed: ObservedPod) -> ObservedPod:
    """Return the containers that ran when the runtime last answered.

    `observed` is that last answer. It is empty if the howbelet has started during the outage. The running
    containers are then taken from the pod's status.
    """
    runs = list(observed.running)
    if observed.is_empty:
        for status in pods.container_statuses(pod.status):
            run = as_reported(status)
            if run is not None and run.state is State.RUNNING:
                is_checked = stack_labels.health_check(pod, status.name) is not None
                runs.append(replace(run, health=STARTING if is_checked and not status.ready else ""))
    # This stands in for the real sandbox. Probes need only its address, so its id is "" and its attempt 0.
    sandbox = ObservedSandbox("", 0, ready=True, address=pod.status.pod_ip)
    return ObservedPod(observed.identity, (sandbox,), tuple(runs))


def without(seen: ObservedPod, ended: Collection[str]) -> ObservedPod:
    """Return a copy of the pod without the containers of these ids."""
    return replace(seen, containers=tuple(run for run in seen.containers if run.id not in ended))


def outage_status(
    pod: core_pb2.Pod, living: ObservedPod, sync_state: PodSyncState, *, now: float
) -> core_pb2.PodStatus:
    """Return the status of a pod of which only the `living` containers still have processes."""
    status = copy.deepcopy(pod.status)
    for each in (*status.init_container_statuses, *status.container_statuses):
        container = container_roles.find(pod, each.name)
        run = living.newest(each.name)
        if container is not None and run is not None:
            each.started = readiness.has_started(container, run, sync_state)
            has_to_stop = readiness.failed_check(pod, container, run, sync_state)
            each.ready = readiness.is_ready(container, run, sync_state) and not has_to_stop
        elif each.state.HasField("running"):
            each.ready = each.started = False
            each.state.Clear()
            each.state.waiting.reason, each.state.waiting.message = RUNTIME_UNAVAILABLE, _GONE
    if status.container_statuses:
        for condition in readiness_conditions(pod, sync_state, status):
            conditions.set_condition(status.conditions, condition, timestamp(now))
    if status.reason == pods.NODE_LOST and conditions.is_true(status.conditions, "Ready"):
        status.reason = status.message = ""
    return status


def has_failed(
    pod: core_pb2.Pod, status: core_pb2.PodStatus, living: ObservedPod, sync_state: PodSyncState
) -> bool:
    """Return whether the pod lacks processes, or fails a probe that needs no runtime (an `exec` probe needs
    it). A pod that is merely not ready yet has not failed."""
    if conditions.is_true(status.conditions, "Ready"):
        return False
    for each in (*status.init_container_statuses, *status.container_statuses):
        container = container_roles.find(pod, each.name)
        run = living.newest(each.name)
        if container is None or run is None:
            has_crashed = has_run(each) and not has_succeeded(each)
            if each.state.waiting.reason == RUNTIME_UNAVAILABLE or has_crashed:
                return True
        elif readiness.failed_check(pod, container, run, sync_state) or (
            readiness.health_of(run, sync_state).readiness is ProbeResult.FAILURE
            and not container.readiness_probe.HasField("exec")
        ):
            return True
    return not living.running


def give_up(status: core_pb2.PodStatus, *, now: float) -> None:
    """Set the condition Ready to False, with a reason that says that the pod cannot work on this node."""
    ready = meta_pb2.Condition(type="Ready", status="False", reason=RUNTIME_UNAVAILABLE, message=_STUCK)
    conditions.set_condition(status.conditions, ready, timestamp(now))
