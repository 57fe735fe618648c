"""Which part of an object a write changes, by its subresource; and the Scale of a workload. Pure."""

from __future__ import annotations

import copy
from typing import Any, cast

from h9s._pb import core_pb2, meta_pb2
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.labels import Selector
from h9s.errors import FieldFault
from h9s.gateway.objects.cache import SerializedObject
from h9s.gateway.objects.options import field_of
from h9s.gateway.status import invalid

#: What a write to each subresource takes from the client's object.
_WRITTEN = {
    "status": ("status", "metadata.labels", "metadata.annotations"),
    "scale": ("spec.replicas",),
    "finalize": ("spec.finalizers",),
    "ephemeralcontainers": ("spec.ephemeral_containers",),
}
_RESERVED_POD_FIELDS = (
    ("ephemeral_containers", "spec.ephemeralContainers", "ephemeralcontainers"),
    ("node_name", "spec.nodeName", "binding"),
)
_SCALE_METADATA = ("name", "namespace", "uid", "resourceVersion", "creationTimestamp")


def restrict(new: ApiObject, live: ApiObject | None, subresource: str) -> ApiObject:
    """`new` without the changes that a write to this subresource ignores; `new` itself may be changed.

    Raises StatusError for a change that is refused.
    """
    if live is None:
        return new
    if subresource:
        return _take(copy.deepcopy(live), new, *_WRITTEN[subresource], "metadata.managed_fields")
    if isinstance(new, core_pb2.Pod) and isinstance(live, core_pb2.Pod):
        for name, path, way in _RESERVED_POD_FIELDS:
            if getattr(new.spec, name) != getattr(live.spec, name):
                fault = FieldFault(path, f"can be set only through the subresource {way}")
                raise invalid("", "Pod", live.metadata.name, [fault])
    elif isinstance(new, core_pb2.Namespace):
        _take(new, live, "spec.finalizers")
    return _take(new, live, "status") if kind_of(new).has_status else new


def scale_of(entry: SerializedObject) -> dict[str, Any]:
    """The Scale of a workload."""
    workload, metadata = cast(Any, entry.message()), entry.document()["metadata"]
    selector, replicas = workload.spec.selector, workload.spec.replicas
    if not isinstance(selector, meta_pb2.LabelSelector):
        selector = meta_pb2.LabelSelector(match_labels=selector)
    return {
        "kind": "Scale",
        "apiVersion": "autoscaling/v1",
        "metadata": {key: metadata[key] for key in _SCALE_METADATA},
        "spec": {"replicas": replicas} if replicas else {},
        "status": {
            "replicas": workload.status.replicas,
            "selector": str(Selector.from_label_selector(selector)),
        },
    }


def workload_of(scale: dict[str, Any], *, partial: bool) -> tuple[dict[str, Any], list[str]]:
    """The fields of a workload that a Scale sets, and the paths of the Scale's unknown fields.

    `partial`: a Scale without replicas says nothing about them; otherwise it means 0.
    """
    replicas = field_of(scale, "spec.replicas", int)
    metadata = field_of(scale, "metadata", dict) or {}
    unknown = [key for key in scale if key not in ("kind", "apiVersion", "metadata", "spec", "status")]
    unknown += [f"spec.{key}" for key in scale.get("spec") or () if key != "replicas"]
    spec = {} if replicas is None and partial else {"spec": {"replicas": replicas or 0}}
    return {"metadata": {key: metadata[key] for key in _SCALE_METADATA if key in metadata}, **spec}, unknown


def _take(target: ApiObject, source: ApiObject, *paths: str) -> ApiObject:
    """Replace these fields of `target` by those of `source`."""
    for path in paths:
        parent, _, name = path.rpartition(".")
        into, origin = (getattr(each, parent) if parent else cast(Any, each) for each in (target, source))
        into.ClearField(name)
        if origin.DESCRIPTOR.fields_by_name[name].is_repeated or origin.HasField(name):
            into.MergeFrom(type(origin)(**{name: getattr(origin, name)}))
    return target
