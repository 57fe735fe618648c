"""Turns a checked syntax tree into nested closures.

Each closure takes the frame of an evaluation: a list with the Budget, and then a slot for each variable. The
Budget, `frame[0]`, limits how much the evaluation may cost.
"""

from __future__ import annotations

import operator
from collections.abc import Mapping
from typing import Any

from h9s.cel import macros
from h9s.cel.checker import named_type
from h9s.cel.errors import CostError, EvaluationError
from h9s.cel.library import dispatcher
from h9s.cel.macros import Code, Frame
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
    property_name,
)
from h9s.cel.values import NONE, NUMBERS, LazyFields, Optional, UInt, equal, no_overload, type_name

#: So many nodes of the syntax tree cost one unit of the Budget.
_NODES_PER_UNIT = 3
#: Stands for a missing field or entry. None cannot, because it is CEL's null.
_ABSENT = object()
#: The types that the key of a map may have.
_KEYS = (str, int, UInt, bool)


class Compiler:
    """The compiler for one expression."""

    def __init__(self) -> None:
        #: The slots of the variables that come from outside.
        self.variables: dict[str, int] = {}
        #: The number of slots so far. Slot 0 has the Budget.
        self.frame_size = 1
        #: The number of nodes that `cost` charges for.
        self._nodes = 0

    def cost(self) -> int:
        """Return the cost of the nodes compiled so far, without the bodies of macros, which are charged for
        each iteration."""
        return 1 + self._nodes // _NODES_PER_UNIT

    def compile(self, node: Node, scope: Mapping[str, int]) -> Code:
        """Return the code of a node. `scope` has the slots of the variables of the macros around it."""
        self._nodes += 1
        if named := named_type(node, scope):
            return lambda _: named
        match node:
            case Literal(value=value):
                return lambda _: value
            case Name(name=name):
                if name not in scope and name not in self.variables:
                    self.variables[name] = self._new_slot()
                return operator.itemgetter(scope.get(name) or self.variables[name])
            case Select():
                return _select(self.compile(node.operand, scope), node.field, node.optional)
            case Has():
                return _has(self.compile(node.operand, scope), node.field)
            case Index():
                return _index(self.compile(node.operand, scope), self.compile(node.key, scope), node.optional)
            case Call():
                return _call(node.function, [self.compile(argument, scope) for argument in node.arguments])
            case Macro():
                return self._macro(node, scope)
        assert isinstance(node, ListOf | MapOf)
        values = [(self.compile(entry.value, scope), entry.optional) for entry in node.entries]
        if isinstance(node, ListOf):
            return _list(values)
        return _map([self.compile(entry.key, scope) for entry in node.entries if entry.key], values)

    def _macro(self, node: Macro, scope: Mapping[str, int]) -> Code:
        operand = self.compile(node.operand, scope)
        slots = {name: self._new_slot() for name in node.variables}
        # The nodes of the bodies are counted separately, because they are charged for each iteration.
        outside, self._nodes = self._nodes, 0
        bodies = [self.compile(body, {**scope, **slots}) for body in node.bodies]
        cost, self._nodes = self.cost(), outside
        return macros.expand(node.name, operand, list(slots.values()), bodies, cost)

    def _new_slot(self) -> int:
        self.frame_size += 1
        return self.frame_size - 1


def _field(value: Any, field: str, unescaped: str) -> Any:
    """Return a field of the value, or _ABSENT if it has no such field. `unescaped` is the name without
    Kubernetes' escapes, which is tried second."""
    if type(value) is dict:
        return value[field] if field in value else value.get(unescaped, _ABSENT)
    if type(value) is LazyFields:
        return value.compute(field) if field in value.names else _ABSENT
    return _ABSENT


def _select(operand: Code, field: str, optional: bool) -> Code:
    unescaped = property_name(field)

    def select(frame: Frame) -> Any:
        value = operand(frame)
        if type(value) is dict and not optional and field in value:
            return value[field]
        wrapped = type(value) is Optional
        # A selection from an optional value is optional too, even without `?`.
        found = _field(value.value if wrapped else value, field, unescaped)
        if optional or wrapped:
            return NONE if found is _ABSENT else Optional(found)
        if found is _ABSENT:
            raise EvaluationError(f"no such key: {field}")
        return found

    return select


