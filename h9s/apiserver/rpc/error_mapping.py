"""Errors on the wire: an exception's gRPC status and its `ErrorDetail`.

`h9s.errors` says which status each error has, and the client turns a status back into an exception. An error
that is not one of ours is a bug in h9s: it is logged with its traceback, and the caller learns only its type.
"""

from __future__ import annotations

from typing import Any, NoReturn

import grpc
import grpc.aio

from h9s._pb import api_pb2
from h9s.client.connection.grpc_errors import TRAILER
from h9s.errors import (
    AdmissionError,
    H9sError,
    InvalidError,
    NotLeaderError,
    RequestExpiredError,
    UnavailableError,
)

#: An error travels in a call's trailing headers, of which clients accept 8 KiB. These limits leave room for
#: the encoding: base64 makes the detail a third longer (4800 bytes), and percent-encoding makes the status'
#: own message up to three times as long (2400 bytes).
_MAX_DETAIL_BYTES = 3600
_MAX_MESSAGE_LENGTH = 2000
_MAX_PROBLEM_LENGTH = 200
_MAX_STATUS_LENGTH = 800


def detail_of(error: H9sError) -> api_pb2.ErrorDetail:
    """Return what travels beside the status."""
    detail = api_pb2.ErrorDetail(reason=error.reason, message=error.message, operation=error.operation)
    detail.details.update(error.details)
    detail.details_are_complete = True
    if isinstance(error, InvalidError | AdmissionError):
        detail.field_errors.extend(
            api_pb2.FieldError(path=problem.path, message=problem.message, code=problem.code)
            for problem in error.field_errors
        )
    if isinstance(error, AdmissionError):
        detail.status_code, detail.status_reason = error.code, error.status_reason
    elif isinstance(error, NotLeaderError):
        detail.leader_address = error.leader_address
    elif isinstance(error, RequestExpiredError):
        detail.server_time_ms = error.server_time_ms
    elif isinstance(error, UnavailableError):
        detail.retry_after_ms = round(error.retry_after * 1000)
    return detail


def within_headers(detail: api_pb2.ErrorDetail) -> api_pb2.ErrorDetail:
    """Return the detail, shortened to fit into a call's trailing headers. Clients accept 8 KiB of those, and
    show nothing of an error that is longer.

    Long values are cut out of the messages first, so that every field's name stays. If that is not enough,
    the last problems are dropped.
    """
    if detail.ByteSize() <= _MAX_DETAIL_BYTES:
        return detail
    message = detail.message
    problems: list[api_pb2.FieldError] = []
    remaining = _MAX_DETAIL_BYTES
    for problem in detail.field_errors:
        shortened = _cut_inside(problem.message)
        if shortened != problem.message:
            message = message.replace(problem.message, shortened)
        problems.append(api_pb2.FieldError(path=problem.path, message=shortened, code=problem.code))
        remaining -= problems[-1].ByteSize()
        # There may be thousands of problems. Stop when no more fit, so that the leader wastes no time.
        if remaining < 0:
            break
    short = api_pb2.ErrorDetail()
    short.CopyFrom(detail)
    del short.field_errors[:]
    short.field_errors.extend(problems)
    short.message = _cut(message, _MAX_MESSAGE_LENGTH)
    while short.field_errors and short.ByteSize() > _MAX_DETAIL_BYTES:
        del short.field_errors[-1]
    if short.ByteSize() > _MAX_DETAIL_BYTES:
        for key, value in detail.details.items():
            short.details[key] = _cut(value, _MAX_PROBLEM_LENGTH)
    return short


def _cut_inside(text: str) -> str:
    """Return a long text without its middle. A problem names the value first and the rule last, so both ends
    matter."""
    if len(text) <= _MAX_PROBLEM_LENGTH:
        return text
    half = _MAX_PROBLEM_LENGTH // 2
    return f"{text[:half]}... ({len(text) - 2 * half} characters more) ...{text[-half:]}"


def _cut(text: str, limit: int) -> str:
    """Return the beginning, of at most so many bytes, and how much more there is."""
    encoded = text.encode()
    if len(encoded) <= limit:
        return text
    return f"{encoded[:limit].decode(errors='ignore')}... ({len(encoded) - limit} bytes more)"


async def abort(context: grpc.aio.ServicerContext[Any, Any], error: H9sError) -> NoReturn:
    """End the call with the error's status, message and detail."""
    detail = within_headers(detail_of(error))
    await context.abort(
        grpc.StatusCode[error.grpc_code],
        _cut(detail.message, _MAX_STATUS_LENGTH),
        ((TRAILER, detail.SerializeToString()),),
    )
    raise AssertionError("abort returned")
