"""Computes a pod's status, as Kubernetes does. The functions are pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from h9s._pb import core_pb2, meta_pb2
from h9s.api import conditions
from h9s.api.cluster.components import NODE_SHUTDOWN
from h9s.api.stacks import docker_view, foreign_containers, stack_labels
from h9s.api.workloads import pods, resize
from h9s.kubelet.containers import container_roles
from h9s.kubelet.pods import node_shutdown
from h9s.kubelet.pods.actions import Waiting
from h9s.kubelet.pods.restart_policy import DEADLINE_EXCEEDED, is_finished, is_past_deadline
from h9s.kubelet.pods.sync_state import EVICTED, PodSyncState
from h9s.kubelet.runtime.observed import ObservedPod
from h9s.kubelet.runtime.timestamps import timestamp
from h9s.kubelet.status.container_status import StatusSource, has_run, has_succeeded

#: Each of these conditions is in the status only while it is true.
_OCCASIONAL_CONDITIONS = (resize.PENDING, resize.IN_PROGRESS, docker_view.IMAGE_CONDITION)
#: The conditions that the howbelet sets; all others belong to other components.
OWN_CONDITIONS = frozenset(
    {
        "PodReadyToStartContainers",
        "Initialized",
        "Ready",
        "ContainersReady",
        "PodScheduled",
        foreign_containers.CONDITION,
        *_OCCASIONAL_CONDITIONS,
    }
)

_Statuses = Sequence[core_pb2.ContainerStatus]


def pod_status(
    pod: core_pb2.Pod,
    observed: ObservedPod,
    sync_state: PodSyncState,
    waiting: Mapping[str, Waiting],
    *,
    host_ip: str,
    runtime_name: str,
    now: float,
) -> core_pb2.PodStatus:
    """Return the status to report.

    `pod.status` is the previous one: unchanged conditions keep their times, the conditions of other
    components stay, and so does what is known of removed containers. `waiting` says, by the name of a
    container, why it waits.
    """
    previous = pod.status
    before = {status.name: status for status in pods.container_statuses(previous)}
    source = StatusSource(pod, observed, sync_state, waiting, before, runtime_name)
    init_statuses = [source.status(container) for container in pod.spec.init_containers]
    main_statuses = [source.status(container) for container in pod.spec.containers]
    shutdown_reason = node_shutdown.failure_reason(pod, observed, sync_state, now)
    # An eviction shows only once nothing runs, and never changes a phase that is final.
    eviction = None if observed.running or pods.is_terminal(pod) else sync_state.eviction
    if shutdown_reason or eviction:
        phase = pods.FAILED
    else:
        phase = _phase(pod, observed, sync_state, init_statuses, main_statuses, now)
    status = core_pb2.PodStatus(
        phase=phase,
        message=previous.message,
        reason=previous.reason,
        host_ip=host_ip,
        pod_ip=observed.sandbox.address if observed.sandbox else previous.pod_ip,
        start_time=previous.start_time if previous.HasField("start_time") else timestamp(now),
        init_container_statuses=init_statuses,
        container_statuses=main_statuses,
        ephemeral_container_statuses=[
            source.status(pods.as_container(each)) for each in pod.spec.ephemeral_containers
        ],
        observed_generation=pod.metadata.generation,
        qos_class=previous.qos_class or pods.qos_class(pod),
    )
    if status.reason == pods.NODE_LOST:
        # The pod was marked because its node was lost. This report comes from that node, so it is back.
        status.reason = status.message = ""
    if phase == pods.FAILED and not pods.is_terminal(pod) and is_past_deadline(pod, now):
        status.reason = DEADLINE_EXCEEDED
        status.message = "the pod was active on its node for longer than its activeDeadlineSeconds"
    if status.pod_ip:
        status.pod_ips.add(ip=status.pod_ip)
    if host_ip:
        status.host_ips.add(ip=host_ip)
    occasional = [*_resize_conditions(pod, observed, sync_state), *_image_details(pod, observed)]
    ended_types = set(_OCCASIONAL_CONDITIONS) - {condition.type for condition in occasional}
    status.conditions.extend(
        condition for condition in previous.conditions if condition.type not in ended_types
    )
    new_conditions = [
        *_conditions(pod, observed, sync_state, phase, init_statuses, main_statuses),
        *occasional,
    ]
    if eviction is not None:
        status.reason, status.message = EVICTED, eviction.message
        if eviction.is_disruption:
            new_conditions.append(node_shutdown.disruption(eviction.message))
    elif shutdown_reason:
        new_conditions.append(node_shutdown.set_failure(status, shutdown_reason))
    for condition in new_conditions:
        conditions.set_condition(status.conditions, condition, timestamp(now))
    return status


def set_foreign_containers(
    status: core_pb2.PodStatus, containers: Sequence[meta_pb2.ForeignContainer], now: float
) -> None:
    """Name the foreign containers on the pod's folders in its status, or remove that condition."""
    if containers:
        conditions.set_condition(
            status.conditions, foreign_containers.pod_condition(containers), timestamp(now)
        )
    else:
        conditions.remove(status.conditions, foreign_containers.CONDITION)


