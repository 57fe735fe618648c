"""Kubernetes' `authorizer`: `authorizer.group('apps').resource('deployments').check('create').allowed()`."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

from h9s.cel.cost import Budget
from h9s.cel.errors import EvaluationError
from h9s.cel.library.overloads import Overload
from h9s.cel.values import TYPE_NAMES
from h9s.syntax import names

#: The cost of one check, as in Kubernetes. The limit of an expression, 1,000,000, allows two.
_CHECK_UNITS = 350_000


@dataclass(frozen=True, slots=True)
class Question:
    """The question whether somebody may do something to a resource, or to a path if there is one."""

    #: Namespace and name. None: it is about the caller.
    service_account: tuple[str, str] | None = None
    verb: str = ""
    path: str = ""
    group: str = ""
    resource: str = ""
    subresource: str = ""
    namespace: str = ""
    name: str = ""


@dataclass(frozen=True, slots=True)
class _Builder:
    """A question that a chain of calls builds, with the function that answers it."""

    allows: Callable[[Question], bool]
    question: Question = Question()


class Authorizer(_Builder):
    """The variable `authorizer`. Its question is about the resource of the request."""


class _PathCheck(_Builder):
    """The result of `authorizer.path(...)`."""


class _GroupCheck(_Builder):
    """The result of `authorizer.group(...)`."""


class _ResourceCheck(_Builder):
    """The result of `.resource(...)`, which further calls can narrow."""


@dataclass(frozen=True, slots=True)
class _Decision:
    """The result of `.check(...)`."""

    allowed: bool


TYPE_NAMES.update(
    {
        kind: f"kubernetes.authorization.{kind.__name__.lstrip('_')}"
        for kind in (Authorizer, _PathCheck, _GroupCheck, _ResourceCheck, _Decision)
    }
)


def _step(field: str, before: type[_Builder], after: type[_Builder]) -> Overload:
    """Return the method of `before` that sets one field of the question, and returns an `after`."""

    def call(builder: _Builder, value: Any) -> _Builder:
        if field in ("path", "resource") and not value.strip():
            raise EvaluationError(f"{field} must not be empty")
        question = builder.question
        if before is Authorizer:
            # A new chain begins, so the resource of the request no longer applies.
            question = Question(service_account=question.service_account)
        return after(builder.allows, replace(question, **{field: value}))

    return Overload(f".{field}", (before, str), after, call)


def _service_account(authorizer: Authorizer, namespace: str, name: str) -> Authorizer:
    if problem := names.dns_label_problem(namespace) or names.dns_subdomain_problem(name):
        raise EvaluationError(f"invalid service account: {problem}")
    return Authorizer(authorizer.allows, Question(service_account=(namespace, name)))


def _check(budget: Budget, builder: _Builder, verb: str) -> _Decision:
    budget.charge(_CHECK_UNITS)
    return _Decision(builder.allows(replace(builder.question, verb=verb)))


OVERLOADS = [
    # The parser turns the variable `authorizer.requestResource` into a call of this method.
    Overload(
        ".requestResource", (Authorizer,), _ResourceCheck, lambda of: _ResourceCheck(of.allows, of.question)
    ),
    _step("path", Authorizer, _PathCheck),
    _step("group", Authorizer, _GroupCheck),
    _step("resource", _GroupCheck, _ResourceCheck),
    *(_step(field, _ResourceCheck, _ResourceCheck) for field in ("subresource", "namespace", "name")),
    Overload(".serviceAccount", (Authorizer, str, str), Authorizer, _service_account),
    # RBAC does not look at selectors.
    Overload(".fieldSelector", (_ResourceCheck, str), _ResourceCheck, lambda check, _: check),
    Overload(".labelSelector", (_ResourceCheck, str), _ResourceCheck, lambda check, _: check),
    Overload(".check", (_PathCheck, str), _Decision, _check, metered=True),
    Overload(".check", (_ResourceCheck, str), _Decision, _check, metered=True),
    Overload(".allowed", (_Decision,), bool, lambda decision: decision.allowed),
    Overload(".reason", (_Decision,), str, lambda decision: "" if decision.allowed else "no role allows it"),
    Overload(".errored", (_Decision,), bool, lambda _: False),
    Overload(".error", (_Decision,), str, lambda _: ""),
]
