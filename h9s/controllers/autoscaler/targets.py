"""What an autoscaler reads and writes of its target: a workload, or a custom object that can be scaled."""

from __future__ import annotations

import copy
from dataclasses import dataclass

from h9s._pb import api_pb2, apps_pb2, autoscaling_pb2
from h9s._pb.extensions_pb2 import CustomObject, CustomResourceDefinitionVersion
from h9s.api.custom_resources import scale, versions
from h9s.api.custom_resources.custom_kinds import version_of
from h9s.api.kinds import CustomKind
from h9s.api.labels import Selector
from h9s.api.managed_fields import record_update
from h9s.client import Client, operations
from h9s.errors import InvalidError

_MANAGER = "howbe-controller-manager"


@dataclass(frozen=True)
class CustomTarget:
    """A custom object in the version that the autoscaler names."""

    kind: CustomKind
    version: CustomResourceDefinitionVersion
    obj: CustomObject
    scale: scale.Scale
    selector: Selector


Target = (
    apps_pb2.Deployment
    | apps_pb2.ReplicaSet
    | apps_pb2.StatefulSet
    | apps_pb2.ReplicationController
    | CustomTarget
)


async def read_custom_target(
    client: Client, kind: CustomKind, autoscaler: autoscaling_pb2.HorizontalPodAutoscaler
) -> CustomTarget:
    """Return the autoscaler's target of this kind. Raises NotFoundError; InvalidError if it cannot be
    scaled."""
    reference, definition = autoscaler.spec.scale_target_ref, kind.definition
    assert definition is not None
    served = versions.served_kind(kind, reference.api_version)
    version = version_of(definition, reference.api_version)
    if served is None or version is None or not versions.has_scale(version):
        raise InvalidError(f"{reference.api_version} {kind.kind} has no scale subresource")
    if not kind.namespaced:
        raise InvalidError(f"{kind.resource} are not in the autoscaler's namespace")
    obj = await client.get(kind, reference.name, autoscaler.metadata.namespace)
    if versions.needs_webhook(definition, obj, served.api_version):
        (obj,) = await client.convert([obj], served.api_version)
    obj = versions.in_version(definition, obj, served.api_version)
    found = scale.scale_of(version, obj)
    if not found.selector:
        raise InvalidError(f"{kind.kind} {reference.name} has no selector at its labelSelectorPath")
    return CustomTarget(served, version, obj, found, Selector.parse(found.selector))


def replicas_of(target: Target) -> tuple[int, int]:
    """Return the replicas in the spec, and those in the status."""
    if isinstance(target, CustomTarget):
        return target.scale.replicas, target.scale.status_replicas
    return target.spec.replicas, target.status.replicas


def pod_selector(target: Target) -> Selector:
    """Return the selector of the target's pods."""
    if isinstance(target, CustomTarget):
        return target.selector
    return Selector.from_spec(target.spec.selector)


def scale_to(target: Target, replicas: int, *, now: int) -> api_pb2.Operation:
    """Return the operation that sets the replicas. The controller manager becomes the field manager of
    `replicas`, so that the number stays when an applied manifest stops setting it."""
    if not isinstance(target, CustomTarget):
        scaled = copy.deepcopy(target)
        scaled.spec.replicas = replicas
        record_update(scaled, target, manager=_MANAGER, now=now, subresource="scale")
        return operations.update(scaled)
    changed = copy.deepcopy(target.obj)
    scale.set_replicas(target.version, changed, replicas)
    record_update(changed, target.obj, manager=_MANAGER, now=now, subresource="scale", kind=target.kind)
    operation = operations.update(changed)
    operation.subresource = "scale"
    return operation
