"""The History service: the revision at a time, an object's changes, and differences of revisions.

The work runs in a thread, not on the event loop.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from h9s._pb import api_pb2, history_pb2, history_pb2_grpc
from h9s.api.kinds import KINDS
from h9s.api.objects import parse_key
from h9s.apiserver.auth.authorization import forbidden
from h9s.apiserver.reads.access import ReadAccess
from h9s.apiserver.reads.listing import MAX_PAGE_BYTES, ContinueToken, revision_at, write_object
from h9s.apiserver.reads.past_secrets import hide_changes
from h9s.apiserver.reads.selection import NarrowedSelection, ObjectCache, Selection, select
from h9s.apiserver.rpc.calls import Service, ServicerContext, grpc_method
from h9s.apiserver.secret_encryption import SecretEncryption
from h9s.errors import FutureRevisionError, HistoryNotHeldError, InvalidError
from h9s.pki import Identity
from h9s.store.history_view import Difference, HistoryView
from h9s.store.model import Change, KeyRange, KeyValue, RevisionRecord

#: Limits of one response; clients accept up to 64 MiB.
_MAX_REVISIONS = 200
_MAX_DIFFERENCES = 2000
_MAX_BYTES = MAX_PAGE_BYTES
#: Revisions in one read: each may be as large as a transaction.
_READ_REVISIONS = 20
#: Revisions that one request with a filter looks at.
_SEARCHED_REVISIONS = 4000


@dataclass(kw_only=True, eq=False)
class HistoryService(Service, history_pb2_grpc.HistoryServicer):
    """Reads from this replica's store and archive."""

    encryption: SecretEncryption

    def __post_init__(self) -> None:
        self._access = ReadAccess(self.store, authorizer=self.authorizer, audit=self.audit)

    @grpc_method
    async def Resolve(
        self, request: history_pb2.ResolveRequest, _caller: Identity, context: ServicerContext
    ) -> history_pb2.ResolveResponse:
        """Return a revision with its time. Raises CompactedError, HistoryNotHeldError."""
        self.store.require_current()
        if not request.stale_ok:
            await self.store.read_barrier(timeout=self.timeout(context))
        _require_not_negative(request.revision)
        is_by_time = not (request.revision or request.oldest)
        revision = await revision_at(self.store, request.at_ms) if is_by_time else request.revision
        return await self.store.read_history(lambda past: _resolved(past, revision))

    @grpc_method
    async def Revisions(
        self, request: history_pb2.RevisionsRequest, caller: Identity, context: ServicerContext
    ) -> history_pb2.RevisionsResponse:
        """Return a page of revisions."""
        selection, oldest = await self._select(request, caller, context)
        _require_not_negative(request.after_revision, request.up_to_revision, request.limit)
        if request.HasField("filter") and not request.newest_first:
            raise InvalidError("a filter needs newest_first")
        await self._catch_up(request.stale_ok, (request.after_revision, request.up_to_revision), context)
        if 0 < request.up_to_revision <= oldest:
            return history_pb2.RevisionsResponse(first_revision=oldest, revision=self.store.revision)
        response = await self.store.read_history(
            lambda past: _revisions(past, request, selection, oldest, self.encryption)
        )
        if self._hides_secrets(request, caller):
            hide_changes(change for each in response.revisions for change in each.changes)
        return response

    @grpc_method
    async def Diff(
        self, request: history_pb2.DiffRequest, caller: Identity, context: ServicerContext
    ) -> history_pb2.DiffResponse:
        """Return a page of differences."""
        selection, oldest = await self._select(request, caller, context)
        first, last, after = request.from_revision, request.to_revision, ""
        if request.continue_token:
            token = ContinueToken.decode(request.continue_token, selection=selection)
            last, after = token
        _require_not_negative(first, last)
        if last and last < first:
            raise InvalidError(
                f"revision {last} is before revision {first}: the start must come before the end"
            )
        await self._catch_up(request.stale_ok, (first, last), context)
        # The caller may not see revisions before `oldest`, such as those of an earlier namespace of the same
        # name, so the comparison begins there at the earliest.
        first = max(first, oldest)
        if last:
            last = max(last, oldest)
        if last > self.store.revision:
            raise FutureRevisionError.of(last, latest=self.store.revision)
        response = await self.store.read_history(
            lambda past: _differences(past, selection, first, last, after, self.encryption)
        )
        if self._hides_secrets(request, caller):
            hide_changes(each.change for each in response.differences)
        return response

    def _hides_secrets(
        self, request: history_pb2.RevisionsRequest | history_pb2.DiffRequest, caller: Identity
    ) -> bool:
        namespace = request.filter.namespace if request.HasField("filter") else request.key.namespace
        return self._access.hides_past_secrets(caller, namespace)

    async def _select(
        self,
        request: history_pb2.RevisionsRequest | history_pb2.DiffRequest,
        caller: Identity,
        context: ServicerContext,
    ) -> tuple[Selection, int]:
        """Return the selection, and the oldest revision that the caller may see. Raises ForbiddenError."""
        key = request.key
        if request.HasField("filter"):
            return await self._select_readable(key, request.filter, caller, context)
        verb = "get" if key.name and key.kind else "list"
        read = await self._access.begin(caller, verb, key, is_history=True, timeout=self.timeout(context))
        selection = select(key, labels="", fields="", caller=caller, objects=ObjectCache(), kind=read.kind)
        if selection.metadata_only:
            raise forbidden(caller, "read old versions of secrets")
        self._access.record(read)
        return selection, self._access.oldest_revision(read)

    async def _select_readable(
        self,
        key: api_pb2.ObjectKey,
        wanted: history_pb2.HistoryFilter,
        caller: Identity,
        context: ServicerContext,
    ) -> tuple[Selection, int]:
        """Return what `_select` does, for a request with a filter. Kinds that the caller may not list are
        left out instead of being refused."""
        if key.kind:
            raise InvalidError("a filter is for a key without a kind")
        reads = await self._access.begin_history(caller, wanted.namespace, timeout=self.timeout(context))
        for read in reads:
            self._access.record(read)
        skipped = {(each.group, each.kind) for each in wanted.skipped_kinds}
        selection = NarrowedSelection(
            select(key, labels="", fields="", caller=caller, objects=ObjectCache()),
            prefixes=tuple(read.kind.key_prefix if read.kind else "/" for read in reads),
            skipped=tuple(kind.key_prefix for kind in KINDS if (kind.group, kind.kind) in skipped),
            namespace=wanted.namespace,
        )
        return selection, max(map(self._access.oldest_revision, reads), default=0)

    async def _catch_up(self, stale_ok: bool, revisions: Sequence[int], context: ServicerContext) -> None:
        """Wait until this replica has applied the revisions."""
        self.store.require_current()
        if not stale_ok or max(revisions) > self.store.revision:
            await self.store.read_barrier(timeout=self.timeout(context))


