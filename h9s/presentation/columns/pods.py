"""Columns of pods, their templates and classes. Pure.

The phase of a pod does not say which container waits, why, and how often it has failed. The STATUS column
does, in kubectl's words: `CrashLoopBackOff`, `ErrImagePull`, `Completed`, `Terminating`, `NodeLost`.
"""

from __future__ import annotations

from typing import Any

from h9s._pb import core_pb2, pod_classes_pb2
from h9s.api import conditions
from h9s.api.workloads import pods
from h9s.presentation.columns.column import AGE, NAME, NONE, Cell, Column, container_columns, label_text
from h9s.syntax.durations import human_duration


def pod_status(pod: core_pb2.Pod) -> str:
    """Return the STATUS column."""
    status = pod.status
    finished = status.phase in ("Succeeded", "Failed")
    if pods.is_on_lost_node(pod) and not finished:
        return pods.NODE_LOST
    if pod.metadata.HasField("deletion_timestamp") and not finished:
        return "Terminating"
    if status.reason == "Evicted":
        return status.reason
    word = status.reason or status.phase or "Pending"
    scheduled = conditions.get(status.conditions, "PodScheduled")
    if not pod.spec.node_name and scheduled is not None and scheduled.reason == "SchedulingGated":
        word = scheduled.reason
    initializing = _init_container_state(pod)
    if initializing and not conditions.is_true(status.conditions, "Initialized"):
        return initializing
    # If several containers have problems, the first one counts. The loop runs backwards so that it wins.
    for container in reversed(status.container_statuses):
        word = _container_reason(container) or word
    # One container has completed, but another one still runs.
    if word == "Completed" and any(
        _is_running_and_ready(container) for container in status.container_statuses
    ):
        ready = conditions.get(status.conditions, "Ready")
        return "Running" if ready is not None and ready.status == "True" else "NotReady"
    return word


def _init_container_state(pod: core_pb2.Pod) -> str:
    """Return the state of the first init container that the others wait for; "" if there is none."""
    sidecars = pods.sidecar_names(pod)
    for number, container in enumerate(pod.status.init_container_statuses):
        state = container.state
        if state.HasField("terminated") and state.terminated.exit_code == 0:
            continue
        if container.name in sidecars and container.started:
            continue
        word = _container_reason(container)
        if word and word != "PodInitializing":
            return f"Init:{word}"
        return f"Init:{number}/{len(pod.spec.init_containers)}"
    return ""


def _container_reason(container: core_pb2.ContainerStatus) -> str:
    state = container.state
    if state.HasField("waiting"):
        return state.waiting.reason
    if state.HasField("terminated"):
        ended = state.terminated
        fallback = f"Signal:{ended.signal}" if ended.signal else f"ExitCode:{ended.exit_code}"
        return ended.reason or fallback
    return ""


def _is_running_and_ready(container: core_pb2.ContainerStatus) -> bool:
    return container.ready and container.state.HasField("running")


def pod_ready(pod: core_pb2.Pod) -> str:
    """Return the READY column: how many containers are ready, of all that run at the same time."""
    # A lost node cannot update its pods, so their containers count as not ready whatever the status says.
    statuses = [] if pods.is_on_lost_node(pod) else _container_and_sidecar_statuses(pod)
    ready = sum(_is_running_and_ready(container) for container in statuses)
    return f"{ready}/{len(pod.spec.containers) + len(pods.sidecar_names(pod))}"


def pod_restarts(pod: core_pb2.Pod) -> Cell:
    """Return the RESTARTS column, with the time since the last restart.

    Until the pod is initialized, its init containers count too. After that, only sidecars and containers do.
    """
    is_initialized = conditions.is_true(pod.status.conditions, "Initialized")
    every = [*pod.status.init_container_statuses, *pod.status.container_statuses]
    counted = _container_and_sidecar_statuses(pod) if is_initialized else every
    count = sum(container.restart_count for container in counted)
    ends = [
        container.last_state.terminated.finished_at.seconds
        for container in counted
        if container.last_state.terminated.HasField("finished_at")
    ]
    if not count or not ends:
        return str(count)
    last = max(ends)
    return lambda now: f"{count} ({human_duration(now - last)} ago)"


def _container_and_sidecar_statuses(pod: core_pb2.Pod) -> list[core_pb2.ContainerStatus]:
    """Return the statuses of the containers and the sidecars."""
    names = pods.sidecar_names(pod)
    sidecars = [status for status in pod.status.init_container_statuses if status.name in names]
    return [*sidecars, *pod.status.container_statuses]


def _readiness_gates(pod: core_pb2.Pod) -> str:
    gates = [
        conditions.is_true(pod.status.conditions, gate.condition_type) for gate in pod.spec.readiness_gates
    ]
    return f"{sum(gates)}/{len(gates)}" if gates else NONE


COLUMNS: dict[type[Any], tuple[Column, ...]] = {
    core_pb2.Pod: (
        NAME,
        Column("Ready", pod_ready),
        Column("Status", pod_status),
        Column("Restarts", pod_restarts),
        AGE,
        Column("IP", lambda pod: pod.status.pod_ip or NONE, wide=True),
        Column("Node", lambda pod: pod.spec.node_name or NONE, wide=True),
        Column(
            "Nominated Node", lambda pod: pod.status.nominated_node_name or NONE, wide=True, only="kubectl"
        ),
        Column("Readiness Gates", _readiness_gates, wide=True, only="kubectl"),
    ),
    core_pb2.PodTemplate: (
        NAME,
        *container_columns("template", wide=False),
        Column("Pod Labels", lambda obj: label_text(obj.template.metadata.labels)),
    ),
    pod_classes_pb2.PriorityClass: (
        NAME,
        Column("Value", lambda obj: obj.value, type="integer"),
        Column("Global-Default", lambda obj: obj.global_default, type="boolean"),
        AGE,
        Column("PreemptionPolicy", lambda obj: obj.preemption_policy),
    ),
}
