"""The metrics of pods and their containers. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from h9s._pb import core_pb2
from h9s.api.objects import controller_of
from h9s.controllers.state_metrics.common import (
    STATUSES,
    add_existence,
    add_owners,
    add_resources,
    flag,
    moment,
    statuses,
)
from h9s.monitoring.exposition import Exposition, Samples

_PHASES = ("Pending", "Running", "Succeeded", "Failed", "Unknown")
_QOS_CLASSES = ("BestEffort", "Burstable", "Guaranteed")


def add_pod(out: Exposition, pod: core_pb2.Pod) -> None:
    """Add all metrics of a pod."""
    metadata, spec, status = pod.metadata, pod.spec, pod.status
    samples = out.of(namespace=metadata.namespace, pod=metadata.name, uid=metadata.uid)
    add_existence(samples, "pod", metadata)
    add_owners(samples, "kube_pod_owner", metadata)
    controller = controller_of(pod)
    samples.add(
        "kube_pod_info",
        "Where the pod runs, and what created it.",
        1,
        host_ip=status.host_ip,
        pod_ip=status.pod_ip,
        node=spec.node_name,
        created_by_kind=controller.kind if controller else "",
        created_by_name=controller.name if controller else "",
        priority_class=spec.priority_class_name,
        host_network=flag(spec.host_network),
    )
    samples.add("kube_pod_restart_policy", "The pod's restart policy.", 1, type=spec.restart_policy)
    samples.add(
        "kube_pod_deletion_timestamp",
        "When the pod is due to be deleted.",
        moment(metadata, "deletion_timestamp"),
    )
    _add_reasons(samples, pod)
    _add_claims(samples, pod)
    _add_status(samples, status)
    _add_containers(samples, "kube_pod_container", spec.containers, status.container_statuses, spec.node_name)
    _add_containers(
        samples,
        "kube_pod_init_container",
        spec.init_containers,
        status.init_container_statuses,
        spec.node_name,
    )


def _add_reasons(samples: Samples, pod: core_pb2.Pod) -> None:
    # The usual query for pods that are stuck in their deletion needs a sample for NodeLost, even if it is 0.
    reasons = {"NodeLost": 0} if pod.metadata.HasField("deletion_timestamp") else {}
    if pod.status.reason:
        reasons[pod.status.reason] = 1
    for reason, value in reasons.items():
        samples.add("kube_pod_status_reason", "The reason for the pod's current phase.", value, reason=reason)


def _add_claims(samples: Samples, pod: core_pb2.Pod) -> None:
    for volume in pod.spec.volumes:
        if volume.HasField("persistent_volume_claim"):
            source = volume.persistent_volume_claim
            claim = samples.of(volume=volume.name, persistentvolumeclaim=source.claim_name)
            prefix = "kube_pod_spec_volumes_persistentvolumeclaims"
            claim.add(f"{prefix}_info", "The claims that the pod uses.", 1)
            claim.add(f"{prefix}_readonly", "Whether the pod mounts the claim read-only.", source.read_only)


def _add_status(samples: Samples, status: core_pb2.PodStatus) -> None:
    samples.add("kube_pod_start_time", "When the pod was started on its node.", moment(status, "start_time"))
    samples.add_choice("kube_pod_status_phase", "The object's current phase.", "phase", _PHASES, status.phase)
    if status.qos_class:
        samples.add_choice(
            "kube_pod_status_qos_class",
            "The pod's quality of service class.",
            "qos_class",
            _QOS_CLASSES,
            status.qos_class,
        )
    known = statuses(status.conditions)
    if "Ready" in known:
        samples.add_choice(
            "kube_pod_status_ready", "Whether it is ready.", "condition", STATUSES, known["Ready"]
        )
    scheduled = next((each for each in status.conditions if each.type == "PodScheduled"), None)
    if scheduled is not None:
        samples.add_choice(
            "kube_pod_status_scheduled",
            "Whether the pod has been scheduled to a node.",
            "condition",
            STATUSES,
            known["PodScheduled"],
        )
        if scheduled.status == "True":
            since = moment(scheduled, "last_transition_time")
            samples.add("kube_pod_status_scheduled_time", "When the pod was scheduled to a node.", since)
        elif scheduled.status == "False":
            samples.add(
                "kube_pod_status_unschedulable", "1 while the pod cannot be scheduled to any node.", 1
            )
    if status.phase in ("Succeeded", "Failed"):
        ends = (each.state.terminated.finished_at.seconds for each in status.container_statuses)
        samples.add(
            "kube_pod_completion_time",
            "When the pod's last container terminated.",
            max(ends, default=0) or None,
        )


def _add_containers(
    pod_samples: Samples,
    prefix: str,
    containers: Sequence[core_pb2.Container],
    container_statuses: Sequence[core_pb2.ContainerStatus],
    node: str,
) -> None:
    by_name = {status.name: status for status in container_statuses}
    for container in containers:
        samples = pod_samples.of(container=container.name)
        if container.HasField("resources"):
            placed, resources = samples.of(node=node), container.resources
            add_resources(
                placed,
                f"{prefix}_resource_requests",
                "The container's resource requests.",
                resources.requests,
            )
            add_resources(
                placed, f"{prefix}_resource_limits", "The container's resource limits.", resources.limits
            )
        status = by_name.get(container.name)
        if status is not None:
            samples.add(
                f"{prefix}_info",
                "The container's image and ID.",
                1,
                image_spec=container.image,
                image=status.image,
                image_id=status.image_id,
                container_id=status.container_id,
                **({"restart_policy": container.restart_policy} if container.restart_policy else {}),
            )
            _add_container_status(samples, prefix, status)


def _add_container_status(samples: Samples, prefix: str, status: core_pb2.ContainerStatus) -> None:
    state = status.state
    waits = state.HasField("waiting")
    runs = state.HasField("running")
    has_ended = state.HasField("terminated")
    samples.add(f"{prefix}_status_ready", "Whether it is ready.", status.ready)
    samples.add(
        f"{prefix}_status_restarts_total",
        "The number of times that the container has restarted.",
        status.restart_count,
    )
    samples.add(f"{prefix}_status_waiting", "Whether the container is waiting.", waits)
    samples.add(f"{prefix}_status_running", "Whether the container is running.", runs)
    samples.add(f"{prefix}_status_terminated", "Whether the container has terminated.", has_ended)
    started = moment(state.running if runs else state.terminated, "started_at")
    samples.add(f"{prefix}_state_started", "The time at which it started.", started)
    if waits:
        samples.add(
            f"{prefix}_status_waiting_reason",
            "The reason why the container is waiting.",
            1,
            reason=state.waiting.reason,
        )
    if has_ended:
        samples.add(
            f"{prefix}_status_terminated_reason",
            "The reason why the container terminated.",
            1,
            reason=state.terminated.reason,
        )
    if status.last_state.HasField("terminated"):
        last, name = status.last_state.terminated, f"{prefix}_status_last_terminated"
        samples.add(f"{name}_reason", "The reason why the container last terminated.", 1, reason=last.reason)
        samples.add(
            f"{name}_exitcode", "The exit code with which the container last terminated.", last.exit_code
        )
        samples.add(f"{name}_timestamp", "When the container last terminated.", moment(last, "finished_at"))
