"""Errors as Kubernetes reports them: a `Status` object with an HTTP code, a reason and details."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import orjson
from aiohttp import web

from h9s import errors
from h9s.api.details import Details, Fault
from h9s.api.kinds import KINDS, is_unknown_kind
from h9s.errors import FieldCode, FieldError, H9sError
from h9s.gateway.resources import RESOURCES, Resource

_CODES: dict[type[H9sError], tuple[int, str]] = {
    errors.InvalidError: (400, "BadRequest"),
    errors.RefusedError: (400, "BadRequest"),
    errors.CommandError: (400, "BadRequest"),
    errors.UsageError: (400, "BadRequest"),
    errors.UnsupportedError: (400, "BadRequest"),
    errors.UnauthenticatedError: (401, "Unauthorized"),
    errors.ForbiddenError: (403, "Forbidden"),
    errors.NotFoundError: (404, "NotFound"),
    errors.AlreadyExistsError: (409, "AlreadyExists"),
    errors.ConflictError: (409, "Conflict"),
    errors.CompactedError: (410, "Expired"),
    errors.HistoryNotHeldError: (410, "Expired"),
    errors.TooLargeError: (413, "RequestEntityTooLarge"),
    errors.OverloadedError: (429, "TooManyRequests"),
    errors.NotLeaderError: (503, "ServiceUnavailable"),
    errors.UnavailableError: (503, "ServiceUnavailable"),
    errors.RequestExpiredError: (504, "Timeout"),
    errors.TimeoutExpiredError: (504, "Timeout"),
}
_BY_SINGULAR = {kind.singular: RESOURCES.get((kind.api_version, kind.plural)) for kind in KINDS}
_MAX_CAUSES = 100
#: The codes that a Status shows as they are. It shows any other one as FieldValueInvalid.
_CAUSE_TYPES = (
    FieldCode.FORBIDDEN,
    FieldCode.REQUIRED,
    FieldCode.TOO_LONG,
    FieldCode.TOO_MANY,
    FieldCode.NOT_SUPPORTED,
    FieldCode.DUPLICATE,
)


class StatusError(Exception):
    """A request failed. `reason` is one of Kubernetes' StatusReasons; `details` its StatusDetails."""

    def __init__(self, code: int, reason: str, message: str, details: dict[str, Any] | None = None) -> None:
        super().__init__(message)
        self.code = code
        self.reason = reason
        self.message = message
        self.details = details

    def document(self) -> dict[str, Any]:
        """Return the Status object."""
        return {
            "kind": "Status",
            "apiVersion": "v1",
            "metadata": {},
            "status": "Failure",
            # A message may quote a header, which need not be UTF-8.
            "message": self.message.encode(errors="replace").decode(),
            "reason": self.reason,
            **({} if self.details is None else {"details": self.details}),
            "code": self.code,
        }


