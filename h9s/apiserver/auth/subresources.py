"""What an update of a subresource may change in its object. Pure."""

from __future__ import annotations

import copy
from typing import Any

from h9s._pb import extensions_pb2
from h9s.api.custom_kinds import version_of
from h9s.api.custom_resources.scale import only_replicas_differ
from h9s.api.kinds import ApiObject, CustomKind, Kind
from h9s.errors import InvalidError

_SCALABLE = ("Deployment", "ReplicaSet", "ReplicationController", "StatefulSet")
#: By kind and subresource: the field of the spec that it covers.
_FIELDS = {
    **{(kind, "scale"): "replicas" for kind in _SCALABLE},
    ("Pod", "binding"): "node_name",
    ("Pod", "ephemeralcontainers"): "ephemeral_containers",
    ("Namespace", "finalize"): "finalizers",
}
#: By kind: the subresources whose fields the permission to update the object does not cover.
_RESERVED = {"Pod": ("binding", "ephemeralcontainers"), "Namespace": ("finalize",)}


def reserved_changes(kind: Kind, new: Any, old: Any) -> list[str]:
    """The subresources with a permission of their own whose fields an update changes."""
    reserved = () if isinstance(kind, CustomKind) else _RESERVED.get(kind.kind, ())
    fields = ((subresource, _FIELDS[kind.kind, subresource]) for subresource in reserved)
    return [each for each, field in fields if getattr(new.spec, field) != getattr(old.spec, field)]


def require_within(subresource: str, kind: Kind, new: ApiObject, old: ApiObject) -> None:
    """Raise InvalidError if the kind has no such subresource, or the update changes anything else. Custom
    objects must be in the same version, and have its defaults."""
    if isinstance(new, extensions_pb2.CustomObject) and isinstance(old, extensions_pb2.CustomObject):
        is_within = _only_scales(subresource, kind, new, old)
    elif field := _FIELDS.get((kind.kind, subresource)):
        is_within = _spec_without(new, field) == _spec_without(old, field)
    else:
        raise _unknown(kind, subresource)
    if not is_within or _metadata(new, subresource) != _metadata(old, subresource):
        raise InvalidError(
            f"an update of {kind.plural}/{subresource} cannot change other fields of the {kind.kind}"
        )
    if subresource == "binding" and not _binds(new, old):
        raise InvalidError("a binding gives a node to a pod that has none, and removes no annotations")


def _binds(new: Any, old: Any) -> bool:
    keeps_annotations = all(key in new.metadata.annotations for key in old.metadata.annotations)
    return bool(new.spec.node_name) and not old.spec.node_name and keeps_annotations


def _only_scales(
    subresource: str, kind: Kind, new: extensions_pb2.CustomObject, old: extensions_pb2.CustomObject
) -> bool:
    definition = kind.definition if isinstance(kind, CustomKind) else None
    version = definition and version_of(definition, new.api_version)
    if (
        subresource != "scale"
        or definition is None
        or version is None
        or not version.subresources.HasField("scale")
    ):
        raise _unknown(kind, subresource)
    return only_replicas_differ(version, new, old)


def _spec_without(obj: Any, field: str) -> object:
    spec = copy.deepcopy(obj.spec)
    spec.ClearField(field)
    return spec


def _metadata(obj: ApiObject, subresource: str) -> list[object]:
    """The parts that clients write. A Binding brings annotations."""
    metadata = obj.metadata
    annotations = {} if subresource == "binding" else dict(metadata.annotations)
    return [dict(metadata.labels), annotations, list(metadata.finalizers), list(metadata.owner_references)]


def _unknown(kind: Kind, subresource: str) -> InvalidError:
    return InvalidError(f"{kind.plural} have no subresource {subresource!r} that can be updated")
