"""StatefulSets, DaemonSets and their like as a cluster would have them."""

from __future__ import annotations

from h9s._pb import apps_pb2
from h9s.api.objects import new_controller_ref
from h9s.api.workloads.pod_templates import HASH_LABEL, revision_data
from tests.unit.cli.fake_cluster import START


def stateful_set(name: str = "db", *, replicas: int = 3, image: str = "db:1") -> apps_pb2.StatefulSet:
    """All of its pods are there, updated and ready."""
    result = apps_pb2.StatefulSet()
    result.metadata.name, result.metadata.namespace = name, "default"
    result.metadata.uid, result.metadata.generation = f"uid-statefulset-{name}", 1
    result.metadata.creation_timestamp.seconds = START - 192
    spec, status = result.spec, result.status
    spec.replicas, spec.service_name, spec.pod_management_policy = replicas, name, "OrderedReady"
    spec.update_strategy.type = "RollingUpdate"
    spec.update_strategy.rolling_update.partition = 0
    spec.selector.match_labels["app"] = name
    spec.template.metadata.labels["app"] = name
    spec.template.spec.containers.add(name="app", image=image)
    status.observed_generation = 1
    status.replicas = status.ready_replicas = status.available_replicas = replicas
    status.current_replicas = status.updated_replicas = replicas
    status.current_revision = status.update_revision = f"{name}-r1"
    return result


def daemon_set(name: str = "agent", *, nodes: int = 3, image: str = "agent:1") -> apps_pb2.DaemonSet:
    """All of its pods are there, updated and ready."""
    result = apps_pb2.DaemonSet()
    result.metadata.name, result.metadata.namespace = name, "default"
    result.metadata.uid, result.metadata.generation = f"uid-daemonset-{name}", 1
    result.metadata.creation_timestamp.seconds = START - 192
    spec, status = result.spec, result.status
    spec.update_strategy.type = "RollingUpdate"
    spec.update_strategy.rolling_update.max_unavailable.int_value = 1
    spec.selector.match_labels["app"] = name
    spec.template.metadata.labels["app"] = name
    spec.template.spec.containers.add(name="app", image=image)
    status.observed_generation = 1
    status.desired_number_scheduled = status.current_number_scheduled = nodes
    status.number_ready = status.number_available = status.updated_number_scheduled = nodes
    return result


def controller_revision(
    owner: apps_pb2.StatefulSet | apps_pb2.DaemonSet, number: int, *, image: str = "", cause: str = ""
) -> apps_pb2.ControllerRevision:
    """A revision of the owner's template, with another image if one is given."""
    result = apps_pb2.ControllerRevision(revision=number)
    result.metadata.name, result.metadata.namespace = f"{owner.metadata.name}-r{number}", "default"
    result.metadata.uid = f"uid-{result.metadata.name}"
    result.metadata.creation_timestamp.seconds = START - 192
    result.metadata.owner_references.append(new_controller_ref(owner))
    result.metadata.labels.update({**owner.spec.template.metadata.labels, HASH_LABEL: f"r{number}"})
    if cause:
        result.metadata.annotations["kubernetes.io/change-cause"] = cause
    template = type(owner.spec.template)()
    template.CopyFrom(owner.spec.template)
    if image:
        template.spec.containers[0].image = image
    result.data.CopyFrom(revision_data(template))
    return result
