"""Explains the fields of a custom kind by its schema. Pure."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

from h9s.api.kinds import Kind
from h9s.cli.commands.explain.fields import FieldHelp, Help, no_such_field
from h9s.cli.commands.explain.messages import explain_message

Schema = dict[str, Any]

_LIMITS = (
    *("default", "enum", "format", "pattern", "minimum", "maximum", "multipleOf"),
    *("minLength", "maxLength", "minItems", "maxItems", "minProperties", "maxProperties"),
)
#: Every object has these, whether its schema names them or not.
_STANDARD_FIELDS = {
    "apiVersion": {"type": "string"},
    "kind": {"type": "string"},
    "metadata": {"type": "ObjectMeta"},
}


def explain_schema(kind: Kind, schema: Schema, path: Sequence[str], *, recursive: bool) -> Help:
    """Return the type and the fields of a kind, or of the field at `path`. Raises UsageError."""
    # The metadata is the same for all kinds, so its fields come from the message and not from the schema.
    if path[:1] == ["metadata"]:
        return explain_message(kind, path, recursive=recursive)
    here = {**schema, "properties": {**schema.get("properties", {}), **_STANDARD_FIELDS}}
    for index, name in enumerate(path):
        known = _content(here).get("properties", {})
        if name not in known:
            raise no_such_field(kind, path[:index], name, known)
        here = known[name]
    limits = [(name.upper(), json.dumps(here[name], ensure_ascii=False)) for name in _LIMITS if name in here]
    limits += [("RULE", rule["rule"]) for rule in here.get("x-kubernetes-validations", ())]
    fields = tuple(_fields(here, recursive=recursive))
    # The empty string is the remark on why a field has no effect. The fields of a schema have none.
    return Help(tuple(path), _type(here), "", fields, here.get("description", ""), tuple(limits))


def _fields(schema: Schema, *, recursive: bool) -> Iterator[FieldHelp]:
    content = _content(schema)
    for name, field in sorted(content.get("properties", {}).items()):
        description = "" if recursive else field.get("description", "")
        required = name in content.get("required", ())
        enum = tuple(map(_enum_value, _content(field).get("enum", ())))
        # The field has no remark, and its depth is 0.
        yield FieldHelp(name, _type(field), "", 0, required, description, enum)
        if recursive:
            yield from (replace(each, depth=each.depth + 1) for each in _fields(field, recursive=True))


def _enum_value(value: Any) -> str:
    """Return a string as it is, and any other value as JSON. An empty string is shown in quotes."""
    return value if value and isinstance(value, str) else json.dumps(value, ensure_ascii=False)


def _content(schema: Schema) -> Schema:
    """Return the schema of the elements of a list or map. Any other schema is returned as it is."""
    inner = schema.get("items") or schema.get("additionalProperties")
    return _content(inner) if isinstance(inner, dict) else schema


def _type(schema: Schema) -> str:
    if isinstance(schema.get("items"), dict):
        return f"[]{_type(schema['items'])}"
    if isinstance(schema.get("additionalProperties"), dict):
        return f"map[string]{_type(schema['additionalProperties'])}"
    if schema.get("x-kubernetes-int-or-string"):
        return "integer or string"
    name: str = schema.get("type", "any")
    return (
        "object with any fields"
        if name == "object" and schema.get("x-kubernetes-preserve-unknown-fields")
        else name
    )
