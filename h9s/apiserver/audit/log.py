"""What the audit log says: one JSON object for each line.

A line names who did what to which object, never the content of one. Of error messages it has only those of
refusals, because others may quote values.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import NoReturn, Protocol
from urllib.parse import unquote

import orjson
from google.protobuf.any_pb2 import Any as PbAny

from h9s._pb import api_pb2, config_pb2
from h9s.api.kinds import CustomKind, kind_of
from h9s.api.objects import from_any
from h9s.apiserver.audit.files import RotatingWriter
from h9s.apiserver.auth.attributes import Attributes, MissingPermissionError
from h9s.apiserver.auth.authorizer import operation_attributes
from h9s.apiserver.commit.targets import target_of
from h9s.apiserver.definitions import Definitions
from h9s.apiserver.settings import AuditSettings
from h9s.clock import Clock
from h9s.errors import ForbiddenError, H9sError, InvalidError, NotLeaderError, UnauthenticatedError
from h9s.pki import Identity

#: Of each text in a line: callers choose them.
_MAX_LENGTH = 512
_MAX_ANNOTATIONS = 32
_MAX_ANNOTATION_LENGTH = 2048
#: Of a commit that has failed, and so may have any number of operations.
_MAX_FAILED_OPERATIONS = 1000
_OPTIONS = orjson.OPT_APPEND_NEWLINE | orjson.OPT_UTC_Z
_FIELDS = ("verb", "apiGroup", "resource", "subresource", "namespace", "name", "path")
_SECRET = kind_of(config_pb2.Secret)

_Line = dict[str, object]


class _Committed(Protocol):
    @property
    def revision(self) -> int: ...
    @property
    def results(self) -> Sequence[tuple[str, bytes, int, int]]: ...
    @property
    def replayed(self) -> bool: ...


class AuditLog:
    """The log of one replica. Without `settings` it records nothing. `run` must be running."""

    def __init__(self, settings: AuditSettings | None, *, definitions: Definitions, clock: Clock) -> None:
        self._definitions = definitions
        self._clock = clock
        self._writer = settings and RotatingWriter(settings, describe_loss=self._describe_loss)

    async def run(self) -> NoReturn:
        """Write the lines, until cancelled."""
        if self._writer is not None:
            self._writer.start()
        try:
            await asyncio.Future()
        finally:
            if self._writer is not None:
                self._writer.stop()
        raise AssertionError("nothing ends the wait")

    def record(
        self,
        caller: Identity | None,
        attributes: Attributes | None,
        error: H9sError | None = None,
        **details: str | int | bool,
    ) -> None:
        """One line. `caller`: None if unknown. `details`: further fields, of which empty ones are left out;
        never a credential."""
        if self._writer is not None:
            self._writer.append(_encode(self._line(caller, error, details), attributes))

    def record_refusal(self, caller: Identity | None, error: H9sError, *, method: str, peer: str) -> None:
        """A call that was forbidden, or whose caller is not authenticated. `peer`: as gRPC names it."""
        attributes = error.attributes if isinstance(error, MissingPermissionError) else None
        source = "" if caller is not None and caller.source else address_of_peer(peer)
        self.record(caller, attributes, error, method=method, source=source)

    def record_commit(
        self,
        caller: Identity,
        request: api_pb2.CommitRequest,
        result: _Committed | H9sError,
        annotations: Mapping[str, str] | None = None,
    ) -> None:
        """A line for each operation of a commit; for only the one that has failed, if there is one.

        `annotations`: what admission policies and webhooks add to the log.
        """
        if self._writer is None or isinstance(result, NotLeaderError):
            return
        operations = request.operations
        notes = annotations and {
            key[:_MAX_LENGTH]: value[:_MAX_ANNOTATION_LENGTH]
            for key, value in itertools.islice(annotations.items(), _MAX_ANNOTATIONS)
        }
        if isinstance(result, H9sError):
            line = self._line(caller, result, {"dryRun": request.dry_run, "annotations": notes})
            # After a timeout or the loss of the leadership, all may have been carried out.
            first = result.operation or 0
            count = 1 if result.operation is not None or not result.retriable else _MAX_FAILED_OPERATIONS
            for operation in operations[first : first + count]:
                self._writer.append(_encode(line, self._attributes(operation, None)))
            return
        details = {"revision": result.revision, "dryRun": request.dry_run, "replayed": result.replayed}
        line = self._line(caller, None, {**details, "annotations": notes} if notes else details)
        for operation, stored in zip(operations, result.results, strict=False):
            if operation.verb != api_pb2.Operation.CHECK or operation.key.kind == _SECRET.kind:
                self._writer.append(_encode(line, self._attributes(operation, stored)))

    def _attributes(
        self, operation: api_pb2.Operation, stored: tuple[str, bytes, int, int] | None
    ) -> Attributes | None:
        """None for an operation that makes no sense."""
        try:
            kind, namespace, name = target_of(operation)
        except InvalidError:
            return None
        if isinstance(kind, CustomKind):
            kind = self._definitions.custom_kinds().by_name(kind.group, kind.kind) or kind
        if not name and stored is not None and stored[1]:
            name = from_any(PbAny(type_url=stored[0], value=stored[1])).metadata.name
        return operation_attributes(operation, kind, namespace, name)

    def _line(self, caller: Identity | None, error: H9sError | None, details: Mapping[str, object]) -> _Line:
        line: _Line = {"time": datetime.fromtimestamp(self._clock.wall(), UTC)}
        if caller is not None:
            _add_caller(line, caller)
        line["outcome"] = "OK" if error is None else error.reason
        if isinstance(error, ForbiddenError | UnauthenticatedError):
            line["message"] = error.message[:_MAX_LENGTH]
        for key, value in details.items():
            if value:
                line[key] = value[:_MAX_LENGTH] if isinstance(value, str) else value
        return line

    def _describe_loss(self, count: int) -> bytes:
        time = datetime.fromtimestamp(self._clock.wall(), UTC)
        return orjson.dumps({"time": time, "lostLines": count}, option=_OPTIONS)


def address_of_peer(peer: str) -> str:
    """`10.0.0.7:51234` for gRPC's `ipv4:10.0.0.7:51234`."""
    return unquote(peer.partition(":")[2])


def _add_caller(line: _Line, caller: Identity) -> None:
    line["user"], line["role"] = caller.name[:_MAX_LENGTH], caller.role
    if caller.groups:
        line["groups"] = caller.groups
    if caller.impersonator is not None:
        line["impersonator"] = caller.impersonator.name[:_MAX_LENGTH]
    if caller.gateway:
        line["gateway"] = caller.gateway
    if caller.source:
        line["source"] = caller.source[:_MAX_LENGTH]
    if caller.request is not None and caller.request.user_agent:
        line["userAgent"] = caller.request.user_agent[:_MAX_LENGTH]


def _encode(line: _Line, attributes: Attributes | None) -> bytes:
    if attributes is not None:
        line = line | {key: text[:_MAX_LENGTH] for key, text in zip(_FIELDS, attributes, strict=True) if text}
    return orjson.dumps(line, option=_OPTIONS)
