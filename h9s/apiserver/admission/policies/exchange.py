"""What the apiserver and a worker exchange to evaluate the expressions of a policy."""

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
    #: The answers to the access checks that earlier runs of the job have asked for.
    answers: Mapping[AccessCheck, bool]


class Failure(NamedTuple):
    """A validation that is false, or an error."""

    message: str
    #: True if an expression could not be evaluated, and False if a validation is false.
    is_error: bool = True
    #: The index of the validation in its policy.
    position: int = 0
    #: The validation's `reason`, which decides the HTTP status of a refusal.
    reason: str = ""


class Outcome(NamedTuple):
    """The result of one job that has evaluated expressions."""

    #: False: a match condition is false, and nothing else was done.
    matches: bool = True
    failures: tuple[Failure, ...] = ()
    audit_annotations: tuple[tuple[str, str], ...] = ()
    #: The mutated object in JSON; empty if it is unchanged.
    document: bytes = b""
    #: If there are any, the outcome does not count: run the job again with their answers.
    unanswered: tuple[AccessCheck, ...] = ()
