"""Describes a pod: its node, and the state of each container with the reason."""

from __future__ import annotations

from collections.abc import Iterable

from h9s._pb import core_pb2, placement_pb2
from h9s.api.workloads.pods import as_container
from h9s.cli.describe.containers import add_container, add_volumes
from h9s.cli.describe.description import Description, Section, format_time
from h9s.presentation.columns.column import NONE
from h9s.presentation.columns.pods import pod_status
from h9s.syntax.durations import human_duration


def describe_pod(description: Description, pod: core_pb2.Pod) -> None:
    """Add the state of the pod and of its containers."""
    if pod.spec.HasField("priority"):
        description.add("Priority", str(pod.spec.priority))
    description.add_if_set("Priority Class Name", pod.spec.priority_class_name)
    description.add("Node", _node_and_ip(pod))
    description.add_if_set("Nominated Node", pod.status.nominated_node_name)
    if pod.status.HasField("start_time"):
        description.add("Start Time", format_time(pod.status.start_time))
    description.add_labels(pod)
    description.add("Status", _status(pod, description.now))
    description.add_if_set("Reason", pod.status.reason)
    description.add_if_set("Message", pod.status.message)
    description.add("IP", pod.status.pod_ip or NONE)
    description.add_owner(pod)
    spec, status = pod.spec, pod.status
    if spec.resources.limits:
        description.add_map("Limits", spec.resources.limits, separator=": ")
    if spec.resources.requests:
        description.add_map("Requests", spec.resources.requests, separator=": ")
    if spec.init_containers:
        _add_containers(description, "Init Containers", spec.init_containers, status.init_container_statuses)
    _add_containers(description, "Containers", spec.containers, status.container_statuses)
    if spec.ephemeral_containers:
        added = map(as_container, spec.ephemeral_containers)
        _add_containers(description, "Ephemeral Containers", added, status.ephemeral_container_statuses)
    description.add_conditions(pod.status.conditions)
    add_volumes(description, spec.volumes)
    description.add_if_set("QoS Class", pod.status.qos_class)
    description.add("Restart Policy", pod.spec.restart_policy or "Always")
    description.add_map("Node-Selectors", pod.spec.node_selector)
    if pod.spec.tolerations:
        description.add_lines("Tolerations", map(_toleration, pod.spec.tolerations))


def _toleration(toleration: placement_pb2.Toleration) -> str:
    """Return `gpu=yes:NoSchedule for 30s` or `gpu:NoSchedule op=Exists`, as kubectl does."""
    value = f"={toleration.value}" if toleration.value else ""
    effect = f":{toleration.effect}" if toleration.effect else ""
    exists = " op=Exists" if toleration.operator == "Exists" else ""
    seconds = f" for {toleration.toleration_seconds}s" if toleration.HasField("toleration_seconds") else ""
    return f"{toleration.key}{value}{effect}{exists}{seconds}".strip()


def _node_and_ip(pod: core_pb2.Pod) -> str:
    return "/".join(part for part in (pod.spec.node_name, pod.status.host_ip) if part) or NONE


def _status(pod: core_pb2.Pod, now: float) -> str:
    word = pod_status(pod)
    if word != "Terminating":
        return word
    # deletionTimestamp is the end of the grace period, not its start.
    grace = pod.metadata.deletion_grace_period_seconds
    since = now - (pod.metadata.deletion_timestamp.seconds - grace)
    return f"{word} (for {human_duration(max(0.0, since))}, grace period {grace}s)"


def _add_containers(
    description: Description,
    title: str,
    containers: Iterable[core_pb2.Container],
    statuses: Iterable[core_pb2.ContainerStatus],
) -> None:
    status_by_name = {status.name: status for status in statuses}
    list_section = description.add_section(title)
    for container in containers:
        section = list_section.add_section(container.name)
        status = status_by_name.get(container.name)
        if status is not None:
            section.add_if_set("Container ID", status.container_id)
        add_container(section, container)
        if status is not None:
            section.add_if_set("Image ID", status.image_id)
            _add_state(section, "State", status.state)
            if status.last_state.ListFields():
                _add_state(section, "Last State", status.last_state)
            section.add("Ready", status.ready)
            section.add("Restart Count", status.restart_count)


def _add_state(section: Section, title: str, state: core_pb2.ContainerState) -> None:
    if state.HasField("running"):
        section.add(title, f"Running since {format_time(state.running.started_at)}")
    elif state.HasField("terminated"):
        ended = state.terminated
        lines = ["Terminated", f"Exit Code: {ended.exit_code}"]
        if ended.signal:
            lines.append(f"Signal: {ended.signal}")
        if ended.reason:
            lines.append(f"Reason: {ended.reason}")
        if ended.message:
            lines.append(f"Message: {' '.join(ended.message.split())}")
        lines += [f"Started: {format_time(ended.started_at)}", f"Finished: {format_time(ended.finished_at)}"]
        section.add_lines(title, lines)
    else:
        waiting = state.waiting
        lines = [f"Waiting: {waiting.reason}" if waiting.reason else "Waiting"]
        if waiting.message:
            lines.append(" ".join(waiting.message.split()))
        section.add_lines(title, lines)
