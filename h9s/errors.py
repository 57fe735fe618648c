"""Every error that passes from one component to another, with its gRPC code and its exit code.

A message says what was wrong, where, and what to do about it. Code that can do something about an error
catches its class; everything else lets it pass. This module does no I/O and does not import gRPC: `grpc_code`
is the name of a `grpc.StatusCode`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import StrEnum
from types import MappingProxyType
from typing import ClassVar, Self


class FieldCode(StrEnum):
    """The sort of rule that a field breaks. The values are sent between versions, so they never change.

    All but IMMUTABLE are Kubernetes' names for the causes of a Status.
    """

    INVALID = "FieldValueInvalid"
    REQUIRED = "FieldValueRequired"
    FORBIDDEN = "FieldValueForbidden"
    TOO_LONG = "FieldValueTooLong"
    TOO_MANY = "FieldValueTooMany"
    NOT_SUPPORTED = "FieldValueNotSupported"
    DUPLICATE = "FieldValueDuplicate"
    WRONG_TYPE = "FieldValueTypeInvalid"
    IMMUTABLE = "FieldValueImmutable"


@dataclass(frozen=True)
class FieldError:
    """What is wrong in an invalid object: where (`spec.replicas`) and what."""

    path: str
    message: str
    #: A FieldCode, or one that only a newer version knows. Equality ignores it, so that a program can compare
    #: an error with `FieldError(path, message)`.
    code: str = field(default=FieldCode.INVALID, compare=False)

    def __str__(self) -> str:
        return f"{self.path}: {self.message}" if self.path else self.message


#: The name of FieldError in h9s 0.2. It stays for programs of that release, as does `faults` for
#: `field_errors` below.
FieldFault = FieldError


class H9sError(Exception):
    """The base of all errors that a user or another process gets to see."""

    #: The name under which the error is sent to another process, which finds the class in `BY_REASON`.
    reason: ClassVar[str] = "Internal"
    grpc_code: ClassVar[str] = "INTERNAL"
    exit_code: ClassVar[int] = 1
    #: Whether the same call may be tried again (with the same request id).
    retriable: ClassVar[bool] = False
    #: What the message says, for programs: see `h9s.api.details`.
    details: Mapping[str, str] = MappingProxyType({})

    def __init__(self, message: str, *, operation: int | None = None) -> None:
        super().__init__(message)
        self.message = message
        #: Which operation of a Commit failed, from 0.
        self.operation = operation

    @property
    def fault(self) -> str:
        """The code of the particular failure, a `h9s.api.details.Fault`. It is "" if the class says all."""
        return self.details.get("fault", "")

    def with_details(self, /, **details: str) -> Self:
        """Add details to the error, and return it."""
        self.details = {**self.details, **details}
        return self


class InternalError(H9sError):
    """A bug in h9s itself."""


class InvalidError(H9sError):
    """The object or the request breaks a rule; nothing was changed."""

    reason = "Invalid"
    grpc_code = "INVALID_ARGUMENT"

    def __init__(
        self,
        message: str,
        *,
        field_errors: Sequence[FieldError] = (),
        operation: int | None = None,
        faults: Sequence[FieldError] = (),
    ) -> None:
        super().__init__(message, operation=operation)
        self.field_errors = self.faults = (*field_errors, *faults)


class NotFoundError(H9sError):
    """There is no such object."""

    reason = "NotFound"
    grpc_code = "NOT_FOUND"


class AlreadyExistsError(H9sError):
    """A create met an object of that name."""

    reason = "AlreadyExists"
    grpc_code = "ALREADY_EXISTS"


class ConflictError(H9sError):
    """A precondition of the client's does not hold (a stale resourceVersion, another uid)."""

    reason = "Conflict"
    grpc_code = "ABORTED"


class RefusedError(H9sError):
    """The request is valid and allowed, but not possible in the present state. Nothing was done."""

    reason = "Refused"
    grpc_code = "FAILED_PRECONDITION"


class TooManyDisruptionsError(H9sError):
    """A PodDisruptionBudget forbids the eviction now, but may allow it later. Nothing was done."""

    reason = "TooManyDisruptions"
    grpc_code = "RESOURCE_EXHAUSTED"


class UnauthenticatedError(H9sError):
    """The caller did not prove who it is."""

    reason = "Unauthenticated"
    grpc_code = "UNAUTHENTICATED"


class TooManyFailuresError(UnauthenticatedError):
    """Sign-ins from one address have failed too often. It travels as its base class, which older clients
    know, with the fault TooManyFailedSignIns. Its message begins with `PREFIX`, which gateways of 0.4.0 look
    for."""

    PREFIX: ClassVar[str] = "too many failed sign-ins from this address: "


class ForbiddenError(H9sError):
    """The caller may not do this."""

    reason = "Forbidden"
    grpc_code = "PERMISSION_DENIED"


