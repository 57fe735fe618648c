"""Finds the CEL rules whose loops alone can take more iterations than Kubernetes lets a rule cost.

A *turn* is one iteration of a loop, such as `all` or `map`. Kubernetes estimates the worst case of a whole
rule, in which each turn costs at least one unit. What is counted here is never more than that, so no rule
that Kubernetes accepts is over budget.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping

from h9s.api.custom_resources.rule_validation import VARIABLES
from h9s.api.custom_resources.schema import Schema
from h9s.cel.errors import CompileError
from h9s.cel.library import FUNCTIONS
from h9s.cel.syntax import (
    Call,
    Has,
    Index,
    ListOf,
    Literal,
    Macro,
    MapOf,
    Name,
    Node,
    Select,
    parse,
    property_name,
)

MAX_TURNS = 10_000_000
#: Kubernetes gives a list or map without a limit as many of its shortest items as fit into a request.
_REQUEST_BYTES = 3 * 2**20
#: This is more than Kubernetes assumes for the shortest value of any type, or for a value's key and comma.
#: Larger values mean fewer items in a request, which keeps the count here below that of Kubernetes.
_VALUE_BYTES = 32


def estimated_turns(expression: str, schema: Schema, *, max_items: int = sys.maxsize) -> int:
    """Return how often the loops of an expression can turn, or 0 if it does not compile.

    `schema` describes `self`, in which no list or map has more than `max_items` items.
    """
    try:
        return _turns(parse(expression, FUNCTIONS), dict.fromkeys(VARIABLES, schema), max_items)
    except (CompileError, RecursionError):
        return 0


def _turns(node: Node, scope: Mapping[str, Schema], max_items: int) -> int:
    """Return how often all loops in the node turn for the largest values."""
    parts: list[Node] = []
    match node:
        case Macro():
            # The loop's own variables hide outer ones of the same name. Their schemas are not tracked.
            inner = {name: schema for name, schema in scope.items() if name not in node.variables}
            turns_per_item = 1 + sum(_turns(body, inner, max_items) for body in node.bodies)
            return (
                _turns(node.operand, scope, max_items)
                + _length(node.operand, scope, max_items) * turns_per_item
            )
        case Call(function="?:", arguments=[condition, then, otherwise]):
            longer = max(_turns(branch, scope, max_items) for branch in (then, otherwise))
            return _turns(condition, scope, max_items) + longer
        case Call():
            parts = node.arguments
        case Select() | Has():
            parts = [node.operand]
        case Index():
            parts = [node.operand, node.key]
        case ListOf() | MapOf():
            parts = [entry.value for entry in node.entries]
    return sum(_turns(part, scope, max_items) for part in parts)


def _length(node: Node, scope: Mapping[str, Schema], max_items: int) -> int:
    """Return how many items a list or map can have; 0 if that is not known."""
    match node:
        case ListOf():
            return len(node.entries)
        case Call(function="lists.range", arguments=[Literal(value=int(length))]):
            return max(0, length)
    schema = _schema_of(node, scope)
    if schema is None or (item := schema.items or schema.values) is None:
        return 0
    limit = schema.bounds.get("maxItems" if schema.items else "maxProperties")
    if limit is not None:
        return min(max(0, int(limit)), max_items)
    most = _REQUEST_BYTES // (_shortest(item) + _VALUE_BYTES)
    return min(most, max_items)


def _schema_of(node: Node, scope: Mapping[str, Schema]) -> Schema | None:
    """Return the schema of a variable or of a field such as `self.a.b`, or None if it is not known."""
    if isinstance(node, Select) and not node.optional and (parent := _schema_of(node.operand, scope)):
        return parent.properties.get(property_name(node.field))
    return scope.get(node.name) if isinstance(node, Name) else None


def _shortest(schema: Schema) -> int:
    """Return the estimated size in bytes of the schema's shortest value in JSON."""
    required = (name for name in set(schema.required) if name in schema.properties)
    return _VALUE_BYTES + sum(
        len(name.encode()) + len('"":,') + _shortest(schema.properties[name]) for name in required
    )
