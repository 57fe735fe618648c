"""What makes a schema structural: each field has one type, which is declared outside of allOf, anyOf, oneOf
and not. Only then can objects be pruned, defaulted and merged by it.

Those four keywords are the *junctors*. In the functions here, `node` is one part of a schema as JSON, and
`schema` is the same part after parsing.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from h9s.api.custom_resources.json_values import printable, shown
from h9s.api.custom_resources.keywords import JUNCTORS
from h9s.api.custom_resources.schema import RESOURCE_FIELDS, Schema
from h9s.cel.patterns import PatternError, compile_pattern
from h9s.errors import FieldCode, FieldError

Node = dict[str, Any]
_FieldErrors = Iterator[FieldError]

_INT_OR_STRING = [{"type": "integer"}, {"type": "string"}]
_NOT_IN_JUNCTORS = (
    "additionalProperties",
    "default",
    "description",
    "nullable",
    "title",
    "type",
    "x-kubernetes-embedded-resource",
    "x-kubernetes-int-or-string",
    "x-kubernetes-list-map-keys",
    "x-kubernetes-list-type",
    "x-kubernetes-map-type",
    "x-kubernetes-preserve-unknown-fields",
    "x-kubernetes-validations",
)
_RESOURCE_TYPES = dict(zip(RESOURCE_FIELDS, ("string", "string", "object"), strict=True))


def root_errors(node: Node, schema: Schema, path: str) -> _FieldErrors:
    """Yield the errors against the rules that hold only for the schema of the whole object."""
    if schema.type not in ("", "object"):
        yield FieldError(f"{path}.type", f"Invalid value: {shown(schema.type)}: must be object at the root")
    for name in ("additionalProperties", "nullable", "default"):
        is_set = node.get(name) not in (None, False)
        # Unlike the other two keywords, additionalProperties is refused even if it is false.
        # `schema.values` is set whenever that keyword is given.
        if is_set or (name == "additionalProperties" and schema.values):
            yield FieldError(f"{path}.{name}", "Forbidden: must not be used at the root", FieldCode.FORBIDDEN)
    yield from _resource_errors(schema, path)
    metadata = (node.get("properties") or {}).get("metadata") or {}
    keywords = {name for name, value in metadata.items() if value}
    other_keywords = keywords - {"type", "description", "properties"}
    other_fields = set(metadata.get("properties") or ()) - {"name", "generateName"}
    if other_keywords or other_fields:
        yield FieldError(
            f"{path}.properties[metadata]",
            "Forbidden: must not specify anything other than name and generateName, but metadata is"
            " implicitly specified",
            FieldCode.FORBIDDEN,
        )
    for name in RESOURCE_FIELDS:
        if name in schema.properties and any(each.default for each in schema.properties[name].nodes()):
            yield FieldError(
                f"{path}.properties[{name}]",
                "Forbidden: must not have a default at the root",
                FieldCode.FORBIDDEN,
            )
    # A field that is named in allOf, anyOf, oneOf or not must also be declared outside of them. Like
    # Kubernetes, check this only at the root, because published definitions break the rule further down.
    for part, where in _junctors(node, path):
        yield from _undeclared_errors(Schema(part), schema, path, where)


def node_errors(node: Node, schema: Schema, path: str) -> _FieldErrors:
    """Yield the errors of one node and of its allOf, anyOf, oneOf and not, but not of its fields or items."""
    if schema.embedded and schema.type != "object":
        message = "Required value: must be object if x-kubernetes-embedded-resource is true"
        yield FieldError(f"{path}.type", message, FieldCode.REQUIRED)
    elif not (schema.type or schema.int_or_string or schema.preserves_unknown):
        yield FieldError(
            f"{path}.type",
            "Required value: must not be empty for specified fields and items",
            FieldCode.REQUIRED,
        )
    if schema.type == "array" and schema.items is None:
        yield FieldError(f"{path}.items", "Required value: must be specified", FieldCode.REQUIRED)
    if schema.properties and schema.values and node["additionalProperties"] is not True:
        message = "Forbidden: additionalProperties and properties are mutual exclusive"
        yield FieldError(f"{path}.additionalProperties", message, FieldCode.FORBIDDEN)
    if schema.embedded:
        yield from _resource_errors(schema, path)
        if not (schema.properties or schema.preserves_unknown):
            message = (
                "Required value: an embedded resource needs them, or x-kubernetes-preserve-unknown-fields"
            )
            yield FieldError(f"{path}.properties", message, FieldCode.REQUIRED)
    if node.get("x-kubernetes-map-type") and schema.type != "object":
        yield FieldError(
            f"{path}.type", "Invalid value: must be object if x-kubernetes-map-type is specified"
        )
    if node.get("x-kubernetes-list-type") and schema.type != "array":
        yield FieldError(
            f"{path}.type", "Invalid value: must be array if x-kubernetes-list-type is specified"
        )
    yield from _list_errors(schema, path)
    yield from _pattern_errors(node, path)
    for part, where in _junctors(node, path):
        yield from _junctor_errors(part, where)


def _resource_errors(schema: Schema, path: str) -> _FieldErrors:
    for name, wanted in _RESOURCE_TYPES.items():
        if name in schema.properties and (declared := schema.properties[name].type) != wanted:
            yield FieldError(
                f"{path}.properties[{name}].type", f'Invalid value: "{declared}": must be {wanted}'
            )


def _list_errors(schema: Schema, path: str) -> _FieldErrors:
    items = schema.items
    keys_path = f"{path}.x-kubernetes-list-map-keys"
    if schema.list_keys and schema.list_type != "map":
        yield FieldError(
            keys_path, "Forbidden: must be empty if x-kubernetes-list-type is not map", FieldCode.FORBIDDEN
        )
    if items is None or schema.list_type == "atomic":
        return
    demand = f"if x-kubernetes-list-type is {schema.list_type}"
    if items.nullable:
        yield FieldError(
            f"{path}.items.nullable", f"Forbidden: cannot be nullable {demand}", FieldCode.FORBIDDEN
        )
    if schema.list_type == "set":
        # `list_type` defaults to "atomic", so scalar items pass.
        if items.list_type != "atomic" or (items.type == "object" and items.map_type != "atomic"):
            yield FieldError(f"{path}.items", f"Invalid value: must be scalar or atomic {demand}")
    elif not schema.list_keys:
        yield FieldError(keys_path, f"Required value: must not be empty {demand}", FieldCode.REQUIRED)
    elif items.type != "object":
        yield FieldError(f"{path}.items.type", f"Invalid value: must be object {demand}")
    elif len(set(schema.list_keys) & items.properties.keys()) < len(schema.list_keys):
        yield FieldError(keys_path, "Invalid value: entries must all be names of item properties, each once")
    else:
        for name in schema.list_keys:
            key = items.properties[name]
            is_always_set = bool(key.default) or name in items.required
            if key.type in ("array", "object") or key.nullable or not is_always_set:
                yield FieldError(
                    f"{path}.items.properties[{printable(name)}]",
                    "Invalid value: this property is in x-kubernetes-list-map-keys, so it must be a scalar"
                    " that is not nullable, and must have a default or be a required property",
                )


def _pattern_errors(node: Node, path: str) -> _FieldErrors:
    if pattern := node.get("pattern"):
        try:
            compile_pattern(pattern)
        except PatternError as error:
            demand = f"must be a valid regular expression, but isn't: {printable(str(error))}"
            yield FieldError(f"{path}.pattern", f"Invalid value: {shown(pattern)}: {demand}")


def _junctors(node: Node, path: str) -> Iterator[tuple[Node, str]]:
    """Yield the schemas in a node's allOf, anyOf, oneOf and not, each with its path.

    The anyOf that spells out x-kubernetes-int-or-string is left out.
    """
    for name in JUNCTORS:
        if name != "anyOf" or node.get(name) != _INT_OR_STRING:
            for index, part in enumerate(node.get(name) or ()):
                yield part, f"{path}.{name}[{index}]"
    if node.get("not") is not None:
        yield node["not"], f"{path}.not"


def _junctor_errors(node: Node, path: str) -> _FieldErrors:
    for name in _NOT_IN_JUNCTORS:
        if node.get(name):
            yield FieldError(
                f"{path}.{name}", "Forbidden: must be empty to be structural", FieldCode.FORBIDDEN
            )
    yield from _pattern_errors(node, path)
    for name, field in (node.get("properties") or {}).items():
        yield from _junctor_errors(field or {}, f"{path}.properties[{printable(name)}]")
    if node.get("items"):
        yield from _junctor_errors(node["items"], f"{path}.items")
    for part, where in _junctors(node, path):
        yield from _junctor_errors(part, where)


def _undeclared_errors(part: Schema, declared: Schema | None, path: str, where: str) -> _FieldErrors:
    """Yield an error for each field that `part` names and `declared` lacks.

    `part` is in an allOf, anyOf, oneOf or not, at the path `where`. `declared` is the schema of the same
    value outside of them, at `path`.
    """
    if declared is None:
        yield FieldError(path, f"Required value: because it is defined in {where}", FieldCode.REQUIRED)
        return
    for name, field in part.properties.items():
        step = f".properties[{printable(name)}]"
        yield from _undeclared_errors(field, declared.field(name), path + step, where + step)
    if part.items:
        yield from _undeclared_errors(part.items, declared.items, f"{path}.items", f"{where}.items")
    for nested in part.junctors:
        yield from _undeclared_errors(nested, declared, path, where)