class AdmissionError(H9sError):
    """A webhook or an admission policy denied the request, or a webhook that it needs has failed. Nothing
    was changed.

    `code` and `status_reason` are the HTTP status and the reason with which Kubernetes would answer.
    """

    reason = "Admission"
    grpc_code = "FAILED_PRECONDITION"

    def __init__(
        self,
        message: str,
        *,
        code: int = 400,
        status_reason: str = "",
        field_errors: Sequence[FieldError] = (),
        operation: int | None = None,
        faults: Sequence[FieldError] = (),
    ) -> None:
        super().__init__(message, operation=operation)
        self.code = code
        self.status_reason = status_reason
        self.field_errors = self.faults = (*field_errors, *faults)


class NotLeaderError(H9sError):
    """This replica does not lead; `leader_address` says who does, if known ("host:port" or "")."""

    reason = "NotLeader"
    grpc_code = "FAILED_PRECONDITION"
    retriable = True

    def __init__(self, message: str, *, leader_address: str = "", operation: int | None = None) -> None:
        super().__init__(message, operation=operation)
        self.leader_address = leader_address


class UnavailableError(H9sError):
    """There is no leader or no connection, or the leadership was lost during the call. The outcome of a write
    is unknown until its request id has been tried again.

    If `retry_after` is above 0, the server is overloaded, has done nothing, and expects to have room in so
    many seconds.
    """

    reason = "Unavailable"
    grpc_code = "UNAVAILABLE"
    retriable = True

    def __init__(self, message: str, *, retry_after: float = 0.0, operation: int | None = None) -> None:
        super().__init__(message, operation=operation)
        self.retry_after = retry_after


class TimeoutExpiredError(H9sError):
    """The caller's deadline has passed. A write may or may not have been done."""

    reason = "Timeout"
    grpc_code = "DEADLINE_EXCEEDED"


class CompactedError(H9sError):
    """The revision asked for is older than the history that the cluster keeps: list again."""

    reason = "Compacted"
    grpc_code = "OUT_OF_RANGE"


class HistoryNotHeldError(H9sError):
    """This replica has not kept the revision asked for, although the cluster has not forgotten it:
    another replica may have it."""

    reason = "HistoryNotHeld"
    grpc_code = "OUT_OF_RANGE"


class FutureRevisionError(H9sError):
    """The revision asked for does not exist yet."""

    reason = "FutureRevision"
    grpc_code = "OUT_OF_RANGE"

    @classmethod
    def of(cls, revision: int, *, latest: int) -> FutureRevisionError:
        """Return the error for a revision above the latest one, with both in its details."""
        error = cls(f"revision {revision} does not exist yet: the latest is {latest}")
        return error.with_details(revision=str(revision), latest_revision=str(latest))


class TooLargeError(H9sError):
    """A request or an object is above the limit."""

    reason = "TooLarge"
    grpc_code = "RESOURCE_EXHAUSTED"


class OverloadedError(H9sError):
    """A queue is full; nothing was done."""

    reason = "Overloaded"
    grpc_code = "RESOURCE_EXHAUSTED"
    retriable = True


class DiskFullError(H9sError):
    """The leader's disk is nearly full: nothing that adds data is taken. Nothing was done."""

    reason = "DiskFull"
    grpc_code = "RESOURCE_EXHAUSTED"


class RequestExpiredError(H9sError):
    """A request id older than the oldest one remembered: this attempt did nothing, an earlier one
    may have. `server_time_ms` lets a client with a wrong clock correct it."""

    reason = "RequestExpired"
    grpc_code = "FAILED_PRECONDITION"

    def __init__(self, message: str, *, server_time_ms: int = 0, operation: int | None = None) -> None:
        super().__init__(message, operation=operation)
        self.server_time_ms = server_time_ms


class UsageError(H9sError):
    """A command line or a configuration that cannot be understood."""

    reason = "Usage"
    grpc_code = "INVALID_ARGUMENT"
    exit_code = 2


class CommandError(H9sError):
    """A command is understood, but cannot be carried out."""

    reason = "Command"
    grpc_code = "FAILED_PRECONDITION"


class DamagedError(H9sError):
    """Data on disk is not what was written."""

    reason = "Damaged"
    grpc_code = "DATA_LOSS"


class UnsupportedError(H9sError):
    """The request is valid, but this component cannot carry it out."""

    reason = "Unsupported"
    grpc_code = "UNIMPLEMENTED"


#: The class of an error that another process has sent, by its `reason`.
BY_REASON: dict[str, type[H9sError]] = {cls.reason: cls for cls in H9sError.__subclasses__()}


@contextmanager
def usage_error_from_os(what: str) -> Iterator[None]:
    """Turn an OSError in the block into a UsageError. `what` begins its message, as in "cannot read FILE"."""
    try:
        yield
    except OSError as error:
        raise UsageError(f"{what}: {error.strerror}") from error
