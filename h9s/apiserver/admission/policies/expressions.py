"""Evaluates the CEL expressions of admission: match conditions, variables, validations and audit annotations.

One evaluation is a *job* of a worker process. An expression may ask what a user is allowed to do (an *access
check*). The job cannot answer that itself. So it returns its open checks, and is run again with their
answers.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Sequence
from typing import Any

import orjson

from h9s import cel
from h9s._pb.admission_policies_pb2 import ValidatingAdmissionPolicySpec, Validation, Variable
from h9s.apiserver.admission.policies.compilation import OBJECT_TYPES, POLICY_VARIABLES
from h9s.apiserver.admission.policies.exchange import AccessCheck, Failure, Inputs, Outcome
from h9s.cel.library.authorizer import Authorizer, Question

_MAX_MESSAGE_LENGTH = 5 * 1024
_MAX_ANNOTATION_LENGTH = 10 * 1024
_MAX_QUOTED_LENGTH = 1000


class ExpressionError(Exception):
    """An expression has no value. The message names it and the cause."""


class Environment:
    """The variables of one job, and its budget."""

    def __init__(self, inputs: Inputs, variables: Sequence[Variable] = ()) -> None:
        self.budget = cel.Budget()
        self.request: dict[str, Any] = orjson.loads(inputs.request)
        self.object: dict[str, Any] | None = self.request.pop("object", None)
        self._answers = inputs.answers
        #: The access checks that expressions have made, and that `_answers` lacks.
        self._unanswered: dict[AccessCheck, None] = {}
        self._definitions = {variable.name: variable.expression for variable in variables}
        #: The value or the error of each of the policy's variables that has been used so far.
        self._computed: dict[str, Any] = {}
        self._values = {
            "object": self.object,
            "oldObject": self.request.pop("oldObject", None),
            "request": self.request,
            "namespaceObject": orjson.loads(inputs.namespace),
            "params": orjson.loads(inputs.params),
            "variables": cel.LazyFields(self._definitions, self._variable),
            "authorizer": Authorizer(self._allows, _question_about(self.request)),
        }

    def evaluate(self, text: str, result: type | None) -> Any:
        """Return the value of the expression. `result` is the type that it must have, or None for any type.
        Raises ExpressionError if it has no value."""
        try:
            return self._evaluate(text, result)
        except cel.EvaluationError as error:
            raise ExpressionError(f"expression '{_quoted(text)}' resulted in error: {error}") from None

    def match(self, conditions: Iterable[str]) -> Outcome:
        """Evaluate the match conditions. A condition that is false hides the errors of the others; otherwise
        the outcome has the first error."""
        failures = []
        for condition in conditions:
            try:
                if not self.evaluate(condition, bool):
                    return Outcome(matches=False)
            except ExpressionError as error:
                failures.append(Failure(str(error)))
        return Outcome(failures=(failures[0],)) if failures else Outcome()

    def finish(self, outcome: Outcome) -> Outcome:
        """Return the outcome, unless it rests on access checks that have no answer yet."""
        return Outcome(unanswered=tuple(self._unanswered)) if self._unanswered else outcome

    def _evaluate(self, text: str, result: type | None) -> Any:
        try:
            program = cel.compile_expression(
                text, variables=POLICY_VARIABLES, result=result, object_types=OBJECT_TYPES
            )
        except cel.CompileError as error:
            # The expression was stored by another version of h9s.
            raise cel.EvaluationError(f"compilation failed: {error}") from None
        return program.evaluate(self._values, budget=self.budget)

    def _variable(self, name: str) -> Any:
        if name not in self._computed:
            # A variable that refers to itself finds this error, instead of recursing for ever.
            self._computed[name] = cel.EvaluationError(f"variable {name!r} needs its own value")
            try:
                self._computed[name] = self._evaluate(self._definitions[name], None)
            except cel.EvaluationError as error:
                self._computed[name] = type(error)(f"variable {name!r} fails to evaluate: {error}")
        value = self._computed[name]
        if isinstance(value, cel.EvaluationError):
            raise value.with_traceback(None)
        return value

    def _allows(self, question: Question) -> bool:
        check = AccessCheck(**dataclasses.asdict(question))
        if check not in self._answers:
            self._unanswered[check] = None
        # Without an answer, any value will do: `finish` discards the outcome, and the job runs again.
        return self._answers.get(check, False)


def validate(inputs: Inputs, serialized: bytes) -> Outcome:
    """Evaluate a serialized ValidatingAdmissionPolicySpec."""
    spec = ValidatingAdmissionPolicySpec.FromString(serialized)
    environment = Environment(inputs, spec.variables)
    outcome = environment.match(condition.expression for condition in spec.match_conditions)
    if not outcome.matches or outcome.failures:
        return environment.finish(outcome)
    failures, annotations = [], []
    for position, validation in enumerate(spec.validations):
        try:
            if not environment.evaluate(validation.expression, bool):
                failures.append(
                    # `False` is `is_error`: the expression could be evaluated, and its value is false.
                    Failure(_message(validation, environment), False, position, validation.reason)
                )
        except ExpressionError as error:
            failures.append(Failure(str(error), position=position))
    for annotation in spec.audit_annotations:
        try:
            if value := _annotation(annotation.value_expression, environment):
                annotations.append((annotation.key, value))
        except ExpressionError as error:
            failures.append(Failure(str(error)))
    return environment.finish(Outcome(failures=tuple(failures), audit_annotations=tuple(annotations)))


def _message(validation: Validation, environment: Environment) -> str:
    fixed = validation.message.strip() or f"failed expression: {_quoted(validation.expression)}"
    if not validation.message_expression:
        return fixed
    try:
        message: str = environment.evaluate(validation.message_expression, str).strip()
    except ExpressionError:
        # As in Kubernetes: the request has failed the validation, whatever is wrong with the message.
        return fixed
    return message if 0 < len(message) <= _MAX_MESSAGE_LENGTH and "\n" not in message else fixed


def _annotation(text: str, environment: Environment) -> str:
    value = environment.evaluate(text, None)
    if value is not None and not isinstance(value, str):
        raise ExpressionError(f"valueExpression '{_quoted(text)}' must evaluate to a string or null")
    return (value or "").strip()[:_MAX_ANNOTATION_LENGTH]


def _quoted(expression: str) -> str:
    """Return the beginning of the expression on one line, for a message."""
    return " ".join(expression.split())[:_MAX_QUOTED_LENGTH]


def _question_about(request: dict[str, Any]) -> Question:
    resource = request.get("resource", {})
    return Question(
        group=resource.get("group", ""),
        resource=resource.get("resource", ""),
        subresource=request.get("subResource", ""),
        namespace=request.get("namespace", ""),
        name=request.get("name", ""),
    )