def _has(operand: Code, field: str) -> Code:
    unescaped = property_name(field)

    def has(frame: Frame) -> bool:
        value = operand(frame)
        return _field(value.value if type(value) is Optional else value, field, unescaped) is not _ABSENT

    return has


def _index(operand: Code, key_code: Code, optional: bool) -> Code:
    def index(frame: Frame) -> Any:
        value = operand(frame)
        key = key_code(frame)
        if value is NONE:
            return NONE
        wrapped = type(value) is Optional
        if wrapped:
            value = value.value
        if isinstance(value, list) and type(key) in NUMBERS and key % 1 == 0:
            found = value[int(key)] if 0 <= key < len(value) else _ABSENT
        elif type(value) in (dict, LazyFields) and type(key) in (*_KEYS, float):
            frame[0].charge_comparisons(key)
            found = _field(value, key, key)
        elif value is None and (optional or wrapped):
            return NONE
        else:
            raise no_overload("[]", value, key)
        if optional or wrapped:
            return NONE if found is _ABSENT else Optional(found)
        if found is _ABSENT:
            cause = "index out of bounds" if isinstance(value, list) else "no such key"
            raise EvaluationError(f"{cause}: {str(key)[:253]}")
        return found

    return index


def _call(function: str, arguments: list[Code]) -> Code:
    if function in ("&&", "||"):
        return _logical(function, arguments)
    if function == "?:":
        condition, then, otherwise = arguments
        return lambda frame: then(frame) if macros.as_bool(condition(frame)) else otherwise(frame)
    if function in (".or", ".orValue"):
        return _alternative(function, *arguments)
    if function in ("==", "!="):
        left, right = arguments
        wanted = function == "=="
        return lambda frame: equal(left(frame), right(frame), frame[0]) is wanted
    call = dispatcher(function)
    if len(arguments) == 1:
        (only,) = arguments
        return lambda frame: call(frame[0], only(frame))
    if len(arguments) == 2:
        first, second = arguments
        return lambda frame: call(frame[0], first(frame), second(frame))
    return lambda frame: call(frame[0], *[argument(frame) for argument in arguments])


def _logical(function: str, operands: list[Code]) -> Code:
    """Return the code of `&&` or `||`.

    An operand that decides the result hides the errors of the others, wherever it stands.
    """
    # True decides an `||`, and False decides an `&&`.
    decisive = function == "||"
    neutral = not decisive

    def logical(frame: Frame) -> Any:
        failure = None
        for operand in operands:
            try:
                value = operand(frame)
            except CostError:
                raise
            except EvaluationError as error:
                failure = failure or error
                continue
            if value is decisive:
                return decisive
            if value is not neutral:
                failure = failure or no_overload(function, value)
        if failure:
            raise failure
        return neutral

    return logical


def _alternative(function: str, first: Code, second: Code) -> Code:
    """Return the code of `.or` or `.orValue`, which evaluates `second` only if `first` is absent."""

    def alternative(frame: Frame) -> Any:
        value = first(frame)
        if type(value) is not Optional:
            raise no_overload(function[1:], value)
        if value is NONE:
            return second(frame)
        return value if function == ".or" else value.value

    return alternative


def _entry_value(value: Any, optional: bool) -> Any:
    """Return the value of an entry of a list or map, or _ABSENT if it is optional and to be left out."""
    if not optional:
        return value
    if type(value) is not Optional:
        raise EvaluationError(f"an entry with ? needs an optional value, not {type_name(value)}")
    return _ABSENT if value is NONE else value.value


def _list(values: list[tuple[Code, bool]]) -> Code:
    def make(frame: Frame) -> list[Any]:
        items = [_entry_value(code(frame), optional) for code, optional in values]
        return [item for item in items if item is not _ABSENT]

    return make


def _map(keys: list[Code], values: list[tuple[Code, bool]]) -> Code:
    def make(frame: Frame) -> dict[Any, Any]:
        made = {}
        for key_code, (code, optional) in zip(keys, values, strict=True):
            key = key_code(frame)
            value = _entry_value(code(frame), optional)
            if type(key) not in _KEYS:
                raise EvaluationError(f"the key of a map cannot be a {type_name(key)}")
            if value is not _ABSENT:
                made[key] = value
        return made

    return make
