"""The scale subresource of custom objects."""

from __future__ import annotations

from typing import Any, NamedTuple

from h9s._pb.extensions_pb2 import CustomObject, CustomResourceDefinition, CustomResourceDefinitionVersion
from h9s.api.custom_resources.custom_kinds import content_of, set_content
from h9s.api.custom_resources.json_values import field_names, same, shown, value_at
from h9s.api.custom_resources.pruning import prune
from h9s.api.custom_resources.schema import schema_of
from h9s.errors import FieldError, InvalidError

_MAX_REPLICAS = 2**31 - 1


class Scale(NamedTuple):
    """The wanted replicas, observed replicas and selector of an object. A missing field is 0 or ""."""

    replicas: int
    status_replicas: int
    selector: str


def scale_of(version: CustomResourceDefinitionVersion, obj: CustomObject) -> Scale:
    """Return the Scale of an object. Raises InvalidError if one of its fields has an invalid value."""
    content = content_of(obj)
    paths = version.subresources.scale
    # With no old content, every field is checked.
    if field_errors := scale_errors(version, content, {}):
        raise InvalidError(", ".join(map(str, field_errors)), field_errors=field_errors)
    return Scale(
        _at(content, paths.spec_replicas_path) or 0,
        _at(content, paths.status_replicas_path) or 0,
        _at(content, paths.label_selector_path) or "",
    )


def set_replicas(version: CustomResourceDefinitionVersion, obj: CustomObject, replicas: int) -> None:
    """Set the wanted replicas, in place. Raises InvalidError if a field on the way is no object."""
    set_content(obj, _with_replicas(version, obj, replicas))


def only_replicas_differ(
    version: CustomResourceDefinitionVersion, new: CustomObject, old: CustomObject
) -> bool:
    """Return whether the subresource could have made the content of `new` from that of `old`."""
    if not version.subresources.HasField("scale"):
        return False
    # Both get the same number of replicas, so that only other differences remain.
    return same(_with_replicas(version, new, 0), _with_replicas(version, old, 0))


def scale_errors(
    version: CustomResourceDefinitionVersion, content: dict[str, Any], old: dict[str, Any]
) -> list[FieldError]:
    """Return the errors in the fields that the subresource shows, as far as they differ from `old`."""
    paths = version.subresources.scale
    field_errors = []
    for path in (paths.spec_replicas_path, paths.status_replicas_path, paths.label_selector_path):
        value = _at(content, path)
        if value is None or same(value, _at(old, path)):
            continue
        if path == paths.label_selector_path:
            if isinstance(value, str):
                continue
            demand = "should be a string"
        elif type(value) is not int or value < 0:
            demand = "should be a non-negative integer"
        elif value > _MAX_REPLICAS:
            demand = f"should be less than or equal to {_MAX_REPLICAS}"
        else:
            continue
        field_errors.append(FieldError(path.removeprefix("."), f"Invalid value: {shown(value)}: {demand}"))
    return field_errors


def scale_warnings(definition: bytes) -> list[FieldError]:
    """Return a warning for each version of a valid, serialized definition whose schema prunes the wanted
    replicas."""
    warnings = []
    for index, version in enumerate(CustomResourceDefinition.FromString(definition).spec.versions):
        path = version.subresources.scale.spec_replicas_path
        if path and prune(_with_replicas(version, CustomObject(), 1), schema_of(version)):
            message = f"the schema has no field {shown(path)}, so scaling changes nothing"
            warnings.append(
                FieldError(f"spec.versions[{index}].subresources.scale.specReplicasPath", message)
            )
    return warnings


def _at(content: dict[str, Any], path: str) -> Any:
    """Return the value at a path such as `.spec.replicas`, or None if it is missing or the path is ""."""
    return value_at(content, field_names(path)) if path else None


def _with_replicas(
    version: CustomResourceDefinitionVersion, obj: CustomObject, replicas: int
) -> dict[str, Any]:
    """Return a copy of the object's content with these replicas. Missing objects on the way are created."""
    path = version.subresources.scale.spec_replicas_path
    *parents, last = field_names(path)
    content = parent = content_of(obj)
    for name in parents:
        if parent.get(name) is None:
            parent[name] = {}
        parent = parent[name]
        if not isinstance(parent, dict):
            raise InvalidError(f"{path} cannot be set: {name} is not an object")
    parent[last] = replicas
    return content
