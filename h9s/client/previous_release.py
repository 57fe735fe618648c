"""Derives the codes and details of errors from the message texts of h9s 0.4.0. Pure.

Later versions send codes and details with each error, but 0.4.0 mostly sends only the text.

The client completes each error as it arrives, so no other code needs to know which version has answered.
The texts of a release never change. Do not add a text here that only later versions write.
"""

from __future__ import annotations

import re

from h9s import errors
from h9s._pb.access_pb2 import ReviewAccessResponse
from h9s._pb.plans_pb2 import PlanFinding
from h9s.api.details import Fault
from h9s.errors import FieldCode, H9sError

#: The class of an error, the beginning of its message, and its details. Each named group is a detail too.
#: The first entry that matches decides.
_ERRORS: tuple[tuple[type[H9sError], str, dict[str, str]], ...] = (
    (errors.InvalidError, r"unknown kind '(?P<kind>[^']*)'", {"fault": Fault.UNKNOWN_KIND}),
    (errors.InvalidError, r"unknown kind", {"fault": Fault.UNKNOWN_KIND}),
    (errors.InvalidError, r"'(?P<value>[^']*)' is not a kind of object", {"fault": Fault.UNKNOWN_MESSAGE}),
    (
        errors.NotFoundError,
        r'namespace "(?P<name>.*?)" not found',
        {"fault": Fault.NAMESPACE_NOT_FOUND, "kind": "Namespace"},
    ),
    (errors.NotFoundError, r'(?P<kind>\w+) "(?P<name>.*?)"(?: in namespace "[^"]*")? not found', {}),
    (
        errors.ForbiddenError,
        r'namespace "(?P<name>.*?)" is being deleted',
        {"fault": Fault.NAMESPACE_TERMINATING, "kind": "Namespace"},
    ),
    (errors.ForbiddenError, r'(?P<subject>[\w.-]+(?: ".*?")?) is forbidden: ', {}),
    (errors.TooManyDisruptionsError, r".*PodDisruptionBudget", {"fault": Fault.DISRUPTION_BUDGET}),
    (errors.RefusedError, r"pod '.*' has several PodDisruptionBudgets", {"fault": Fault.DISRUPTION_BUDGET}),
    (
        errors.UnauthenticatedError,
        r"too many failed sign-ins from this address: ",
        {"fault": Fault.TOO_MANY_FAILED_SIGN_INS},
    ),
    (
        errors.UnavailableError,
        r"this server's cluster was replaced by one that was restored from a backup",
        {"fault": Fault.SERVER_REPLACED},
    ),
    (
        errors.UnavailableError,
        r"the caller's certificate is from before this cluster was restored",
        {"fault": Fault.CALLER_OUTDATED},
    ),
    (
        errors.FutureRevisionError,
        r"revision (?P<revision>\d+) does not exist yet: the latest is (?P<latest_revision>\d+)",
        {},
    ),
)
#: The pod's name at the start of a refusal, and that name without its random suffix.
_REFUSED_POD = re.compile(r"""(?:Pod|pods) ["'](?P<name>(?P<prefix>[^"']+-)[a-z0-9]+)["']""")

#: By the beginning of a field error's message, in lower case.
_FIELD_CODES = {
    "forbidden": FieldCode.FORBIDDEN,
    "required": FieldCode.REQUIRED,
    "too long": FieldCode.TOO_LONG,
    "too many": FieldCode.TOO_MANY,
    "unsupported value": FieldCode.NOT_SUPPORTED,
    "duplicate value": FieldCode.DUPLICATE,
}


def field_code(message: str) -> FieldCode:
    """Return the code of a field error that has arrived without one."""
    for beginning, code in _FIELD_CODES.items():
        if message.lower().startswith(beginning):
            return code
    if "cannot be changed" in message:
        return FieldCode.IMMUTABLE
    if "must be of type" in message:
        return FieldCode.WRONG_TYPE
    return FieldCode.INVALID


def details_of(error: H9sError) -> dict[str, str]:
    """Return the details that a later version would have sent with this error."""
    details = _cause_of(error)
    if refused := _REFUSED_POD.match(error.message):
        details |= {"generated_name": refused["name"], "name_prefix": refused["prefix"]}
    return details


def _cause_of(error: H9sError) -> dict[str, str]:
    for error_class, pattern, fixed in _ERRORS:
        if isinstance(error, error_class) and (found := re.match(pattern, error.message)):
            return {**fixed, **found.groupdict()}
    return {}


def fault_of_finding(finding: PlanFinding) -> str:
    """Given a plan's finding that a pod cannot be evicted, return the fault that a later version would have
    sent with it, or "" for none."""
    return Fault.DISRUPTION_BUDGET if "PodDisruptionBudget" in finding.message else ""


def fault_of_sign_in(message: str) -> str:
    """Return the fault that a later version would have sent with this error of a sign-in, or "" for none."""
    return _cause_of(errors.UnauthenticatedError(message)).get("fault", "")


def short_reason(answer: ReviewAccessResponse) -> str:
    """Return the reason of an access review without the statement that the user has no rule for it."""
    if 'forbidden: User "' not in answer.reason:
        return answer.reason
    _, beginning, missing_roles = answer.reason.partition("RBAC: ")
    return beginning + missing_roles