def _phase(
    pod: core_pb2.Pod,
    observed: ObservedPod,
    sync_state: PodSyncState,
    init_statuses: _Statuses,
    main_statuses: _Statuses,
    now: float,
) -> str:
    """Return the pod's phase. It is Pending until every container has run once, final once nothing runs and
    nothing may restart, and Running in between. The phase of a deleted pod becomes final too, so that a Job
    can count it."""
    if pods.is_terminal(pod):
        return pod.status.phase
    is_ending = pod.metadata.HasField("deletion_timestamp") or is_finished(pod, sync_state, now)
    if is_ending and not observed.running:
        is_success = all(has_succeeded(status) for status in main_statuses) and not is_past_deadline(pod, now)
        return pods.SUCCEEDED if is_success else pods.FAILED
    was_at_work = any(has_run(status) for status in main_statuses)
    if not was_at_work and not all(_lets_next_start(pod, status) for status in init_statuses):
        return pods.PENDING
    return pods.RUNNING if all(has_run(status) for status in main_statuses) else pods.PENDING


def _lets_next_start(pod: core_pb2.Pod, status: core_pb2.ContainerStatus) -> bool:
    """Return whether the next init container may start."""
    return bool(status.started) if container_roles.is_sidecar(pod, status.name) else has_succeeded(status)


def _conditions(
    pod: core_pb2.Pod,
    observed: ObservedPod,
    sync_state: PodSyncState,
    phase: str,
    init_statuses: _Statuses,
    main_statuses: _Statuses,
) -> Iterable[meta_pb2.Condition]:
    has_sandbox = observed.sandbox is not None and phase not in (pods.SUCCEEDED, pods.FAILED)
    yield meta_pb2.Condition(type="PodReadyToStartContainers", status=str(has_sandbox))
    yield _initialized(pod, phase, init_statuses, main_statuses)
    containers_ready = _containers_ready(pod, phase, init_statuses, main_statuses)
    yield _ready(pod, sync_state, containers_ready)
    yield containers_ready
    yield meta_pb2.Condition(type="PodScheduled", status="True")


def readiness_conditions(
    pod: core_pb2.Pod, sync_state: PodSyncState, status: core_pb2.PodStatus
) -> Iterable[meta_pb2.Condition]:
    """Return Ready and ContainersReady, as they follow from the containers of this status."""
    containers = _containers_ready(
        pod, status.phase, status.init_container_statuses, status.container_statuses
    )
    return _ready(pod, sync_state, containers), containers


def _resize_conditions(
    pod: core_pb2.Pod, observed: ObservedPod, sync_state: PodSyncState
) -> Iterable[meta_pb2.Condition]:
    if (pending := sync_state.resize_pending) is not None:
        yield meta_pb2.Condition(
            type=resize.PENDING,
            status="True",
            reason=pending.reason,
            message=pending.message,
            observed_generation=pod.metadata.generation,
        )
    if behind := [run.name for run in observed.running if sync_state.sizes.is_behind(run)]:
        failures = [failure for name in behind if (failure := sync_state.of(name).resize_failure)]
        yield meta_pb2.Condition(
            type=resize.IN_PROGRESS,
            status="True",
            reason=failures[0].reason if failures else "",
            message="; ".join(failure.message for failure in failures),
            observed_generation=sync_state.sizes.generation,
        )


