"""Deployments, ReplicaSets, StatefulSets, DaemonSets and their revisions."""

from __future__ import annotations

from typing import Any

from h9s._pb import apps_pb2, core_pb2, meta_pb2
from h9s.api.manifests.codec import from_dict
from h9s.api.objects import new_controller_ref
from h9s.api.workloads.config_changes import ROLLOUT_ON_CHANGE
from h9s.api.workloads.pod_templates import HASH_LABEL, revision_data
from tests.builders.metadata import START, meta


def replica_set(name: str = "web", ns: str = "default", *, replicas: int = 1) -> apps_pb2.ReplicaSet:
    """Return a ReplicaSet without a status, whose pods have its name as their label `app`."""
    labels = {"app": name}
    template = core_pb2.PodTemplateSpec(
        metadata=meta_pb2.ObjectMeta(labels=labels),
        spec=core_pb2.PodSpec(containers=[core_pb2.Container(name="main", image="busybox:1")]),
    )
    spec = apps_pb2.ReplicaSetSpec(
        replicas=replicas, selector=meta_pb2.LabelSelector(match_labels=labels), template=template
    )
    return apps_pb2.ReplicaSet(metadata=meta(name, ns), spec=spec)


def deployment(name: str = "web", *, replicas: int = 3, image: str = "web:1") -> apps_pb2.Deployment:
    """Return a stored Deployment whose pods are all updated and ready."""
    result = apps_pb2.Deployment()
    result.metadata.name, result.metadata.namespace = name, "default"
    result.metadata.uid = f"uid-deployment-{name}"
    result.metadata.generation = 1
    result.spec.replicas = replicas
    result.spec.selector.match_labels["app"] = name
    result.spec.template.metadata.labels["app"] = name
    result.spec.template.spec.containers.add(name="app", image=image)
    status = result.status
    status.observed_generation = 1
    status.replicas = status.updated_replicas = status.ready_replicas = status.available_replicas = replicas
    return result


def replica_set_of(
    owner: apps_pb2.Deployment, *, revision: int, image: str = "web:1", replicas: int = 0
) -> apps_pb2.ReplicaSet:
    """Return the stored ReplicaSet of one of a Deployment's revisions."""
    result = apps_pb2.ReplicaSet()
    result.metadata.name = f"{owner.metadata.name}-r{revision}"
    result.metadata.namespace = owner.metadata.namespace
    result.metadata.uid = f"uid-{result.metadata.name}"
    result.metadata.labels["app"] = owner.metadata.name
    result.metadata.annotations["deployment.kubernetes.io/revision"] = str(revision)
    result.metadata.owner_references.add(
        api_version="apps/v1",
        kind="Deployment",
        name=owner.metadata.name,
        uid=owner.metadata.uid,
        controller=True,
    )
    result.spec.replicas = result.status.replicas = replicas
    result.spec.selector.match_labels.update(
        {"app": owner.metadata.name, "pod-template-hash": f"h{revision}"}
    )
    result.spec.template.metadata.labels.update(
        {"app": owner.metadata.name, "pod-template-hash": f"h{revision}"}
    )
    result.spec.template.spec.containers.add(name="app", image=image)
    return result


def stateful_set(name: str = "db", *, replicas: int = 3, image: str = "db:1") -> apps_pb2.StatefulSet:
    """Return a stored StatefulSet whose pods are all updated and ready."""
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
    """Return a stored DaemonSet whose pods are all updated and ready."""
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
    """Return a revision of the owner's template, with another image if one is given."""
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


def workload_with_config(
    kind: str = "Deployment", *, value: str = "true", optional: bool = False, **pod: Any
) -> Any:
    """Return a workload that reads the ConfigMap and the Secret `a`.

    Its annotation that asks for a rollout when they change has the given `value`.
    """
    sources = [{"configMapRef": {"name": "a"}}, {"secretRef": {"name": "a", "optional": optional}}]
    pod["containers"] = [{"name": "main", "image": "app:1", "envFrom": sources}]
    metadata = {"name": kind.lower(), "namespace": "default", "annotations": {ROLLOUT_ON_CHANGE: value}}
    labels = {"app": kind}
    spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}
    return from_dict({"apiVersion": "apps/v1", "kind": kind, "metadata": metadata, "spec": spec})
