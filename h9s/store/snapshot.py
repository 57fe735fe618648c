"""The whole state as bytes, and back: keys, history, request table and clocks.

Capturing the state only copies references. Another thread may encode it while the state machine continues. A
decoded state has the same `state_hash` as the captured one.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from h9s._pb import log_pb2
from h9s.errors import InvalidError
from h9s.store.clocks import Clocks
from h9s.store.keyspace import EMPTY, KeyspaceEditor
from h9s.store.model import Change, Failure, FailureKind, KeyValue, Outcome, RevisionRecord
from h9s.store.requests import ExecutedRequest
from h9s.store.sorted_keys import Groups, sorted_in_runs

FORMAT_VERSION = 1

#: About how large one part is, in bytes.
_PART_BYTES = 128 << 10
_ITEM_OVERHEAD = 64


class StateSnapshot(NamedTuple):
    """An immutable copy of the whole replicated state at one moment."""

    #: All keys with their values, grouped by the part of the key up to its last slash.
    groups: Groups
    #: The number of keys.
    objects: int
    revision: int
    #: The revision up to which the cluster has dropped its history.
    compact_revision: int
    #: `history` begins after this revision. Archives have what is between `compact_revision` and this.
    oldest_recent_revision: int
    clocks: Clocks
    #: `RequestTable.floor_ms`: unknown request ids up to this time are refused.
    request_floor_ms: int
    history_hash: bytes
    history: tuple[RevisionRecord, ...]
    requests: tuple[ExecutedRequest, ...]
    feature_level: int = 1


def encode(snapshot: StateSnapshot) -> Iterator[bytes]:
    """Yield the parts of the serialized snapshot. Each is made without a noticeable pause."""
    # The header's `compact_revision` was named before h9s had archives, and differs from that of
    # `StateSnapshot`: it says where the history in this snapshot begins. The header's `history_floor` says up
    # to where the cluster has compacted.
    header = log_pb2.SnapshotHeader(
        format_version=FORMAT_VERSION,
        revision=snapshot.revision,
        compact_revision=snapshot.oldest_recent_revision,
        history_floor=snapshot.compact_revision,
        now_ms=snapshot.clocks.ids_ms,
        time_ms=snapshot.clocks.time_ms,
        request_floor_ms=snapshot.request_floor_ms,
        history_hash=snapshot.history_hash,
        items=snapshot.objects,
        requests=len(snapshot.requests),
        feature_level=snapshot.feature_level,
    )
    yield log_pb2.SnapshotPart(header=header).SerializeToString()
    part, size = log_pb2.SnapshotPart(), 0
    for item in _in_order(snapshot.groups):
        _fill_item(part.items.add(), item)
        size += _ITEM_OVERHEAD + len(item.value)
        if size >= _PART_BYTES:
            yield part.SerializeToString()
            part, size = log_pb2.SnapshotPart(), 0
    for record in snapshot.history:
        size += _fill_revision(part.revisions.add(), record)
        if size >= _PART_BYTES:
            yield part.SerializeToString()
            part, size = log_pb2.SnapshotPart(), 0
    for remembered in snapshot.requests:
        _fill_request(part.requests.add(), remembered)
        size += _ITEM_OVERHEAD
        if size >= _PART_BYTES:
            yield part.SerializeToString()
            part, size = log_pb2.SnapshotPart(), 0
    yield part.SerializeToString()


def _in_order(groups: Groups) -> Iterator[KeyValue]:
    """Yield all keys, sorted."""
    for name in sorted(groups):
        group = groups[name]
        for key in sorted_in_runs(group):
            yield group[key]


def decode(parts: Iterable[bytes]) -> StateSnapshot:
    """Return the captured state. Raises InvalidError for an unknown format or missing parts."""
    messages = map(log_pb2.SnapshotPart.FromString, parts)
    header = read_header(next(messages, log_pb2.SnapshotPart()))
    editor = KeyspaceEditor(EMPTY)
    objects = 0
    history: list[RevisionRecord] = []
    requests: list[ExecutedRequest] = []
    for part in messages:
        for item in part.items:
            editor.set(item.key, _item(item))
        objects += len(part.items)
        history.extend(map(_revision, part.revisions))
        requests.extend(map(_request, part.requests))
    found = (objects, len(history), len(requests))
    if found != (header.items, header.revision - header.compact_revision, header.requests):
        raise InvalidError("the snapshot is not complete")
    return StateSnapshot(
        groups=editor.finish(),
        objects=objects,
        revision=header.revision,
        compact_revision=_compact_revision(header),
        oldest_recent_revision=header.compact_revision,
        clocks=Clocks(header.now_ms, header.time_ms),
        request_floor_ms=header.request_floor_ms,
        history_hash=header.history_hash,
        history=tuple(history),
        requests=tuple(requests),
        feature_level=max(1, header.feature_level),
    )


def read_header(first: log_pb2.SnapshotPart) -> log_pb2.SnapshotHeader:
    """Return the header in the first part of a snapshot. Raises InvalidError for an unknown format."""
    header = first.header
    if header.format_version != FORMAT_VERSION:
        raise InvalidError(
            f"the snapshot has format {header.format_version}; this version supports {FORMAT_VERSION}"
        )
    return header


def _compact_revision(header: log_pb2.SnapshotHeader) -> int:
    """Return up to which revision the cluster has dropped its history. Versions without archives wrote no
    `history_floor`: their snapshots have the whole history, which begins at `header.compact_revision`."""
    return header.history_floor if header.HasField("history_floor") else header.compact_revision


def _fill_item(encoded: log_pb2.SnapshotItem, item: KeyValue) -> None:
    encoded.key = item.key
    encoded.value = item.value
    encoded.create_revision = item.create_revision
    encoded.mod_revision = item.mod_revision


def _item(source: log_pb2.SnapshotItem) -> KeyValue:
    return KeyValue(source.key, source.value, source.create_revision, source.mod_revision)


def _fill_revision(encoded: log_pb2.SnapshotRevision, record: RevisionRecord) -> int:
    """Copy the record into `encoded`, and return about how many bytes it takes."""
    encoded.revision = record.revision
    encoded.time_ms = record.time_ms
    encoded.author = record.author
    size = _ITEM_OVERHEAD
    for change in record.changes:
        filled = encoded.changes.add()
        for item, field in ((change.current, filled.current), (change.previous, filled.previous)):
            if item is not None:
                field.SetInParent()
                _fill_item(field, item)
                size += _ITEM_OVERHEAD + len(item.value)
    return size


def _revision(source: log_pb2.SnapshotRevision) -> RevisionRecord:
    changes = []
    for change in source.changes:
        current = _item(change.current) if change.HasField("current") else None
        previous = _item(change.previous) if change.HasField("previous") else None
        key = change.current.key or change.previous.key
        changes.append(Change(key, source.revision, current, previous))
    return RevisionRecord(source.revision, source.time_ms, tuple(changes), source.author)


def _fill_request(encoded: log_pb2.SnapshotRequest, remembered: ExecutedRequest) -> None:
    encoded.nonce = remembered.nonce
    encoded.issued_at_ms = remembered.issued_at_ms
    encoded.revision = remembered.outcome.revision
    failure = remembered.outcome.failure
    if failure is not None:
        encoded.failure.kind = failure.kind.value
        encoded.failure.operation = failure.operation
        encoded.failure.key = failure.key
        encoded.failure.client = failure.client
        encoded.failure.actual_revision = failure.actual_revision
        encoded.failure.message = failure.message


def _request(source: log_pb2.SnapshotRequest) -> ExecutedRequest:
    failure = None
    if source.HasField("failure"):
        failed = source.failure
        failure = Failure(
            FailureKind(failed.kind),
            failed.operation,
            failed.key,
            failed.client,
            failed.actual_revision,
            failed.message,
        )
    return ExecutedRequest(source.nonce, source.issued_at_ms, Outcome(source.revision, failure))
