"""Which part of an object a write changes, by its subresource; and the Scale of a workload. Pure."""

from __future__ import annotations

import copy
from typing import Any, cast

import orjson

from h9s._pb import core_pb2
from h9s._pb.extensions_pb2 import CustomObject
from h9s.api.custom_resources import objects as custom_objects
from h9s.api.custom_resources import scale as custom_scale
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.kubernetes.scale import scale_document, scale_metadata
from h9s.api.workloads import resize
from h9s.errors import FieldError
from h9s.gateway.custom.resources import CustomResource
from h9s.gateway.objects.cache import SerializedObject
from h9s.gateway.objects.options import field_of
from h9s.gateway.resources import Resource
from h9s.gateway.status import invalid

#: What a write to each subresource takes from the client's object.
_WRITTEN = {
    "status": ("status", "metadata.labels", "metadata.annotations"),
    "approval": ("status.conditions", "metadata.labels", "metadata.annotations"),
    "scale": ("spec.replicas",),
    "finalize": ("spec.finalizers",),
    "ephemeralcontainers": ("spec.ephemeral_containers",),
}
#: The fields of a pod's spec that only a subresource may change: the field, its path, and that subresource.
_RESERVED_POD_FIELDS = (
    ("ephemeral_containers", "spec.ephemeralContainers", "ephemeralcontainers"),
    ("node_name", "spec.nodeName", "binding"),
)


def restrict(new: ApiObject, live: ApiObject | None, resource: Resource, subresource: str) -> ApiObject:
    """Return `new` without the changes that a write to this subresource ignores; `new` itself may be changed.

    `new` is the client's object, and `live` is the stored one, or None if the write creates it. `subresource`
    is "" for a write to the object itself. Raises StatusError for a change that is refused.
    """
    if isinstance(resource, CustomResource):
        return _restrict_custom(
            cast(CustomObject, new), cast(CustomObject | None, live), resource, subresource
        )
    if live is None:
        return new
    if subresource == resize.SUBRESOURCE and isinstance(new, core_pb2.Pod) and isinstance(live, type(new)):
        return _take(resize.written(live, new), new, "metadata.managed_fields")
    if subresource:
        return _take(copy.deepcopy(live), new, *_WRITTEN[subresource], "metadata.managed_fields")
    if isinstance(new, core_pb2.Pod) and isinstance(live, core_pb2.Pod):
        for name, path, required_subresource in _RESERVED_POD_FIELDS:
            if getattr(new.spec, name) != getattr(live.spec, name):
                error = FieldError(path, f"can be set only through the subresource {required_subresource}")
                raise invalid("", "Pod", live.metadata.name, [error])
    elif isinstance(new, core_pb2.Namespace):
        _take(new, live, "spec.finalizers")
    return _take(new, live, "status") if kind_of(new).has_status else new


def _restrict_custom(
    new: CustomObject, live: CustomObject | None, resource: CustomResource, subresource: str
) -> ApiObject:
    if live is None or not subresource:
        if "status" in resource.subresources:
            custom_objects.copy_status(new, live)
        return new
    kept = copy.deepcopy(live)
    if subresource == "status":
        custom_objects.copy_status(kept, new)
    else:
        custom_scale.set_replicas(resource.served, kept, custom_scale.scale_of(resource.served, new).replicas)
    return _take(kept, new, "metadata.managed_fields")


def scale_of(entry: SerializedObject) -> dict[str, Any]:
    """Return the Scale of a workload."""
    version = entry.resource.served if isinstance(entry.resource, CustomResource) else None
    return scale_document(entry.message(), orjson.loads(entry.metadata), version)


def workload_of(
    scale: dict[str, Any], resource: Resource, *, partial: bool
) -> tuple[dict[str, Any], list[str]]:
    """Return the fields of a workload that a Scale sets, and the paths of the Scale's unknown fields.

    A Scale that lacks `spec.replicas` sets them to 0. With `partial`, it leaves them unset instead.
    """
    replicas = field_of(scale, "spec.replicas", int)
    metadata = field_of(scale, "metadata", dict) or {}
    unknown = [key for key in scale if key not in ("kind", "apiVersion", "metadata", "spec", "status")]
    unknown += [f"spec.{key}" for key in scale.get("spec") or () if key != "replicas"]
    path = (
        resource.served.subresources.scale.spec_replicas_path
        if isinstance(resource, CustomResource)
        else ".spec.replicas"
    )
    fields: Any = replicas or 0
    for name in reversed(path.split(".")[1:]):
        fields = {name: fields}
    spec = {} if replicas is None and partial else fields
    return {"metadata": scale_metadata(metadata), **spec}, unknown


def _take(destination: ApiObject, source: ApiObject, *paths: str) -> ApiObject:
    """Replace these fields of `destination` by those of `source`."""
    for path in paths:
        parent, _, name = path.rpartition(".")
        into, origin = (
            getattr(each, parent) if parent else cast(Any, each) for each in (destination, source)
        )
        into.ClearField(name)
        if origin.DESCRIPTOR.fields_by_name[name].is_repeated or origin.HasField(name):
            into.MergeFrom(type(origin)(**{name: getattr(origin, name)}))
    return destination
