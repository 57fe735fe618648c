"""Makes the errors that the apiserver answers with, so that each has one wording."""

from __future__ import annotations

import logging
from collections.abc import Sequence

from h9s._pb import api_pb2
from h9s.api.details import Details
from h9s.api.kinds import ApiObject, Kind
from h9s.api.objects import parse_key
from h9s.errors import (
    AlreadyExistsError,
    ConflictError,
    FieldError,
    ForbiddenError,
    H9sError,
    InternalError,
    InvalidError,
    NotFoundError,
    NotLeaderError,
    RequestExpiredError,
)
from h9s.store.model import Failure, FailureKind
from h9s.store.protocol import Leadership

logger = logging.getLogger(__name__)

_MAX_PROBLEMS = 200


def as_h9s_error(error: Exception, *, doing: str) -> H9sError:
    """Return `error` itself if it is an H9sError, otherwise an InternalError.

    Any other error is a bug: it is logged with its traceback, and the client gets only its type.
    """
    if isinstance(error, H9sError):
        return error
    logger.error("%s failed: %s: %s", doing, type(error).__name__, error, exc_info=error)
    return InternalError(
        f"{doing} failed inside the apiserver: {type(error).__name__}; see its log for details"
    )


def error_of_failure(failure: Failure, operations: Sequence[api_pb2.Operation]) -> H9sError:
    """Return the error for a transaction that the store did not apply.

    A guard that has failed here is a precondition of the client. If a guard that the apiserver has added
    fails, the commit is built again, and this function is not called."""
    if failure.kind is FailureKind.GUARD:
        return _failed_precondition(failure, operations)
    if failure.kind is FailureKind.EXPIRED:
        return RequestExpiredError(failure.message, server_time_ms=failure.now_ms)
    return InternalError(f"the store refused the transaction: {failure.message}")


def _failed_precondition(failure: Failure, operations: Sequence[api_pb2.Operation]) -> H9sError:
    kind, namespace, name = parse_key(failure.key)
    verb = operations[failure.operation].verb
    error: H9sError
    if verb == api_pb2.Operation.CREATE:
        error = already_exists(kind, namespace, name)
    elif failure.actual_revision == 0 and verb != api_pb2.Operation.CHECK:
        error = not_found(kind, namespace, name)
    else:
        error = revision_conflict(kind, namespace, name, failure.actual_revision)
    error.operation = failure.operation
    return error


def invalid(kind: Kind, name: str, field_errors: Sequence[FieldError]) -> InvalidError:
    """Return the error for an object that is not valid. Of very many problems, it has only the first ones."""
    first = field_errors[:_MAX_PROBLEMS]
    listed = "; ".join(str(problem) for problem in first)
    if more := len(field_errors) - len(first):
        listed += f"; and {more} more"
    return InvalidError(f"{kind.kind} {name!r} is invalid: {listed}", field_errors=first)


def not_found(kind: Kind, namespace: str, name: str) -> NotFoundError:
    """Return the error for an object that does not exist."""
    error = NotFoundError(f"{_describe(kind, namespace, name)} not found")
    return Details(kind=kind.kind, name=name).attach_to(error)


def forbidden(subject: str, reason: str) -> ForbiddenError:
    """Return a refusal in Kubernetes' words: `pods "web" is forbidden: REASON`. The detail `subject` tells a
    gateway that the message names the object already."""
    return ForbiddenError(f"{subject} is forbidden: {reason}").with_details(subject=subject)


def already_exists(kind: Kind, namespace: str, name: str) -> AlreadyExistsError:
    """Return the error for a name that another object has."""
    return AlreadyExistsError(f"{_describe(kind, namespace, name)} already exists")


def revision_conflict(kind: Kind, namespace: str, name: str, revision: int) -> ConflictError:
    """Return the error for an object that is not at the revision that the client has read. `revision` is its
    present one, or 0 if it does not exist."""
    now = f"is at resourceVersion {revision}" if revision else "does not exist"
    return ConflictError(
        f"{_describe(kind, namespace, name)} has changed: it {now} now; read it again and repeat the change"
    )


def uid_conflict(kind: Kind, current: ApiObject, wanted: str) -> ConflictError:
    """Return the error for an object that has another uid than the client expects."""
    metadata = current.metadata
    return ConflictError(
        f"{_describe(kind, metadata.namespace, metadata.name)} is not the expected object: "
        f"its uid is {metadata.uid}, not {wanted}"
    )


def require_scope(kind: Kind, namespace: str) -> None:
    """Raise InvalidError if a namespaced kind has no namespace, or a cluster-scoped kind has one."""
    if kind.namespaced and not namespace:
        raise InvalidError(f"{kind.kind} is namespaced: set metadata.namespace")
    if namespace and not kind.namespaced:
        raise InvalidError(f"{kind.kind} is cluster-scoped: remove metadata.namespace {namespace!r}")


def _describe(kind: Kind, namespace: str, name: str) -> str:
    """Return the object in words, such as `Pod "web" in namespace "default"`."""
    return f'{kind.kind} "{name}"' + (f' in namespace "{namespace}"' if namespace else "")


def not_leader(leadership: Leadership) -> NotLeaderError:
    """Return the error that redirects the client to the leader, if that is known."""
    if leadership.leader_id == leadership.replica_id:
        message = f"replica {leadership.replica_id} is not ready to lead yet: try again"
    elif leadership.leader_id:
        message = f"replica {leadership.replica_id} is not the leader: {leadership.leader_id} is"
    else:
        message = f"replica {leadership.replica_id} is not the leader, and no leader is known"
    return NotLeaderError(message, leader_address=leadership.leader_api_address)


def require_leading(leadership: Leadership) -> Leadership:
    """Return `leadership` if this replica leads and is ready. Otherwise raise the error of `not_leader`."""
    if not leadership.ready:
        raise not_leader(leadership)
    return leadership
