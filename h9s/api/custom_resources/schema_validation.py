"""Checks the schemas of a CustomResourceDefinition. This can take seconds, so it is for a worker process."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import cache, partial
from itertools import islice
from typing import Any, NamedTuple

import orjson

from h9s import cel
from h9s._pb.extensions_pb2 import CustomResourceDefinition, CustomResourceDefinitionVersion
from h9s.api.custom_resources.json_values import MAX_REPORTED, field_names, is_deeper, printable, shown
from h9s.api.custom_resources.keywords import keyword_errors
from h9s.api.custom_resources.pruning import prune, with_defaults
from h9s.api.custom_resources.rule_cost import MAX_TURNS, estimated_turns
from h9s.api.custom_resources.rule_validation import REASONS, VARIABLES, field_path_names, rule_errors
from h9s.api.custom_resources.schema import Schema, ValidationRule, schema_of
from h9s.api.custom_resources.structure import Node, node_errors, root_errors
from h9s.api.custom_resources.value_validation import value_errors
from h9s.errors import FieldCode, FieldError, InvalidError

#: How deeply a schema's JSON may be nested. Each level of fields takes two: `properties` and the name.
MAX_SCHEMA_DEPTH = 100
#: The most nodes in the schema of one version. Gateways and howbectl read a schema in one step.
MAX_SCHEMA_NODES = 20_000

_MAX_SHOWN_FIELDS = 5
_MAX_SHOWN_TURNS = 10**18
_STRING = {"type": "string"}
#: What rules see of any resource.
_RESOURCE_PROPERTIES = {
    "apiVersion": _STRING,
    "kind": _STRING,
    "metadata": {"type": "object", "properties": {"name": _STRING, "generateName": _STRING}},
}

_FieldErrors = Iterator[FieldError]


class _Place(NamedTuple):
    """A node of the schema, which describes the whole object, a field, a map's entry or a list's item. `node`
    is its JSON, and `schema` is the same in parsed form."""

    node: Node
    schema: Schema
    path: str
    #: Whether the old value can be found: it is in no list, or only in lists of type map.
    has_old: bool
    #: False inside a list or map that must be empty.
    can_exist: bool = True


def schema_errors(definition: bytes, old: bytes = b"") -> list[FieldError]:
    """Return the first errors of the schemas and selectable fields of a serialized definition.

    `old` is the stored definition. A CEL expression whose loops can take more than `MAX_TURNS` iterations is
    *over budget*. That is an error, unless the same expression is already over budget in `old`.
    """
    versions = CustomResourceDefinition.FromString(definition).spec.versions
    # The stored definition is examined at most once, and only if an expression is over budget.
    tolerated = cache(partial(_stored_over_budget, old))
    field_errors = (
        problem
        for index, version in enumerate(versions)
        for problem in _version_errors(version, f"spec.versions[{index}]", tolerated)
    )
    return _first(field_errors)


def _first(field_errors: _FieldErrors) -> list[FieldError]:
    return list(islice(field_errors, MAX_REPORTED))


def _version_errors(
    version: CustomResourceDefinitionVersion, version_path: str, tolerated: Callable[[], set[str]]
) -> list[FieldError]:
    """Return the errors of the first check that a version's schema fails.

    Each check relies on those before it.
    """
    path = f"{version_path}.schema.openAPIV3Schema"
    try:
        node = orjson.loads(version.schema.open_api_v3_schema.raw or b"{}")
    except orjson.JSONDecodeError as error:
        return [FieldError(path, f"is not JSON: {error}")]
    if is_deeper(node, MAX_SCHEMA_DEPTH):
        return [FieldError(path, f"is nested more than {MAX_SCHEMA_DEPTH} levels deep")]
    if field_errors := _first(keyword_errors(node, path)):
        return field_errors
    schema = Schema(node)
    if (count := sum(1 for _ in schema.nodes())) > MAX_SCHEMA_NODES:
        return [FieldError(path, f"describes {count} values; at most {MAX_SCHEMA_NODES}")]
    seen_by_rules = {**node, "properties": (node.get("properties") or {}) | _RESOURCE_PROPERTIES}
    root = _Place(node, schema, path, has_old=True)
    below = list(_places_below(root))
    places = (root, *below)
    # These are generators, so a check runs only if those before it have found nothing.
    checks = (
        root_errors(node, schema, path),
        (error for place in places for error in node_errors(place.node, place.schema, place.path)),
        (error for place in (root._replace(node=seen_by_rules), *below) for error in _rules_errors(place)),
        (error for place in places for error in _cost_errors(place, tolerated)),
        (error for place in below for error in _default_errors(place)),
        _selectable_errors(version, schema, version_path),
    )
    for check in checks:
        if field_errors := _first(check):
            return field_errors
    return []


def _places_below(place: _Place) -> Iterator[_Place]:
    node, schema, path, has_old, can_exist = place
    children = [
        _Place(node["properties"][name] or {}, field, f"{path}.properties[{printable(name)}]", has_old)
        for name, field in schema.properties.items()
    ]
    if schema.items:
        children.append(
            _Place(node["items"], schema.items, f"{path}.items", has_old and bool(schema.list_keys))
        )
    if schema.values and isinstance(node["additionalProperties"], dict):
        children.append(
            _Place(node["additionalProperties"], schema.values, f"{path}.additionalProperties", has_old)
        )
    # Only a limit of 0 matters here, so 1 stands for no limit.
    limit = schema.bounds.get("maxItems" if schema.items else "maxProperties", 1)
    for child in children:
        below = child._replace(can_exist=can_exist and limit > 0)
        yield below
        yield from _places_below(below)


def _rules_errors(place: _Place) -> _FieldErrors:
    for index, rule in enumerate(place.schema.rules):
        for error in _rule_errors(rule, place):
            yield replace(error, path=f"{place.path}.x-kubernetes-validations[{index}].{error.path}")


def _rule_errors(rule: ValidationRule, place: _Place) -> _FieldErrors:
    """Yield the errors of one rule, with paths that are relative to the rule."""
    if not rule.rule.strip():
        yield FieldError("rule", "Required value: rule is not specified", FieldCode.REQUIRED)
        return
    if "\n" in rule.message.strip():
        yield FieldError("message", "Invalid value: message must not contain line breaks")
    if rule.reason and rule.reason not in REASONS:
        yield FieldError(
            "reason",
            f"Unsupported value: {shown(rule.reason)}: supported values: {', '.join(REASONS)}",
            FieldCode.NOT_SUPPORTED,
        )
    steps = field_path_names(rule.field_path)
    if steps is None or _schema_at(place.schema, steps) is None:
        yield FieldError(
            "fieldPath", f"Invalid value: {shown(rule.field_path)}: must be a valid path to a field"
        )
    # With `optionalOldSelf`, `oldSelf` is an optional value, which the field's schema does not describe.
    schemas = dict.fromkeys(("self",) if rule.optional_old_self else VARIABLES, place.node)
    try:
        program = cel.compile_expression(rule.rule, variables=VARIABLES, result=bool, schemas=schemas)
    except cel.CompileError as error:
        yield FieldError("rule", f"Invalid value: {shown(rule.rule)}: compilation failed: {error}")
        return
    if "oldSelf" not in program.variables:
        if rule.optional_old_self:
            yield FieldError(
                "optionalOldSelf", "Invalid value: true: may not be set if oldSelf is not used in rule"
            )
    elif not place.has_old:
        demand = (
            "oldSelf cannot be used on the uncorrelatable portion of the schema: in a list not of type map"
        )
        yield FieldError("rule", f"Invalid value: {shown(rule.rule)}: {demand}")
    if expression := rule.message_expression:
        try:
            cel.compile_expression(expression, variables=VARIABLES, result=str, schemas=schemas)
        except cel.CompileError as error:
            yield FieldError(
                "messageExpression", f"Invalid value: {shown(expression)}: compilation failed: {error}"
            )


def _cost_errors(place: _Place, tolerated: Callable[[], set[str]]) -> _FieldErrors:
    if not place.can_exist:
        return
    for index, field, expression in _over_budget(place.schema):
        if expression not in tolerated():
            yield FieldError(
                f"{place.path}.x-kubernetes-validations[{index}].{field}",
                f"Forbidden: estimated {field} cost exceeds budget: {_cost_cause(expression, place.schema)}",
                FieldCode.FORBIDDEN,
            )


def _cost_cause(expression: str, schema: Schema) -> str:
    turns = estimated_turns(expression, schema)
    count = f"{turns:,}" if turns <= _MAX_SHOWN_TURNS else f"more than {_MAX_SHOWN_TURNS:,}"
    # If the rule costs too much even with one item in each list, limits in the schema cannot help.
    if estimated_turns(expression, schema, max_items=1) > MAX_TURNS:
        advice = "shorten the ranges and list literals that it goes through"
    else:
        advice = "add or lower maxItems and maxProperties of the lists and maps that it goes through"
    return f"its loops can take {count} iterations, and the limit is {MAX_TURNS:,}; simplify it, or {advice}"


def _over_budget(schema: Schema) -> Iterator[tuple[int, str, str]]:
    """Yield each expression that can cost too much, as the index of its rule, its field and its text."""
    for index, rule in enumerate(schema.rules):
        for field, expression in (("rule", rule.rule), ("messageExpression", rule.message_expression)):
            if expression and estimated_turns(expression, schema) > MAX_TURNS:
                yield index, field, expression


def _stored_over_budget(definition: bytes) -> set[str]:
    """Return the expressions that are over budget in a serialized definition. b"" has none."""
    expressions: set[str] = set()
    for version in CustomResourceDefinition.FromString(definition).spec.versions:
        for schema in schema_of(version).nodes():
            expressions.update(expression for _, _, expression in _over_budget(schema))
    return expressions


def _default_errors(place: _Place) -> _FieldErrors:
    schema = place.schema
    path = f"{place.path}.default"
    if not schema.default:
        return
    value: Any = orjson.loads(schema.default)
    if unknown := prune(value, schema):
        yield FieldError(
            path, f"Invalid value: must not have unknown fields: {', '.join(unknown[:_MAX_SHOWN_FIELDS])}"
        )
        return
    try:
        value = with_defaults(value, schema)
    except InvalidError as error:
        yield FieldError(path, error.message)
        return
    # This location makes the path of each error begin with "default".
    at = (None, "default")
    for problem in value_errors(value, schema, None, at) or rule_errors(value, schema, None, at):
        yield replace(problem, path=f"{place.path}.{problem.path}")


def _selectable_errors(version: CustomResourceDefinitionVersion, schema: Schema, path: str) -> _FieldErrors:
    for index, selectable in enumerate(version.selectable_fields):
        steps = field_names(selectable.json_path)
        field = _schema_at(schema, steps)
        if steps[0] == "metadata":
            demand = "must not point to fields in metadata"
        elif field is None:
            demand = "does not refer to a field of the schema"
        elif field.type not in ("string", "boolean", "integer"):
            demand = "must point to a field of type string, boolean or integer"
        else:
            continue
        message = f"Invalid value: {shown(selectable.json_path)}: {demand}"
        yield FieldError(f"{path}.selectableFields[{index}].jsonPath", message)


def _schema_at(schema: Schema, steps: list[str]) -> Schema | None:
    current: Schema | None = schema
    for name in steps:
        current = current.field(name) if current else None
    return current
