"""Checks names, fields and types before an expression runs.

Types are known from literals, functions and OpenAPI schemas. All else is `dyn`, and is checked when it runs.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any

from h9s.cel.errors import CompileError, EvaluationError
from h9s.cel.library import FUNCTIONS
from h9s.cel.patterns import PatternError, compile_pattern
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
    dotted_name,
    property_name,
)
from h9s.cel.times import Duration, Timestamp
from h9s.cel.values import NUMBERS, TYPE_NAMES, Optional, Type
from h9s.syntax.suggestions import suggestion

Schema = Mapping[str, Any]

_SCALARS = {"boolean": bool, "integer": int, "number": float, "string": str}
_FORMATS = {"byte": bytes, "duration": Duration, "date": Timestamp, "date-time": Timestamp}
_JSON_PATCH_FIELDS = ("op", "path", "from", "value")


@dataclass(frozen=True, slots=True)
class StaticType:
    """What is known about the type of an expression before it runs."""

    #: The class of the values; `object` for dyn.
    kind: type
    #: The type of the elements of a list, a map or an optional, if known.
    element: StaticType | None = None
    #: The schemas of the fields, if the value is an object that has no other fields.
    properties: Mapping[str, Schema] | None = None

    def __str__(self) -> str:
        return TYPE_NAMES.get(self.kind, "dyn")


DYN = StaticType(object)
BOOL = StaticType(bool)


def type_of_schema(schema: Schema) -> StaticType:
    """Return the type of the values that an OpenAPI schema describes."""
    name = schema.get("type")
    if schema.get("x-kubernetes-int-or-string"):
        return DYN
    if name == "array":
        return StaticType(list, type_of_schema(schema.get("items") or {}))
    if name == "object":
        values = schema.get("additionalProperties")
        if isinstance(values, Mapping):
            return StaticType(dict, type_of_schema(values))
        if values or schema.get("x-kubernetes-preserve-unknown-fields") or "properties" not in schema:
            return StaticType(dict)
        if schema.get("x-kubernetes-embedded-resource"):
            return StaticType(
                dict, None, {**schema["properties"], "apiVersion": {}, "kind": {}, "metadata": {}}
            )
        return StaticType(dict, None, schema["properties"])
    if name == "string" and schema.get("format") in _FORMATS:
        return StaticType(_FORMATS[schema["format"]])
    return StaticType(_SCALARS.get(str(name), object))


def named_type(node: Node, variables: Collection[str]) -> Type | None:
    """Return the type that the node names (`int`, `net.IP`), unless a variable hides it."""
    name = dotted_name(node)
    return Type(name) if name in TYPE_NAMES.values() and name.partition(".")[0] not in variables else None


class Checker:
    """The type checker for one expression.

    `object_types` are the names that may stand before `{`, such as `Object`.
    """

    def __init__(self, text: str, object_types: Collection[str]) -> None:
        self._text = text
        self._object_types = object_types

    def expect(self, kind: type, node: Node, scope: Mapping[str, StaticType]) -> None:
        """Raise CompileError unless the node is valid and may be of this kind."""
        found = self.check(node, scope)
        if kind is not object and found.kind not in (kind, object):
            raise self._error(node, f"must evaluate to {StaticType(kind)}, not to {found}")

    def check(self, node: Node, scope: Mapping[str, StaticType]) -> StaticType:
        """Return the node's type. `scope` has the types of the variables. Raises CompileError."""
        if named_type(node, scope):
            return StaticType(Type)
        match node:
            case Literal():
                return StaticType(type(node.value))
            case Name():
                if node.name not in scope:
                    raise self._undeclared(node, node.name, scope)
                return scope[node.name]
            case Has():
                self._field(node, _unwrapped(self.check(node.operand, scope)))
                return BOOL
            case Select() | Index():
                operand = self.check(node.operand, scope)
                if isinstance(node, Select):
                    found = self._field(node, _unwrapped(operand))
                else:
                    found = self._element(node, _unwrapped(operand), scope)
                if node.optional or operand.kind is Optional:
                    return StaticType(Optional, found)
                return found
            case Call():
                return self._call(node, scope)
            case Macro():
                return self._macro(node, scope)
        assert isinstance(node, ListOf | MapOf)
        return self._aggregate(node, scope)

    def _field(self, node: Select | Has, operand: StaticType) -> StaticType:
        if operand.kind not in (dict, object):
            raise self._error(node, f"type '{operand}' does not support field selection")
        if operand.properties is None:
            return operand.element or DYN
        for name in (node.field, property_name(node.field)):
            if name in operand.properties:
                return type_of_schema(operand.properties[name])
        raise self._error(node, f"undefined field '{node.field}'{suggestion(node.field, operand.properties)}")

    def _element(self, node: Index, operand: StaticType, scope: Mapping[str, StaticType]) -> StaticType:
        key = self.check(node.key, scope)
        if operand.kind not in (list, dict, object) or (operand.kind is list and key.kind is str):
            raise self._no_overload(node, "[]", [operand, key])
        return operand.element or DYN

    def _call(self, node: Call, scope: Mapping[str, StaticType]) -> StaticType:
        """Return the type of a call's result. Raises CompileError if no overload can take its arguments."""
        name = node.function
        if name in ("&&", "||"):
            for argument in node.arguments:
                self.expect(bool, argument, scope)
            return BOOL
        if name == "?:":
            self.expect(bool, node.arguments[0], scope)
            then, otherwise = (self.check(argument, scope) for argument in node.arguments[1:])
            return StaticType(then.kind) if then.kind is otherwise.kind else DYN
        types = [self.check(argument, scope) for argument in node.arguments]
        kinds = [found.kind for found in types]
        if name in ("==", "!="):
            # Anything can be compared with dyn and with null, and numbers also across their types.
            definite_kinds = {*kinds} - {object, type(None)}
            if len(definite_kinds) > 1 and not {*kinds}.issubset(NUMBERS):
                raise self._no_overload(node, name, types)
            return BOOL
        # The name of a method begins with a dot. A function that is called as a method, or the reverse, is
        # not reported as undeclared here, but below as a call without a matching overload.
        if name not in FUNCTIONS:
            if name.startswith(".") and name[1:] not in FUNCTIONS:
                raise self._undeclared(node, name[1:], [one[1:] for one in FUNCTIONS if one[0] == "."])
            if not name.startswith(".") and f".{name}" not in FUNCTIONS:
                raise self._undeclared(node, name, FUNCTIONS)
        results = {overload.result for overload in FUNCTIONS.get(name, ()) if overload.may_take(kinds)}
        if not results:
            raise self._no_overload(node, name, types)
        self._check_constant(node)
        if name == ".value":
            return _unwrapped(types[0])
        return StaticType(results.pop()) if len(results) == 1 else DYN

    def _check_constant(self, node: Call) -> None:
        """Raise CompileError if a call has an invalid pattern, duration or timestamp as a literal."""
        texts = [one.value if isinstance(one, Literal) else None for one in node.arguments]
        try:
            if node.function in ("matches", ".matches", ".find", ".findAll") and isinstance(texts[1], str):
                compile_pattern(texts[1])
            elif node.function in ("duration", "timestamp") and isinstance(texts[0], str):
                kind = Duration if node.function == "duration" else Timestamp
                kind.parse(texts[0])
        except (PatternError, EvaluationError) as error:
            raise self._error(node, f"invalid argument of {node.function.lstrip('.')}: {error}") from None

    def _macro(self, node: Macro, scope: Mapping[str, StaticType]) -> StaticType:
        operand = self.check(node.operand, scope)
        on_optional = node.name in ("optMap", "optFlatMap")
        if operand.kind not in ((Optional, object) if on_optional else (list, dict, object)):
            raise self._error(node, f"{node.name}() cannot be applied to {operand}")
        element = operand.element or DYN
        # Two variables are the index or key, and the element. A single one is a map's key, or else the
        # element.
        if len(node.variables) == 2:
            values = [StaticType(int) if operand.kind is list else DYN, element]
        else:
            values = [DYN if operand.kind is dict else element]
        inner = {**scope, **dict(zip(node.variables, values, strict=True))}
        is_test = node.name in ("all", "exists", "exists_one", "existsOne")
        # A filter may come before the last expression, as `x > 0` does in `map(x, x > 0, x * 2)`.
        *conditions, body = node.bodies
        for condition in conditions:
            self.expect(bool, condition, inner)
        if is_test or node.name == "filter":
            self.expect(bool, body, inner)
            return BOOL if is_test else StaticType(list, values[0])
        result = self.check(body, inner)
        kinds = {"optMap": Optional, "transformMap": dict, "map": list, "transformList": list}
        if node.name in kinds:
            return StaticType(kinds[node.name], result)
        if node.name == "sortBy":
            return StaticType(list, values[0])
        return StaticType(Optional if on_optional else dict)

    def _aggregate(self, node: ListOf | MapOf, scope: Mapping[str, StaticType]) -> StaticType:
        """Return the type of a literal list, map or object, such as `[1]`, `{'a': 1}` or `Object{a: 1}`."""
        type_name = node.type_name if isinstance(node, MapOf) else ""
        if type_name and type_name.partition(".")[0] not in self._object_types:
            raise self._undeclared(node, type_name, self._object_types)
        for entry in node.entries:
            if entry.key is not None:
                self.check(entry.key, scope)
            key = entry.key
            if type_name == "JSONPatch" and isinstance(key, Literal) and key.value not in _JSON_PATCH_FIELDS:
                raise self._error(key, f"undefined field '{key.value}'")
            self.expect(Optional if entry.optional else object, entry.value, scope)
        return StaticType(list if isinstance(node, ListOf) else dict)

    def _undeclared(self, node: Node, name: str, known: Collection[str]) -> CompileError:
        hint = suggestion(name, known) if len(name) > 2 else ""
        return self._error(node, f"undeclared reference to '{name}'{hint}")

    def _no_overload(self, node: Node, name: str, types: list[StaticType]) -> CompileError:
        names = [str(found) for found in types]
        receiver = f"{names.pop(0)}." if name.startswith(".") else ""
        call = f"{receiver}({', '.join(names)})"
        return self._error(node, f"found no matching overload for '{name.lstrip('.')}' applied to '{call}'")

    def _error(self, node: Node, cause: str) -> CompileError:
        return CompileError(cause, self._text, node.offset)


def _unwrapped(found: StaticType) -> StaticType:
    """Return the type inside an optional. Any other type is returned as it is."""
    if found.kind is not Optional:
        return found
    return found.element or DYN
