"""Compiles an expression, and evaluates it."""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from typing import Any

from h9s.cel.checker import DYN, Checker, Schema, type_of_schema
from h9s.cel.compiler import Compiler
from h9s.cel.cost import EXPRESSION_LIMIT, Budget
from h9s.cel.errors import CompileError, EvaluationError
from h9s.cel.library import FUNCTIONS
from h9s.cel.syntax import parse
from h9s.cel.values import TYPE_NAMES, type_name


class Program:
    """A compiled expression."""

    def __init__(
        self,
        text: str,
        variables: tuple[str, ...],
        result: type | None,
        object_types: tuple[str, ...],
        schemas: Mapping[str, Schema],
    ) -> None:
        compiler = Compiler()
        scope = {name: type_of_schema(schemas[name]) if name in schemas else DYN for name in variables}
        try:
            tree = parse(text, FUNCTIONS)
            Checker(text, object_types).expect(result or object, tree, scope)
            self._code = compiler.compile(tree, {})
        except RecursionError:
            raise CompileError("the expression is nested too deeply", text, 0) from None
        self._slots = compiler.variables
        self._frame_size = compiler.frame_size
        self._cost = compiler.cost()
        self._result = result
        #: The variables that the expression uses.
        self.variables = frozenset(self._slots)

    def evaluate(self, variables: Mapping[str, Any], *, budget: Budget | None = None) -> Any:
        """Return the value, which may share parts with the variables. Raises EvaluationError."""
        budget = budget or Budget()
        # Slot 0 keeps the budget. Each other slot is overwritten by its variable before it is read.
        frame: list[Any] = [budget] * self._frame_size
        for name, slot in self._slots.items():
            if name not in variables:
                raise EvaluationError(f"no such attribute: {name}")
            frame[slot] = variables[name]
        # An evaluation is stopped when `budget.left` falls below `budget.floor`, so the floor is set to allow
        # it EXPRESSION_LIMIT. It may run inside another evaluation, for a field of LazyFields, so the floor
        # of that outer one is kept.
        outer_floor, before = budget.floor, budget.left
        budget.floor = max(0, before - EXPRESSION_LIMIT)
        try:
            budget.charge(self._cost)
            value = self._code(frame)
        except RecursionError:
            raise EvaluationError("a value is nested too deeply") from None
        finally:
            # Lower the outer floor by what was spent here, which must not count towards the outer limit.
            budget.floor = max(0, outer_floor - (before - budget.left))
        if self._result is not None and not isinstance(value, self._result):
            raise EvaluationError(f"must evaluate to {TYPE_NAMES[self._result]}, not to {type_name(value)}")
        return value


def compile_expression(
    text: str,
    *,
    variables: tuple[str, ...],
    result: type | None = None,
    object_types: tuple[str, ...] = (),
    schemas: Mapping[str, Schema] | None = None,
) -> Program:
    """Compile an expression, or raise CompileError.

    `result` is the class that the value must have. `object_types` allows `Object{...}` or `JSONPatch{...}`,
    which give maps. `schemas` has OpenAPI schemas of variables, for checking fields and their types; without
    them, programs are cached.
    """
    if schemas:
        return Program(text, variables, result, object_types, schemas)
    return _cached(text, tuple(variables), result, object_types)


@lru_cache(maxsize=4096)
def _cached(
    text: str, variables: tuple[str, ...], result: type | None, object_types: tuple[str, ...]
) -> Program:
    return Program(text, variables, result, object_types, {})
