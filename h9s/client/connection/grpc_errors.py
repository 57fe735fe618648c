"""From the errors of gRPC calls to the exceptions of `h9s.errors`.

A server sends its own exception as an ErrorDetail. Without one, the connection failed; if a certificate is
the reason, the message says which one and why.
"""

from __future__ import annotations

import asyncio

import grpc
import grpc.aio

from h9s._pb import api_pb2, core_pb2
from h9s.api.backups.generations import RESTORE_FAULTS
from h9s.api.details import Fault
from h9s.api.nodes.node_addresses import unreachable
from h9s.client import previous_release
from h9s.client.connection import connection_faults
from h9s.client.connection.transport import NotConnectedError, RefusedCertificateError, UntrustedServerError
from h9s.clock import Clock
from h9s.config import ClientConfig
from h9s.errors import (
    BY_REASON,
    AdmissionError,
    FieldError,
    ForbiddenError,
    H9sError,
    InternalError,
    InvalidError,
    NotLeaderError,
    RequestExpiredError,
    TimeoutExpiredError,
    TooLargeError,
    UnauthenticatedError,
    UnavailableError,
    UnsupportedError,
)

#: The key of the serialized ErrorDetail in a failed call's trailing metadata.
TRAILER = "h9s-error-bin"

#: What gRPC says, with the code UNAVAILABLE, if there is no connection.
_NO_CONNECTION = "failed to connect"
#: The faults of a server's certificate that is outside its validity period, and how a message words each.
_NOT_VALID_NOW: dict[str, str] = {
    Fault.CERTIFICATE_EXPIRED: "has expired",
    Fault.CERTIFICATE_NOT_YET_VALID: "is not valid yet",
}
_NOT_TRUSTED = (Fault.OTHER_AUTHORITY, Fault.OTHER_SERVER_NAME, *_NOT_VALID_NOW)
#: What gRPC says, with the code INTERNAL, of a write on a call whose connection is gone.
_BROKEN_CALL = "Internal error from Core"
_UNKNOWN_METHOD = "Method not found!"
#: The faults that may mean a rejected client certificate. A server gives no reason for such a rejection: it
#: just ends the connection during the handshake.
_MAYBE_NOT_ACCEPTED = (Fault.CONNECTION_CLOSED, Fault.HANDSHAKE_FAILED)

_BY_CODE: dict[grpc.StatusCode, type[H9sError]] = {
    grpc.StatusCode.UNAVAILABLE: UnavailableError,
    # Not cancelled by this client: the server went away during the call.
    grpc.StatusCode.CANCELLED: UnavailableError,
    grpc.StatusCode.DEADLINE_EXCEEDED: TimeoutExpiredError,
    grpc.StatusCode.UNAUTHENTICATED: UnauthenticatedError,
    grpc.StatusCode.PERMISSION_DENIED: ForbiddenError,
    grpc.StatusCode.RESOURCE_EXHAUSTED: TooLargeError,
    grpc.StatusCode.UNIMPLEMENTED: UnsupportedError,
}


def to_error(detail: api_pb2.ErrorDetail) -> H9sError:
    """Return the exception that a server has sent, with its class and fields. An unknown reason gives
    InternalError."""
    error = _error_of_reason(detail)
    # Servers up to 0.4.0 send few details, so the missing ones are derived from the message.
    if not detail.details_are_complete:
        error.with_details(**previous_release.details_of(error))
    return error.with_details(**detail.details)


def _error_of_reason(detail: api_pb2.ErrorDetail) -> H9sError:
    operation = detail.operation if detail.HasField("operation") else None
    cls = BY_REASON.get(detail.reason, InternalError)
    field_errors = [
        FieldError(each.path, each.message, each.code or previous_release.field_code(each.message))
        for each in detail.field_errors
    ]
    if issubclass(cls, InvalidError):
        return cls(detail.message, field_errors=field_errors, operation=operation)
    if issubclass(cls, AdmissionError):
        code, reason = detail.status_code, detail.status_reason
        return cls(
            detail.message, code=code, status_reason=reason, field_errors=field_errors, operation=operation
        )
    if issubclass(cls, NotLeaderError):
        return cls(detail.message, leader_address=detail.leader_address, operation=operation)
    if issubclass(cls, RequestExpiredError):
        return cls(detail.message, server_time_ms=detail.server_time_ms, operation=operation)
    if issubclass(cls, UnavailableError):
        return cls(detail.message, retry_after=detail.retry_after_ms / 1000, operation=operation)
    return cls(detail.message, operation=operation)


