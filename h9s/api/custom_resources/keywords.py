"""The keywords of a schema, and the types of their values. Only what passes here can become a `Schema`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from h9s.api.custom_resources.json_values import printable, shown, type_name
from h9s.errors import FieldCode, FieldError
from h9s.syntax.suggestions import suggestion

#: The keywords that combine a list of schemas. Kubernetes calls them, and `not`, logical junctors.
JUNCTORS = ("allOf", "anyOf", "oneOf")

_COUNTS = ("maxItems", "minItems", "maxLength", "minLength", "maxProperties", "minProperties")
_NUMBER = ("number", "integer")
#: The types that a keyword's value may have. An empty tuple allows any type.
_TYPES: dict[str, tuple[str, ...]] = {
    **dict.fromkeys(("default", "example"), ()),
    **dict.fromkeys(
        (
            "type",
            "format",
            "pattern",
            "title",
            "description",
            "x-kubernetes-list-type",
            "x-kubernetes-map-type",
        ),
        ("string",),
    ),
    **dict.fromkeys(
        (
            "nullable",
            "uniqueItems",
            "exclusiveMaximum",
            "exclusiveMinimum",
            "x-kubernetes-embedded-resource",
            "x-kubernetes-int-or-string",
            "x-kubernetes-preserve-unknown-fields",
        ),
        ("boolean",),
    ),
    **dict.fromkeys(_COUNTS, ("integer",)),
    **dict.fromkeys(("maximum", "minimum", "multipleOf"), _NUMBER),
    **dict.fromkeys(
        (*JUNCTORS, "enum", "required", "x-kubernetes-list-map-keys", "x-kubernetes-validations"), ("array",)
    ),
    **dict.fromkeys(("properties", "items", "not", "externalDocs"), ("object",)),
    "additionalProperties": ("object", "boolean"),
}
#: The fields of a rule in `x-kubernetes-validations`, and the types that their values may have.
_RULE_TYPES = {
    **dict.fromkeys(("rule", "message", "messageExpression", "reason", "fieldPath"), ("string",)),
    "optionalOldSelf": ("boolean",),
}
_CHOICES = {
    "type": ("array", "boolean", "integer", "number", "object", "string"),
    "x-kubernetes-list-type": ("atomic", "map", "set"),
    "x-kubernetes-map-type": ("atomic", "granular"),
}
_UNSUPPORTED = ("$ref", "additionalItems", "definitions", "dependencies", "id", "patternProperties")
#: Schema generators write these keywords. They are ignored, because they say nothing about valid values.
_ANNOTATIONS = ("$comment", "$schema", "deprecated", "examples", "readOnly", "writeOnly")


def keyword_errors(node: Any, path: str) -> Iterator[FieldError]:
    """Yield the errors in the keywords of a schema and of those below it.

    A keyword that is null counts as absent.
    """
    if not isinstance(node, dict):
        yield _wrong_type(path, node, ("object",))
        return
    for name, value in node.items():
        where = f"{path}.{printable(name)}"
        if value is None or name in _ANNOTATIONS:
            continue
        if name in _UNSUPPORTED:
            yield FieldError(where, f"Forbidden: {name} is not supported", FieldCode.FORBIDDEN)
        elif name not in _TYPES:
            hint = suggestion(name, _TYPES)
            # Vendors' extensions are ignored too, unless one looks like a misspelt `x-kubernetes-` keyword.
            is_misspelt_extension = bool(hint) and name.startswith("x-k")
            if is_misspelt_extension or not name.startswith("x-"):
                yield FieldError(where, f"unknown keyword{hint}")
        elif _TYPES[name] and type_name(value) not in _TYPES[name]:
            yield _wrong_type(where, value, _TYPES[name])
        else:
            yield from _value_errors(name, value, where)


def _value_errors(name: str, value: Any, path: str) -> Iterator[FieldError]:
    if name == "properties":
        for field, below in value.items():
            yield from keyword_errors({} if below is None else below, f"{path}[{printable(field)}]")
    elif name in ("items", "not", "additionalProperties") and isinstance(value, dict):
        yield from keyword_errors(value, path)
    elif name in JUNCTORS:
        for index, below in enumerate(value):
            yield from keyword_errors(below, f"{path}[{index}]")
    elif name in ("required", "x-kubernetes-list-map-keys"):
        for index, field in enumerate(value):
            if not isinstance(field, str):
                yield _wrong_type(f"{path}[{index}]", field, ("string",))
    elif name == "x-kubernetes-validations":
        for index, rule in enumerate(value):
            yield from _rule_errors(rule, f"{path}[{index}]")
    elif name in _CHOICES and value and value not in _CHOICES[name]:
        supported = ", ".join(map(shown, _CHOICES[name]))
        yield FieldError(
            path, f"Unsupported value: {shown(value)}: supported values: {supported}", FieldCode.NOT_SUPPORTED
        )
    elif name in _COUNTS and value < 0:
        yield FieldError(path, f"Invalid value: {value}: must not be negative")
    elif name == "multipleOf" and value <= 0:
        yield FieldError(path, f"Invalid value: {value}: must be greater than 0")
    elif name == "uniqueItems" and value:
        yield FieldError(
            path,
            "Forbidden: uniqueItems cannot be set to true: use x-kubernetes-list-type: set",
            FieldCode.FORBIDDEN,
        )
    elif name == "x-kubernetes-preserve-unknown-fields" and not value:
        yield FieldError(path, "Invalid value: false: must be true or undefined")


def _rule_errors(rule: Any, path: str) -> Iterator[FieldError]:
    if not isinstance(rule, dict):
        yield _wrong_type(path, rule, ("object",))
        return
    for name, value in rule.items():
        if name not in _RULE_TYPES:
            yield FieldError(f"{path}.{printable(name)}", f"unknown field{suggestion(name, _RULE_TYPES)}")
        elif value is not None and type_name(value) not in _RULE_TYPES[name]:
            yield _wrong_type(f"{path}.{name}", value, _RULE_TYPES[name])


def _wrong_type(path: str, value: Any, types: tuple[str, ...]) -> FieldError:
    return FieldError(
        path, f"Invalid value: {shown(value)}: must be of type {' or '.join(types)}", FieldCode.WRONG_TYPE
    )
