"""What a write does to a custom object: pruning, defaulting and validation by its version.

`normalize`, `object_errors` and `with_status` take bytes, so that worker processes can run them.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from typing import Any, NamedTuple

from h9s._pb.extensions_pb2 import CustomObject, CustomResourceDefinitionVersion
from h9s.api.custom_resources.custom_kinds import content_of, set_content
from h9s.api.custom_resources.json_values import canonical, is_deeper
from h9s.api.custom_resources.pruning import prune, with_defaults
from h9s.api.custom_resources.scale import scale_errors
from h9s.api.custom_resources.schema import RESOURCE_FIELDS, Schema, schema_of
from h9s.api.custom_resources.value_validation import value_errors
from h9s.api.custom_resources.versions import content_as_read
from h9s.errors import FieldCode, FieldError, InvalidError

#: How deeply objects and lists may be nested.
MAX_DEPTH = 64
_CHEAP_SCHEMA_BYTES = 16 * 1024
_CHEAP_CONTENT_BYTES = 4 * 1024
#: CEL rules rely on types, required fields and size limits, so they are not run after one of these errors.
_BLOCK_RULES = (
    FieldCode.WRONG_TYPE,
    FieldCode.REQUIRED,
    FieldCode.TOO_LONG,
    FieldCode.TOO_MANY,
    FieldCode.NOT_SUPPORTED,
)
_RULES_NOT_CHECKED = FieldError(
    "",
    "some validation rules were not checked because the object was invalid; correct the existing errors to"
    " complete validation",
)


class Normalized(NamedTuple):
    """The content to store, and the paths of the fields that it has lost."""

    content: bytes
    pruned: list[str]


def is_cheap(
    version: CustomResourceDefinitionVersion, obj: CustomObject, old: CustomObject | None = None
) -> bool:
    """Return whether `normalize` and `object_errors` take a few milliseconds at most, whatever the content
    is."""
    size = max(len(obj.content), len(old.content) if old else 0)
    if size > _CHEAP_CONTENT_BYTES or version.ByteSize() > _CHEAP_SCHEMA_BYTES:
        return False
    return size <= _cheap_size(schema_of(version))


@lru_cache(maxsize=256)
def _cheap_size(schema: Schema) -> int:
    """Return the size up to which an object of this schema is cheap to check.

    The size is smaller if the schema makes much work for each item of a list, which can be as short as `{}`.
    It is -1 if no object is cheap.
    """
    nodes = list(schema.nodes())
    if any(node.rules or node.pattern or node.embedded for node in nodes):
        return -1
    # The nodes below lists and maps, which an object can use any number of times.
    repeated: set[Schema] = set()
    for node in nodes:
        for part in (node.items, node.values):
            if part:
                repeated.update(part.nodes())
    # `work` estimates the extra steps for each item. It starts with the defaults that an item can get.
    work = sum(1 + len(node.default) // 8 for node in repeated if node.default)
    # `junctors` are the alternatives in allOf, anyOf, oneOf and not. Each checks the same value again.
    work += sum(len(node.junctors) for node in nodes)
    # Required fields count only in alternatives. Elsewhere a missing field is an error, and validation stops
    # after a limited number of errors.
    work += sum(len(part.required) for node in repeated for part in node.junctors) // 8
    return _CHEAP_CONTENT_BYTES // (1 + work)


def normalize(version: bytes, content: bytes) -> Normalized:
    """Prune and default the content of an object.

    Raises InvalidError if it is no JSON object, or nested too deeply.
    """
    schema = schema_of(CustomResourceDefinitionVersion.FromString(version))
    fields = content_of(CustomObject(kind="object", content=content))
    refuse_too_deep(fields)
    # These have fields of their own in a CustomObject, and are not part of its content.
    for name in RESOURCE_FIELDS:
        fields.pop(name, None)
    pruned = prune(fields, schema)
    with_defaults(fields, schema)
    return Normalized(canonical(fields), pruned)


def refuse_too_deep(content: dict[str, Any]) -> None:
    """Raise InvalidError if the content is nested too deeply for the functions that walk it."""
    if is_deeper(content, MAX_DEPTH):
        raise InvalidError(f"the object is nested more than {MAX_DEPTH} levels deep")


def unknown_field_warnings(pruned: Iterable[str]) -> list[str]:
    """Return a warning for each pruned field, in Kubernetes' words."""
    return [f'unknown field "{path}"' for path in pruned]


def object_errors(
    version: bytes, new: bytes, old: bytes | None = None, status_only: bool = False
) -> list[FieldError]:
    """Return the errors of a normalized object, except those that metadata of any kind can have.

    `old` is in the same version. `status_only` says that the object is written through the status
    subresource.
    """
    declared = CustomResourceDefinitionVersion.FromString(version)
    schema = schema_of(declared)
    document = _document(new)
    before = None if old is None else _document(old, schema)
    if not status_only:
        field_errors = value_errors(document, schema, before)
    elif "status" in document and (status := schema.field("status")):
        field_errors = value_errors(
            document["status"], status, (before or {}).get("status"), (None, "status")
        )
    else:
        field_errors = []
    field_errors += scale_errors(declared, document, before or {})
    if not schema.has_rules:
        return field_errors
    if any(each.code in _BLOCK_RULES for each in field_errors):
        return [*field_errors, _RULES_NOT_CHECKED]
    # The import is local, so that CEL is loaded only for schemas with rules.
    from h9s.api.custom_resources.rule_validation import rule_errors

    return field_errors + rule_errors(document, schema, before)


def _document(serialized: bytes, schema: Schema | None = None) -> dict[str, Any]:
    """Return an object as a document, with only the metadata that schemas and rules can see.

    If a schema is given, the content is pruned and defaulted by it, as readers get it.
    """
    obj = CustomObject.FromString(serialized)
    metadata = {"name": obj.metadata.name, "generateName": obj.metadata.generate_name}
    return {
        **(content_of(obj) if schema is None else content_as_read(obj, schema)),
        "apiVersion": obj.api_version,
        "kind": obj.kind,
        "metadata": {name: text for name, text in metadata.items() if text},
    }


def copy_status(obj: CustomObject, source: CustomObject | None) -> None:
    """Give an object the status of another, or none, in place."""
    content = content_of(obj)
    other = {} if source is None else content_of(source)
    content.pop("status", None)
    if "status" in other:
        content["status"] = other["status"]
    set_content(obj, content)


def with_status(content: bytes, source: bytes) -> bytes:
    """Return the content of one object with the status from the content of another, as `copy_status` does."""
    obj = CustomObject(content=content)
    copy_status(obj, CustomObject(content=source))
    return obj.content
