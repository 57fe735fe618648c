"""Pods and their containers."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from h9s._pb import core_pb2
from tests.builders.metadata import START, meta


def container(name: str = "main", image: str = "busybox:1", **fields: Any) -> core_pb2.Container:
    """Return a container. Further keywords are its fields, such as `ports` or `resources`."""
    return core_pb2.Container(name=name, image=image, **fields)


def pod(
    name: str = "web",
    namespace: str = "default",
    *,
    node: str = "",
    containers: Iterable[core_pb2.Container] | None = None,
    claims: Iterable[str] = (),
    grace: int | None = None,
    phase: str = "",
    ip: str = "",
    ready: bool | None = None,
    spec: Mapping[str, Any] | None = None,
    **metadata: Any,
) -> core_pb2.Pod:
    """Return a pod that has only what the arguments ask for, and one container unless they name others.

    Each of the `claims` becomes a volume of the same name. `grace` is the grace period in seconds, and `spec`
    holds any other fields of the spec. Further keywords, such as `uid` or `labels`, go to `meta`.
    """
    if containers is None:
        containers = [container()]
    made = core_pb2.Pod(metadata=meta(name, namespace, **metadata))
    for claim in claims:
        made.spec.volumes.add(name=claim).persistent_volume_claim.claim_name = claim
    made.spec.MergeFrom(core_pb2.PodSpec(node_name=node, containers=containers, **(spec or {})))
    if grace is not None:
        made.spec.termination_grace_period_seconds = grace
    if phase:
        made.status.phase = phase
    if ip:
        made.status.pod_ip = ip
    if ready is not None:
        made.status.conditions.add(type="Ready", status=str(ready))
    return made


def reported_pod(
    name: str = "web",
    *,
    namespace: str = "default",
    phase: str = "Running",
    ready: bool = True,
    node: str = "n1",
    labels: Mapping[str, str] | None = None,
    containers: tuple[str, ...] = ("app",),
) -> core_pb2.Pod:
    """Return a pod with the status that its howbelet has reported. It is about three minutes old at START."""
    made = pod(
        name,
        namespace,
        node=node,
        containers=[container(each) for each in containers],
        phase=phase,
        ip="127.1.0.2",
        ready=ready,
        uid=f"uid-{namespace}-{name}",
        created=START - 192,
        labels=labels,
    )
    made.status.conditions[0].last_transition_time.seconds = START - 180
    for each in containers:
        status = made.status.container_statuses.add(name=each, ready=ready)
        if phase == "Running":
            status.state.running.started_at.seconds = START - 190
    return made


def pod_document(name: str, *containers: dict[str, Any], **spec: Any) -> dict[str, Any]:
    """Return a pod as the REST API takes it. Further keywords are fields of the spec, by their JSON names."""
    spec["containers"] = list(containers)
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
