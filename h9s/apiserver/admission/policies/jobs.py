"""What the apiserver and a worker exchange to evaluate the expressions of a policy.

Both import this module. Only a worker calls its functions, so the apiserver never loads CEL.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple


class AccessCheck(NamedTuple):
    """What an expression asks of `authorizer`: the fields of CEL's `Question`."""

    service_account: tuple[str, str] | None
    verb: str
    path: str
    group: str
    resource: str
    subresource: str
    namespace: str
    name: str


class Inputs(NamedTuple):
    """The values of the variables, in JSON."""

    #: An AdmissionRequest, with `object` and `oldObject`.
    request: bytes
    namespace: bytes
    params: bytes
    answers: Mapping[AccessCheck, bool]


class Failure(NamedTuple):
    """A validation that is false, or an error."""

    message: str
    is_error: bool = True
    position: int = 0
    reason: str = ""


class Outcome(NamedTuple):
    #: False: a match condition is false, and nothing else was done.
    matches: bool = True
    failures: tuple[Failure, ...] = ()
    audit_annotations: tuple[tuple[str, str], ...] = ()
    #: The mutated object in JSON; empty if it is unchanged.
    document: bytes = b""
    #: If there are any, the outcome does not count: run the job again with their answers.
    unanswered: tuple[AccessCheck, ...] = ()


def match(inputs: Inputs, conditions: tuple[str, ...]) -> Outcome:
    """Evaluate the match conditions of a webhook."""
    from h9s.apiserver.admission.policies.expressions import Environment

    environment = Environment(inputs)
    return environment.finish(environment.match(conditions))


def validate(inputs: Inputs, spec: bytes) -> Outcome:
    """Evaluate a serialized ValidatingAdmissionPolicySpec."""
    from h9s.apiserver.admission.policies import expressions

    return expressions.validate(inputs, spec)


def mutate(inputs: Inputs, spec: bytes, position: int, definition: bytes) -> Outcome:
    """Apply one mutation of a serialized MutatingAdmissionPolicySpec; the first one only if the match
    conditions hold. `definition` is serialized, for a custom kind, otherwise empty."""
    from h9s.apiserver.admission.policies import mutations

    return mutations.mutate(inputs, spec, position, definition)
