"""The steps of field management that differ between custom objects and built-in ones.

If the definition of a custom kind is not known, every field is allowed, JSON objects are merged, and lists
are replaced.
"""

from __future__ import annotations

from h9s._pb.extensions_pb2 import CustomObject
from h9s.api.custom_resources.custom_kinds import content_of
from h9s.api.custom_resources.json_values import field_names, value_at
from h9s.api.custom_resources.objects import refuse_too_deep
from h9s.api.custom_resources.pruning import prune
from h9s.api.custom_resources.schema import Schema, schema_of
from h9s.api.custom_resources.versions import content_as_read
from h9s.api.kinds import ApiObject, Kind
from h9s.api.managed_fields.paths import Document
from h9s.api.manifests import json_mapping
from h9s.api.manifests.codec import from_dict
from h9s.api.manifests.merge_rules import Rule, custom_object_rule, message_rule
from h9s.errors import FieldError, InvalidError


def object_rule(kind: Kind) -> Rule:
    """Return how the objects of a kind, built-in or custom, are merged in its version."""
    return custom_object_rule(_schema(kind)) if kind.is_custom else message_rule(kind.message.DESCRIPTOR)


def read_object(kind: Kind, document: Document) -> ApiObject:
    """Return the object of a document.

    Raises InvalidError; for a custom object, only for errors of its metadata.
    """
    if not kind.is_custom:
        return from_dict(document)
    obj = CustomObject(plural=kind.plural)
    _refuse(obj, [FieldError(error.path, error.message) for error in json_mapping.read(obj, document)])
    return obj


def stored_document(obj: ApiObject, kind: Kind) -> Document:
    """Return the object as the apiserver would store it. Raises InvalidError if it is nested too deeply."""
    if not isinstance(obj, CustomObject):
        return json_mapping.write(obj)
    content = content_of(obj)
    refuse_too_deep(content)
    schema = _schema(kind)
    stored = content if schema is None else content_as_read(obj, schema)
    return {**stored, "metadata": json_mapping.write(obj.metadata)}


def declared_content(config: ApiObject, kind: Kind) -> Document:
    """Return all fields of a custom object except apiVersion, kind and metadata, or {} for a built-in object.

    Raises InvalidError if it has fields that would be pruned, or is nested too deeply.
    """
    if not isinstance(config, CustomObject):
        return {}
    content = content_of(config)
    refuse_too_deep(content)
    if schema := _schema(kind):
        unknown = prune(content_of(config), schema)
        _refuse(config, [FieldError(f".{path}", "field not declared in schema") for path in unknown])
    return content


def subresource_part(document: Document, kind: Kind, subresource: str) -> Document:
    """Return the part of an object that `status` or `scale` writes."""
    version = kind.declared_version
    names = [subresource]
    if subresource == "scale" and version is not None:
        names = field_names(version.subresources.scale.spec_replicas_path)
    part = value_at(document, names)
    if part is None:
        return {}
    for name in reversed(names):
        part = {name: part}
    return dict(part)


def _schema(kind: Kind) -> Schema | None:
    """Return the schema of a custom kind in its version, or None if its definition is not known."""
    version = kind.declared_version
    return None if version is None else schema_of(version)


def _refuse(obj: CustomObject, field_errors: list[FieldError]) -> None:
    if field_errors:
        listed = "; ".join(map(str, field_errors))
        raise InvalidError(
            f"{obj.kind} {obj.metadata.name!r} is invalid: {listed}", field_errors=field_errors
        )