def error_of_call(error: grpc.aio.AioRpcError, server: str) -> H9sError:
    """Return what the server raised, or what happened to the connection."""
    for key, value in error.trailing_metadata() or ():
        if key == TRAILER and isinstance(value, bytes):
            raised = to_error(api_pb2.ErrorDetail.FromString(value))
            # After a restore has replaced the cluster, either the server or this client belongs to the old
            # one. The server then counts as one of another cluster.
            if isinstance(raised, UnavailableError) and raised.fault in RESTORE_FAULTS:
                untrusted = UntrustedServerError(f"{server}: {raised.message}")
                return untrusted.with_details(fault=raised.fault, servers=server)
            return raised
    details = error.details() or error.code().name
    fault = connection_faults.classify(details)
    failure = _failure_of(error.code(), details, fault, server).with_details(servers=server)
    return failure.with_details(fault=fault) if fault else failure


def _failure_of(code: grpc.StatusCode, details: str, fault: str, server: str) -> H9sError:
    """Return the error for a call that gRPC itself has ended with this code and this text."""
    if details == _BROKEN_CALL:
        return UnavailableError(f"{server}: the connection broke")
    if details == _UNKNOWN_METHOD:
        return UnsupportedError(f"{server} is too old for this request: upgrade it")
    if code is grpc.StatusCode.UNAVAILABLE and _NO_CONNECTION in details:
        reason = details.partition("last error: ")[2] or details
        if fault in _NOT_TRUSTED:
            return UntrustedServerError(f"{server} is not a server of this cluster: {reason}")
        return NotConnectedError(f"{server}: {reason}")
    cls = _BY_CODE.get(code, InternalError)
    return cls(f"{server}: {details}")


def is_slow_handshake(error: BaseException) -> bool:
    """Return whether a translated error says that the server is there, but connecting to it took too long."""
    return isinstance(error, NotConnectedError) and error.fault == Fault.HANDSHAKE_TOO_SLOW


def translate(error: BaseException, server: str, config: ClientConfig, *, clock: Clock) -> BaseException:
    """Return the exception to raise for what a call to `server` raised.

    `config` and `clock` are needed to check this client's own certificate.
    """
    if isinstance(error, grpc.aio.AioRpcError):
        return _explain_certificate(error_of_call(error, server), server, config, clock=clock)
    if isinstance(error, asyncio.CancelledError):
        # gRPC also raises CancelledError if only the call was cancelled, because its channel was closed.
        task = asyncio.current_task()
        if task is not None and task.cancelling():
            return error
        return UnavailableError(f"{server}: the call was cancelled").with_details(servers=server)
    return UnavailableError(f"{server}: the call has ended: {error}").with_details(servers=server)


def _explain_certificate(error: H9sError, server: str, config: ClientConfig, *, clock: Clock) -> H9sError:
    """Return the error, or a clearer one if a certificate is the cause."""
    if not isinstance(error, NotConnectedError):
        return error
    # These are imported late, so that commands start faster.
    from h9s.monitoring.certificates import TLS_FAILURES, has_ended, problem_of
    from h9s.pki import Credential

    if isinstance(error, UntrustedServerError):
        TLS_FAILURES.labels("server").inc()
        if words := _NOT_VALID_NOW.get(error.fault):
            message = f"the certificate of {server} {words}, or this machine's clock is wrong"
            return UntrustedServerError(message).with_details(**error.details)
        return error
    if not config.certificate or error.fault not in _MAYBE_NOT_ACCEPTED:
        return error
    own = Credential(certificate=config.certificate, key=config.key)
    if problem := problem_of(own, config.ca, now=clock.wall()):
        TLS_FAILURES.labels("client").inc()
        refusal = RefusedCertificateError(f"{server} does not accept this client's certificate: {problem}")
        if has_ended(config.certificate, now=clock.wall()):
            refusal.with_details(fault=Fault.CERTIFICATE_EXPIRED)
        return refusal.with_details(servers=server)
    return error


def howbelet_error(error: grpc.aio.AioRpcError, node: core_pb2.Node, address: str) -> H9sError:
    """Return the error of a call to the howbelet of `node`: its own, or that it cannot be reached."""
    is_from_howbelet = any(key == TRAILER for key, _ in error.trailing_metadata() or ())
    if error.code() is grpc.StatusCode.UNAVAILABLE and not is_from_howbelet:
        return unreachable(node, address, error.details() or "no connection")
    return error_of_call(error, f"the howbelet of node {node.metadata.name!r}")
