"""Validates a value by the CEL rules of its schema (`x-kubernetes-validations`)."""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Iterator
from itertools import islice
from typing import Any

from h9s import cel
from h9s.api.custom_resources.json_values import (
    MAX_REPORTED,
    Location,
    path_text,
    printable,
    same,
    shown,
    type_name,
)
from h9s.api.custom_resources.schema import Schema, ValidationRule
from h9s.api.custom_resources.value_validation import old_items
from h9s.errors import FieldCode, FieldError
from h9s.syntax.patterns import possessive

VARIABLES = ("self", "oldSelf")
#: How a message begins, by the rule's `reason`.
REASONS = {
    "FieldValueInvalid": "Invalid value",
    "FieldValueForbidden": "Forbidden",
    "FieldValueRequired": "Required value",
    "FieldValueDuplicate": "Duplicate value",
}
_MAX_MESSAGE = 5 * 1024
_FIELD_STEP = re.compile(r"\.([^.\[\]]++)|\['(" + possessive(r"[^'\\]|\\.") + r")'\]")
_PARSERS: dict[str, Callable[[str], Any]] = {
    "byte": base64.b64decode,
    "date": cel.Timestamp.parse,
    "date-time": lambda text: cel.Timestamp.parse(text.upper()),
    "duration": lambda text: cel.Duration.parse(text, words=True),
}


def rule_errors(value: Any, schema: Schema, old: Any = None, location: Location = None) -> list[FieldError]:
    """Return an error for each rule that the value breaks, up to `MAX_REPORTED`. The value must already have
    the types of the schema. `old` is the value before the update, or None if it is new.

    For a part that is unchanged, only the rules that use `oldSelf` are run. All rules share one budget for
    the cost of their evaluation."""
    evaluation = _Evaluation()
    field_errors = evaluation.field_errors(value, old, schema, location, unchanged=False)
    return list(islice(field_errors, MAX_REPORTED))


def field_path_names(path: str) -> list[str] | None:
    """Return the steps of a rule's fieldPath, `.a['b.c']`; None if it is no such path."""
    names = []
    position = 0
    while position < len(path):
        step = _FIELD_STEP.match(path, position)
        if step is None:
            return None
        names.append(step[1] or re.sub(r"\\(.)", r"\1", step[2]))
        position = step.end()
    return names


class _Evaluation:
    """The evaluation of all rules for one object."""

    def __init__(self) -> None:
        self._budget = cel.Budget()
        #: Whether the budget is used up, so that no further rule is run.
        self._is_budget_spent = False
        #: The CEL value of each object or list, by its id, so that rules at several levels convert it once.
        self._converted: dict[int, Any] = {}

    def field_errors(
        self, value: Any, old: Any, schema: Schema, at: Location, *, unchanged: bool
    ) -> Iterator[FieldError]:
        """Yield the rules that the value and its parts break.

        `unchanged` says that a value around this one is the same as before the update.
        """
        if value is None or not schema.has_rules or self._is_budget_spent:
            return
        unchanged = unchanged or (old is not None and same(value, old))
        for rule in schema.rules:
            if not self._is_budget_spent and (
                problem := self._check(rule, value, old, schema, at, unchanged)
            ):
                yield problem
        if isinstance(value, dict):
            before = old if isinstance(old, dict) else {}
            for name, field in value.items():
                if below := schema.field(name):
                    yield from self.field_errors(
                        field, before.get(name), below, (at, name), unchanged=unchanged
                    )
        elif isinstance(value, list) and schema.items:
            for index, (item, old_item) in enumerate(zip(value, old_items(value, schema, old), strict=True)):
                yield from self.field_errors(item, old_item, schema.items, (at, index), unchanged=unchanged)

    def _check(
        self, rule: ValidationRule, value: Any, old: Any, schema: Schema, at: Location, unchanged: bool
    ) -> FieldError | None:
        """Return the error if the value breaks the rule, or None if it passes or the rule does not apply."""
        try:
            program = cel.compile_expression(rule.rule, variables=VARIABLES, result=bool)
        except cel.CompileError as error:
            # A stored rule can fail to compile if another version of h9s accepted it, or if it is nested so
            # deeply that it only just fitted the stack when it was checked.
            return FieldError(path_text(at), f"Invalid value: rule compile error: {printable(str(error))}")
        # A transition rule compares with the old value, so it is skipped if there is none, unless it has
        # `optionalOldSelf`.
        is_transition = "oldSelf" in program.variables
        if is_transition and old is None and not rule.optional_old_self:
            return None
        if not is_transition and unchanged:
            return None
        bindings = {"self": self._typed(value, schema), "oldSelf": self._typed(old, schema)}
        if rule.optional_old_self:
            bindings["oldSelf"] = cel.NONE if old is None else cel.Optional(bindings["oldSelf"])
        try:
            if program.evaluate(bindings, budget=self._budget):
                return None
        except cel.EvaluationError as error:
            self._is_budget_spent = isinstance(error, cel.CostError)
            cause = f"{printable(str(error))} evaluating rule: {printable(rule.message or rule.rule.strip())}"
            return FieldError(path_text(at), f'Invalid value: "{type_name(value)}": {cause}')
        for name in field_path_names(rule.field_path) or ():
            at = (at, name)
        code = rule.reason or FieldCode.INVALID
        start = REASONS[code]
        if code in (FieldCode.INVALID, FieldCode.DUPLICATE) and not isinstance(value, dict | list):
            start += f": {shown(value)}"
        message = printable(self._message(rule, bindings), _MAX_MESSAGE)
        return FieldError(path_text(at), f"{start}: {message}", code)

    def _message(self, rule: ValidationRule, bindings: dict[str, Any]) -> str:
        """Return the result of the rule's `messageExpression`, or its fixed message if that result is
        unusable.
        """
        fixed = rule.message.strip() or f"failed rule: {rule.rule.strip()}"
        if not rule.message_expression:
            return fixed
        try:
            program = cel.compile_expression(rule.message_expression, variables=VARIABLES, result=str)
            text: str = program.evaluate(bindings, budget=self._budget).strip()
        except (cel.CompileError, cel.EvaluationError) as error:
            return f"{fixed} (its messageExpression failed: {error})"
        if not text or "\n" in text or len(text) > _MAX_MESSAGE:
            return fixed
        return text

    def _typed(self, value: Any, schema: Schema | None) -> Any:
        """Return the value with the types that CEL gives it by its schema. Null fields count as absent."""
        if schema is None or value is None:
            return value
        if not isinstance(value, dict | list):
            return _typed_scalar(value, schema)
        if id(value) not in self._converted:
            typed: Any
            if isinstance(value, dict):
                typed = {
                    name: self._typed(field, schema.field(name))
                    for name, field in value.items()
                    if field is not None or name not in schema.properties
                }
            else:
                typed = [self._typed(item, schema.items) for item in value]
                if schema.list_type != "atomic":
                    typed = cel.UnorderedList(typed, keys=schema.list_keys)
            self._converted[id(value)] = typed
        return self._converted[id(value)]


def _typed_scalar(value: Any, schema: Schema) -> Any:
    if schema.type == "number" and type(value) is int:
        return float(value)
    if isinstance(value, str) and schema.format in _PARSERS:
        try:
            return _PARSERS[schema.format](value)
        except (ValueError, cel.EvaluationError):
            # The value was stored before the schema had this format. It stays a string, so only the rules
            # that use it fail.
            return value
    return value
