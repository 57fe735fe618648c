"""What an update of a subresource may change in its object. Pure."""

from __future__ import annotations

import copy
from typing import Any

from h9s._pb import core_pb2, extensions_pb2
from h9s.api.custom_resources.custom_kinds import version_of
from h9s.api.kinds import KINDS, ApiObject, Kind
from h9s.api.workloads import resize
from h9s.errors import InvalidError

#: By kind and subresource: the field of the spec that it covers.
_FIELDS = {
    **{(kind.kind, "scale"): "replicas" for kind in KINDS if kind.scalable},
    ("Pod", "binding"): "node_name",
    ("Pod", "ephemeralcontainers"): "ephemeral_containers",
    ("Namespace", "finalize"): "finalizers",
}
#: By kind: the subresources whose fields the permission to update the object does not cover.
_RESERVED = {"Pod": ("binding", "ephemeralcontainers"), "Namespace": ("finalize",)}


def reserved_changes(kind: Kind, new: Any, old: Any) -> list[str]:
    """Return the subresources in `_RESERVED` whose fields this update changes. The update needs the
    permission for each of them too."""
    reserved = _RESERVED.get(kind.built_in_name, ())
    fields = ((subresource, _FIELDS[kind.kind, subresource]) for subresource in reserved)
    return [each for each, field in fields if getattr(new.spec, field) != getattr(old.spec, field)]


def require_within(subresource: str, kind: Kind, new: ApiObject, old: ApiObject) -> None:
    """Raise InvalidError if the kind has no such subresource, or the update changes anything else.

    The content of a custom object is not compared here, since that takes long: see `CustomResources`.
    """
    if isinstance(new, extensions_pb2.CustomObject):
        if subresource != "scale" or not _has_scale(kind, new):
            raise _unknown(kind, subresource)
        is_within = True
    elif subresource == resize.SUBRESOURCE and isinstance(new, core_pb2.Pod) and isinstance(old, type(new)):
        # `written` gives the pod that results if only what a resize may change is taken from `new`.
        is_within = resize.written(old, new).spec == new.spec
    elif field := _FIELDS.get((kind.kind, subresource)):
        is_within = _spec_without(new, field) == _spec_without(old, field)
    else:
        raise _unknown(kind, subresource)
    if not is_within or _metadata(new, subresource) != _metadata(old, subresource):
        raise changes_other_fields(kind, subresource)
    if subresource == "binding" and not _binds(new, old):
        raise InvalidError("a binding gives a node to a pod that has none, and removes no annotations")


def changes_other_fields(kind: Kind, subresource: str) -> InvalidError:
    """Return the error of an update that is not within its subresource."""
    return InvalidError(
        f"an update of {kind.plural}/{subresource} cannot change other fields of the {kind.kind}"
    )


def _binds(new: Any, old: Any) -> bool:
    keeps_annotations = all(key in new.metadata.annotations for key in old.metadata.annotations)
    return bool(new.spec.node_name) and not old.spec.node_name and keeps_annotations


def _has_scale(kind: Kind, obj: extensions_pb2.CustomObject) -> bool:
    version = kind.definition and version_of(kind.definition, obj.api_version)
    return version is not None and version.subresources.HasField("scale")


def _spec_without(obj: Any, field: str) -> object:
    spec = copy.deepcopy(obj.spec)
    spec.ClearField(field)
    return spec


def _metadata(obj: ApiObject, subresource: str) -> list[object]:
    """Return the parts of the metadata that clients write, and that an update of this subresource must leave
    alone. A binding may set annotations, so they are left out for it."""
    metadata = obj.metadata
    annotations = {} if subresource == "binding" else dict(metadata.annotations)
    return [dict(metadata.labels), annotations, list(metadata.finalizers), list(metadata.owner_references)]


def _unknown(kind: Kind, subresource: str) -> InvalidError:
    return InvalidError(f"{kind.plural} have no subresource {subresource!r} that can be updated")
