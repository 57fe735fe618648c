"""The content of the audit log: one JSON object for each line.

A line says who did what to which object, but never has the content of an object. An error's message is logged
only if the call was forbidden or not authenticated, because other messages may quote values.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from functools import lru_cache
from typing import NoReturn, Protocol

import orjson
from google.protobuf.any_pb2 import Any as PbAny
from prometheus_client import Counter

from h9s._pb import api_pb2, config_pb2
from h9s.api.kinds import kind_of
from h9s.api.objects import from_any
from h9s.apiserver.auth.attributes import Attributes, MissingPermissionError
from h9s.apiserver.auth.authentication import address_of_peer
from h9s.apiserver.auth.authorizer import operation_attributes
from h9s.apiserver.commit.context import AuditAnnotations
from h9s.apiserver.commit.operands import operand_of
from h9s.apiserver.definitions import Definitions
from h9s.apiserver.settings import AuditSettings
from h9s.clock import Clock
from h9s.errors import ForbiddenError, H9sError, InvalidError, NotLeaderError, UnauthenticatedError
from h9s.files.rotating_writer import RotatingWriter
from h9s.monitoring.metrics import REGISTRY
from h9s.pki import Identity

#: Each text in a line is cut to this length, because callers choose the texts.
_MAX_LENGTH = 512
_MAX_ANNOTATIONS = 32
#: The value of an annotation is cut to this length instead.
_MAX_NOTE_LENGTH = 2048
#: How many operations are logged for a commit whose outcome is unknown. Such a commit may not have been
#: checked yet, so it can have any number of operations.
_MAX_UNCERTAIN_OPERATIONS = 1000
_MAX_CACHED = 1024
_CALLER_FIELDS = ("user", "role", "groups", "impersonator", "gateway", "source", "userAgent")
_FIELDS = ("verb", "apiGroup", "resource", "subresource", "namespace", "name", "path")
_SECRET = kind_of(config_pb2.Secret)
_CHECK = api_pb2.Operation.CHECK

LOST_LINES = Counter(
    "h9s_apiserver_audit_lost_lines",
    "Number of audit log lines that were dropped because the disk was full or too slow.",
    registry=REGISTRY,
)


class _Committed(Protocol):
    """The part of a commit's result that the audit log reads."""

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
        #: The caller of the last line. `_who` has its encoded fields.
        self._last_caller: Identity | None = None
        self._who = b""
        #: A cache of the encoded fields that say what an operation does, without the object's name.
        self._actions: dict[tuple[object, ...], bytes] = {}
        self._writer = (
            None
            if settings is None
            else RotatingWriter(
                settings.path,
                max_bytes=settings.max_bytes,
                max_files=settings.max_files,
                name="audit log",
                lost_lines=LOST_LINES,
                describe_loss=self._describe_loss,
            )
        )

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
        """Write one line. `caller` is None if it is unknown. `details` are further fields, of which empty
        ones are left out; never pass a credential."""
        if self._writer is not None:
            fields = b"" if attributes is None else _fields(dict(zip(_FIELDS, attributes, strict=True)))
            self._writer.append(b"%b%b%b}\n" % (self._head(caller, error), fields, _fields(details)))

    def record_refusal(self, caller: Identity | None, error: H9sError, *, method: str, peer: str) -> None:
        """Write a line for a call that was forbidden, or whose caller is not authenticated. `peer` is the
        caller's address as gRPC names it."""
        attributes = error.attributes if isinstance(error, MissingPermissionError) else None
        if attributes is None and caller is not None and caller.request is not None:
            attributes = Attributes.of_request(caller.request)
        source = "" if caller is not None and caller.source else address_of_peer(peer)
        self.record(caller, attributes, error, method=method, source=source)

    def record_commit(
        self,
        caller: Identity,
        request: api_pb2.CommitRequest,
        result: _Committed | H9sError,
        of_operations: AuditAnnotations | None = None,
        annotations: Mapping[str, str] | None = None,
    ) -> None:
        """Write a line for each operation of a commit, or only for the one that has failed, if there is one.

        `annotations` is what admission policies and webhooks add to each line. `of_operations` is what Pod
        Security adds to single lines, by the index of the operation.
        """
        if self._writer is None or isinstance(result, NotLeaderError):
            return
        operations = request.operations
        if isinstance(result, H9sError):
            head, results = self._head(caller, result), None
            # After a timeout or the loss of the leadership, all may have been carried out.
            is_outcome_unknown = result.operation is None and result.retriable
            first = result.operation or 0
            indexes = range(len(operations))[
                first : first + (_MAX_UNCERTAIN_OPERATIONS if is_outcome_unknown else 1)
            ]
        else:
            head, results = b'%b,"revision":%d' % (self._head(caller, None), result.revision), result.results
            head += b',"replayed":true' if result.replayed else b""
            indexes = range(len(operations))
        if request.dry_run:
            head += b',"dryRun":true'
        shared = _notes(annotations) if annotations else b""
        for index in indexes:
            operation = operations[index]
            # A successful CHECK changes nothing. It is logged only for a Secret, because its answer shows the
            # object.
            if results is None or operation.verb != _CHECK or operation.key.kind == _SECRET.kind:
                own = of_operations and of_operations.get(index)
                notes = _notes({**own, **(annotations or {})}) if own else shared
                self._writer.append(head + notes + self._tail(operation, results[index] if results else None))

    def _head(self, caller: Identity | None, error: H9sError | None) -> bytes:
        """Return the beginning of a line: when, who, and the outcome. Every write passes here, so parts that
        repeat are encoded once."""
        second, fraction = divmod(self._clock.wall(), 1)
        if caller is not self._last_caller:
            self._who = b"" if caller is None else _who(caller)
            self._last_caller = caller
        outcome: bytes = b',"outcome":"OK"'
        if error is not None:
            is_refusal = isinstance(error, ForbiddenError | UnauthenticatedError)
            outcome = _fields({"outcome": error.reason, "message": error.message if is_refusal else ""})
        return b'{"time":"%b.%03dZ"%b%b' % (_time_of(second), fraction * 1000, self._who, outcome)

    def _tail(self, operation: api_pb2.Operation, stored: tuple[str, bytes, int, int] | None) -> bytes:
        """Return the end of a line: what the operation does to which object. That is left out if the
        operation names no valid kind. `stored` is the operation's `OperationResult`, or None if the commit
        has failed."""
        try:
            kind, namespace, name = operand_of(operation)
        except InvalidError:
            return b"}\n"
        if kind.is_custom:
            kind = self._definitions.custom_kinds().by_name(kind.group, kind.kind) or kind
        # A generated name is known only from the result, which begins with the object's type URL and bytes.
        if not name and stored is not None and stored[1]:
            name = from_any(PbAny(type_url=stored[0], value=stored[1])).metadata.name
        key = (operation.verb, operation.patch, operation.subresource, kind.resource, namespace)
        action = self._actions.get(key)
        if action is None:
            attributes = operation_attributes(operation, kind, namespace, "")
            action = _fields(dict(zip(_FIELDS, attributes, strict=True)))
            if len(self._actions) >= _MAX_CACHED:
                self._actions.clear()
            if stored is not None:
                # A failed operation is not cached, because its texts may have any length.
                self._actions[key] = action
        return b'%b,"name":%b}\n' % (action, orjson.dumps(name[:_MAX_LENGTH]))

    def _describe_loss(self, count: int) -> bytes:
        return b'{"time":"%b.000Z","lostLines":%d}\n' % (_time_of(self._clock.wall() // 1), count)


@lru_cache(maxsize=2)
def _time_of(second: float) -> bytes:
    return datetime.fromtimestamp(second, UTC).strftime("%Y-%m-%dT%H:%M:%S").encode()


def _notes(annotations: Mapping[str, str]) -> bytes:
    notes = itertools.islice(annotations.items(), _MAX_ANNOTATIONS)
    return _fields({"annotations": {key[:_MAX_LENGTH]: text[:_MAX_NOTE_LENGTH] for key, text in notes}})


def _who(caller: Identity) -> bytes:
    return _caller_fields(
        caller.name,
        caller.role,
        caller.groups,
        caller.impersonator and caller.impersonator.name,
        caller.gateway,
        caller.source,
        caller.request and caller.request.user_agent[:_MAX_LENGTH],
    )


@lru_cache(maxsize=_MAX_CACHED)
def _caller_fields(*values: object) -> bytes:
    return _fields(dict(zip(_CALLER_FIELDS, values, strict=True)))


def _fields(values: Mapping[str, object]) -> bytes:
    """Return the values as a part of a JSON object, such as `,"a":1,"b":2`. Empty values are left out, and
    long texts are cut."""
    kept = {
        key: each[:_MAX_LENGTH] if isinstance(each, str) else each for key, each in values.items() if each
    }
    return b"," + orjson.dumps(kept)[1:-1] if kept else b""