def _image_details(pod: core_pb2.Pod, observed: ObservedPod) -> Iterable[meta_pb2.Condition]:
    """Yield the condition that lists the exposed ports and the health of a stack's running containers."""
    runs = observed.running if stack_labels.STACK_LABEL in pod.metadata.labels else ()
    details, lines = meta_pb2.ConditionDetails(), []
    for run in sorted(runs, key=lambda run: run.name):
        if run.exposed_ports or run.health:
            details.containers.add(name=run.name, exposed_ports=run.exposed_ports, health=run.health)
            lines.append(" ".join((run.name, *run.exposed_ports, run.health)).strip())
    if lines:
        yield meta_pb2.Condition(
            type=docker_view.IMAGE_CONDITION, status="True", message="\n".join(lines), details=details
        )


def _initialized(
    pod: core_pb2.Pod, phase: str, init_statuses: _Statuses, main_statuses: _Statuses
) -> meta_pb2.Condition:
    unfinished = [status.name for status in init_statuses if not _lets_next_start(pod, status)]
    if phase == pods.SUCCEEDED:
        return meta_pb2.Condition(type="Initialized", status="True", reason="PodCompleted")
    if not unfinished or any(has_run(status) for status in main_statuses):
        return meta_pb2.Condition(type="Initialized", status="True")
    return meta_pb2.Condition(
        type="Initialized",
        status="False",
        reason="ContainersNotInitialized",
        message=f"containers with incomplete status: [{' '.join(unfinished)}]",
    )


def _containers_ready(
    pod: core_pb2.Pod, phase: str, init_statuses: _Statuses, main_statuses: _Statuses
) -> meta_pb2.Condition:
    """Return the condition ContainersReady, which covers the main containers and the sidecars."""
    if phase in (pods.SUCCEEDED, pods.FAILED):
        reason = "PodCompleted" if phase == pods.SUCCEEDED else "PodFailed"
        return meta_pb2.Condition(type="ContainersReady", status="False", reason=reason)
    sidecars = [status for status in init_statuses if container_roles.is_sidecar(pod, status.name)]
    # A stack's container with `restart: on-failure` stays ended after a success, and then need not be ready.
    # But if all main containers have ended in this way, they all count, so that the pod is not ready.
    needed = [
        each for each in main_statuses if not (has_succeeded(each) and stack_labels.may_end(pod, each.name))
    ]
    unready = [status.name for status in (*sidecars, *(needed or main_statuses)) if not status.ready]
    if not unready:
        return meta_pb2.Condition(type="ContainersReady", status="True")
    return meta_pb2.Condition(
        type="ContainersReady",
        status="False",
        reason="ContainersNotReady",
        message=f"containers with unready status: [{' '.join(unready)}]",
    )


def _ready(
    pod: core_pb2.Pod, sync_state: PodSyncState, containers_ready: meta_pb2.Condition
) -> meta_pb2.Condition:
    """Return the condition Ready.

    It is true if the containers are ready and the conditions of all readiness gates, which others report, are
    true. It is false as soon as the pod has to end with its machine, so that Services send it no traffic.
    """
    ready = meta_pb2.Condition()
    ready.CopyFrom(containers_ready)
    ready.type = "Ready"
    closed = [
        gate.condition_type
        for gate in pod.spec.readiness_gates
        if not conditions.is_true(pod.status.conditions, gate.condition_type)
    ]
    if ready.status == "True" and closed:
        ready.status, ready.reason = "False", "ReadinessGatesNotReady"
        ready.message = f"conditions that its readiness gates wait for: [{' '.join(closed)}]"
    if ready.status == "True" and sync_state.shutdown_at is not None:
        ready.status, ready.reason, ready.message = "False", NODE_SHUTDOWN, "the node is shutting down"
    return ready