def success(**fields: Any) -> dict[str, Any]:
    """Return the Status object of a request that succeeded and has no object to return."""
    return {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", **fields}


def details_of(resource: Resource, name: str) -> dict[str, Any]:
    """Return the details that name an object."""
    details = {"name": name, "group": resource.group, "kind": resource.plural}
    return {key: value for key, value in details.items() if value}


def bad_request(message: str) -> StatusError:
    """Return the error for a request that cannot be understood."""
    return StatusError(400, "BadRequest", message)


def timed_out(message: str) -> StatusError:
    """Return the error for a request that has reached its time limit, and may be repeated."""
    return StatusError(504, "Timeout", message, {"retryAfterSeconds": 5})


def unknown_path() -> StatusError:
    """Return the error for a path at which nothing is served."""
    return StatusError(404, "NotFound", "the server could not find the requested resource", {})


def not_found(resource: Resource, name: str) -> StatusError:
    """Return the error for an object that does not exist."""
    message = f'{resource.qualified_name} "{name}" not found'
    return StatusError(404, "NotFound", message, details_of(resource, name))


def conflict(resource: Resource, name: str, cause: str) -> StatusError:
    """Return the error for a precondition that does not hold."""
    message = f'Operation cannot be fulfilled on {resource.qualified_name} "{name}": {cause}'
    return StatusError(409, "Conflict", message, details_of(resource, name))


def invalid(group: str, kind: str, name: str, field_errors: Sequence[FieldError]) -> StatusError:
    """Return the error for an object that breaks rules of its kind."""
    # Deployment tools search for Kubernetes' words to decide that they must replace the object.
    field_errors = [
        FieldError(each.path, f"{each.message} (field is immutable)")
        if each.code == FieldCode.IMMUTABLE
        else each
        for each in field_errors[:_MAX_CAUSES]
    ]
    listed = str(field_errors[0]) if len(field_errors) == 1 else f"[{', '.join(map(str, field_errors))}]"
    causes = [
        {"reason": _cause_type(each), "message": each.message, "field": each.path} for each in field_errors
    ]
    details = {"name": name, "group": group, "kind": kind, "causes": causes}
    message = f'{f"{kind}.{group}" if group else kind} "{name}" is invalid: {listed}'
    return StatusError(422, "Invalid", message, {key: value for key, value in details.items() if value})


def invalid_option(options: str, name: str, message: str, code: FieldCode = FieldCode.INVALID) -> StatusError:
    """Return the error for an option with a wrong value. `options` is its kind, such as "ListOptions"."""
    return invalid("meta.k8s.io", options, "", [FieldError(name, message, code)])


def status_of(error: H9sError, resource: Resource | None = None, name: str = "") -> StatusError:
    """Return the Status for an error of the apiservers, in a request for this resource and name.

    Where clients are known to search a message for certain words, it has Kubernetes' words.
    """
    message = error.message
    if isinstance(error, errors.FutureRevisionError):
        details = _cause("ResourceVersionTooLarge", "Too large resource version")
        return StatusError(504, "Timeout", f"Too large resource version: {message}", details)
    if isinstance(error, errors.UnauthenticatedError) and error.fault == Fault.TOO_MANY_FAILED_SIGN_INS:
        return StatusError(429, "TooManyRequests", message, {"retryAfterSeconds": 2})
    if isinstance(error, errors.TooManyDisruptionsError):
        refusal = "Cannot evict pod as it would violate the pod's disruption budget."
        # kubectl prints only the Status's message, not its causes. So if the reason is not a budget, the
        # error's own message is used.
        refusal = refusal if error.fault == Fault.DISRUPTION_BUDGET else message
        return StatusError(429, "TooManyRequests", refusal, _cause("DisruptionBudget", message))
    if isinstance(error, errors.AdmissionError):
        # kubectl shows the causes of an invalid object in place of the message.
        about = (resource.group, resource.kind) if resource else ("", "")
        causes = invalid(*about, name, error.field_errors).details if error.field_errors else None
        return StatusError(error.code, error.status_reason, message, causes)
    if resource is not None and (status := _about_object(error, resource, name)):
        return status
    code, reason = next((_CODES[cls] for cls in type(error).__mro__ if cls in _CODES), (500, "InternalError"))
    return StatusError(code, reason, f"too old resource version: {message}" if code == 410 else message)


def status_response(error: StatusError | H9sError) -> web.Response:
    """Return the HTTP response for an error."""
    status = error if isinstance(error, StatusError) else status_of(error)
    body = orjson.dumps(status.document(), option=orjson.OPT_APPEND_NEWLINE)
    seconds = (status.details or {}).get("retryAfterSeconds")
    headers = {"Retry-After": str(seconds)} if seconds else None
    return web.Response(status=status.code, body=body, content_type="application/json", headers=headers)


def _about_object(error: H9sError, resource: Resource, name: str) -> StatusError | None:
    """Return the Status for an error that Kubernetes reports with the object's name, or None for others."""
    named = Details.of_error(error)
    if is_unknown_kind(error) and not resource.built_in_kind:
        # The custom kind's definition was deleted after the request arrived.
        return unknown_path()
    if isinstance(error, errors.InvalidError) and error.field_errors:
        return invalid(resource.group, resource.kind, name, error.field_errors)
    if isinstance(error, errors.ConflictError):
        return conflict(resource, name, error.message)
    if isinstance(error, errors.AlreadyExistsError):
        message = f'{resource.qualified_name} "{name}" already exists'
        return StatusError(409, "AlreadyExists", message, details_of(resource, name))
    if isinstance(error, errors.NotFoundError) and "kind" in error.details:
        # What is missing may be another object than the request's, such as its namespace.
        missing = resource if named.kind == resource.kind else _BY_SINGULAR.get(named.kind.lower())
        return not_found(missing, named.name) if missing else None
    if isinstance(error, errors.ForbiddenError):
        details, cause = details_of(resource, name), error.message
        if error.fault == Fault.NAMESPACE_TERMINATING:
            cause = f"unable to create new content in namespace {named.name} because it is being terminated"
            details |= _cause("NamespaceTerminating", error.message, field="metadata.namespace")
        elif "subject" in error.details:
            # The message has Kubernetes' words already.
            return StatusError(403, "Forbidden", cause, details)
        subject = f'{resource.qualified_name} "{name}"' if name else resource.qualified_name
        return StatusError(403, "Forbidden", f"{subject} is forbidden: {cause}", details)
    return None


def _cause(reason: str, message: str, **more: str) -> dict[str, Any]:
    return {"causes": [{"reason": reason, "message": message, **more}]}


def _cause_type(problem: FieldError) -> str:
    return str(problem.code if problem.code in _CAUSE_TYPES else FieldCode.INVALID)