def _require_not_negative(*numbers: int) -> None:
    if min(numbers) < 0:
        raise InvalidError(f"{min(numbers)} is negative")


def _resolved(past: HistoryView, revision: int) -> history_pb2.ResolveResponse:
    """Return the revision with its time. The revision 0 stands for the oldest one.

    The state at the first revision of the history can be read, but its record is gone, so that revision has
    no time.
    """
    revision = revision or min(past.first_revision + 1, past.revision)
    if revision == past.first_revision:
        return history_pb2.ResolveResponse(revision=revision)
    past.require(revision)
    return history_pb2.ResolveResponse(revision=revision, time_ms=past.record(revision).time_ms)


def _revisions(
    past: HistoryView,
    request: history_pb2.RevisionsRequest,
    selection: Selection,
    oldest: int,
    encryption: SecretEncryption,
) -> history_pb2.RevisionsResponse:
    first = past.first_revision
    after, up_to = request.after_revision, request.up_to_revision
    # The cluster has dropped its history up to `compact_revision`, but this replica may hold even less.
    if not after and first > past.compact_revision and not request.partial_ok:
        raise HistoryNotHeldError(
            f"this replica's history starts at revision {first}, the cluster's at {past.compact_revision}"
        )
    after = max(after or first, oldest)
    response = history_pb2.RevisionsResponse(first_revision=first, revision=past.revision)
    limit, size = min(request.limit or _MAX_REVISIONS, _MAX_REVISIONS), 0
    if request.HasField("filter"):
        up_to = min(up_to or past.revision, past.revision)
        # Search only the newest revisions of a long range. The client asks for the rest with `next_revision`
        # as its `up_to_revision`.
        if up_to - after > _SEARCHED_REVISIONS:
            after = response.next_revision = up_to - _SEARCHED_REVISIONS
            response.more = True
        records = _walk_all(past, selection.keys, after, up_to)
    else:
        records = _walk(past, selection.keys, after, up_to, newest_first=request.newest_first)
    for record in records:
        changes = [
            encryption.decrypt_change(change) for change in record.changes if selection.covers(change.key)
        ]
        if not changes:
            continue
        if len(response.revisions) == limit or size >= _MAX_BYTES:
            response.more = True
            response.next_revision = record.revision if request.HasField("filter") else 0
            break
        size += _write_revision(response.revisions.add(), record, changes, selection)
    return response


def _walk(
    past: HistoryView, keys: KeyRange, after: int, up_to: int, *, newest_first: bool
) -> Iterator[RevisionRecord]:
    """Yield the revisions of a range, a few at a time."""
    while True:
        records = past.records(
            keys, after=after, up_to=up_to, limit=_READ_REVISIONS, newest_first=newest_first
        )
        yield from records
        if len(records) < _READ_REVISIONS:
            return
        if newest_first:
            up_to = records[-1].revision - 1
            if up_to <= after:
                return
        else:
            after = records[-1].revision


def _walk_all(past: HistoryView, keys: KeyRange, after: int, up_to: int) -> Iterator[RevisionRecord]:
    """Yield the revisions of a range, newest first, in windows of consecutive revisions. This is for keys
    that nearly every revision changes, where an index would not help."""
    for last in range(up_to, after, -_READ_REVISIONS):
        yield from past.records(keys, after=max(after, last - _READ_REVISIONS), up_to=last, newest_first=True)


def _write_revision(
    target: history_pb2.Revision, record: RevisionRecord, changes: Sequence[Change], selection: Selection
) -> int:
    """Fill in the message. Returns the size of its values in bytes."""
    target.revision, target.time_ms, target.author = record.revision, record.time_ms, record.author
    size = 0
    for change in changes:
        before, after = (value and selection.shown(value) for value in (change.previous, change.current))
        size += _write_change(target.changes.add(), change.key, before, after)
    return size


def _write_change(
    target: history_pb2.RevisionChange, key: str, before: KeyValue | None, after: KeyValue | None
) -> int:
    kind, target.key.namespace, target.key.name = parse_key(key)
    target.key.group, target.key.kind = kind.group, kind.kind
    size = 0
    for value, field in ((before, target.before), (after, target.after)):
        if value is not None:
            write_object(field, value)
            size += len(value.value)
    return size


def _differences(
    past: HistoryView,
    selection: Selection,
    first: int,
    last: int,
    after_key: str,
    encryption: SecretEncryption,
) -> history_pb2.DiffResponse:
    last = last or past.revision
    response = history_pb2.DiffResponse(from_revision=first, to_revision=last)
    keys = selection.keys
    if after_key:
        # Appending a zero byte gives the first possible key after `after_key`.
        keys = KeyRange(after_key + "\0", keys.end)
    size = 0
    for key, difference in past.differences(keys, after=first, up_to=last).items():
        if not selection.covers(key):
            continue
        if len(response.differences) == _MAX_DIFFERENCES or size >= _MAX_BYTES:
            response.continue_token = ContinueToken(last, after_key).encode()
            break
        size += _write_difference(response.differences.add(), past, key, difference, encryption)
        after_key = key
    return response


def _write_difference(
    target: history_pb2.Difference,
    past: HistoryView,
    key: str,
    difference: Difference,
    encryption: SecretEncryption,
) -> int:
    record = past.record(difference.revision)
    target.revision, target.time_ms, target.author = record.revision, record.time_ms, record.author
    before, after = (value and encryption.decrypt(value) for value in (difference.before, difference.after))
    return _write_change(target.change, key, before, after)
