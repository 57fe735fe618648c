"""Encodes and decodes a state snapshot. It has the keys and the remembered requests, but no history.

The *remembered requests* are the ids and outcomes of recent commits, by which the store recognizes a retry.

A restored store continues at a revision that the old cluster cannot have reached (`REVISION_GAP` above the
snapshot's), with all earlier history compacted. So a watcher of the old cluster is told to list again,
instead of waiting for revisions that mean something else now.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping

from h9s._pb import backup_pb2
from h9s.api.revisions import REVISION_GAP
from h9s.errors import DamagedError
from h9s.store.clocks import Clocks
from h9s.store.history_view import HistoryView
from h9s.store.keyspace import KeyspaceEditor
from h9s.store.model import ALL_KEYS, KeyValue
from h9s.store.snapshot import StateSnapshot
from h9s.store.snapshot import decode as decode_snapshot
from h9s.store.snapshot import encode as encode_snapshot


def values_to_restore(revision: int, past: HistoryView) -> dict[str, KeyValue | None]:
    """Return the keys that have changed after `revision`, with the values that they had then.
    `state_at_revision` needs them.

    Raises CompactedError, HistoryNotHeldError, FutureRevisionError.
    """
    view = past.view(revision, ALL_KEYS)
    return {key: view.get(key) for key in view.changed}


def state_at_revision(
    snapshot: StateSnapshot, before: Mapping[str, KeyValue | None], *, revision: int
) -> StateSnapshot:
    """Return the state at an earlier revision. `before` is what `values_to_restore` returns for it.

    Of the remembered requests, it has those that were done by then.
    """
    editor = KeyspaceEditor(snapshot.groups)
    objects = snapshot.objects
    for key, item in before.items():
        existing = editor.get(key)
        if item is not None:
            editor.set(key, item)
            if existing is None:
                objects += 1
        elif existing is not None:
            editor.delete(key)
            objects -= 1
    return snapshot._replace(
        groups=editor.finish(),
        objects=objects,
        revision=revision,
        requests=tuple(known for known in snapshot.requests if known.outcome.revision <= revision),
    )


def encode(snapshot: StateSnapshot, header: backup_pb2.BackupHeader) -> Iterator[bytes]:
    """Yield the records of a snapshot. Each is made without a noticeable pause."""
    digest = hashlib.sha256()
    requests = len(snapshot.requests)
    trailer = backup_pb2.BackupTrailer(items=snapshot.objects, requests=requests)
    for record in _records(snapshot, header):
        data = record.SerializeToString()
        digest.update(data)
        yield data
    trailer.sha256 = digest.digest()
    yield backup_pb2.BackupRecord(trailer=trailer).SerializeToString()


def _records(snapshot: StateSnapshot, header: backup_pb2.BackupHeader) -> Iterator[backup_pb2.BackupRecord]:
    yield backup_pb2.BackupRecord(header=header)
    revision = snapshot.revision
    plain = snapshot._replace(history=(), oldest_recent_revision=revision, compact_revision=revision)
    for data in encode_snapshot(plain):
        record = backup_pb2.BackupRecord()
        record.part.ParseFromString(data)
        yield record


def decode(records: Iterable[backup_pb2.BackupRecord]) -> StateSnapshot:
    """Return the state with which a new cluster begins. The same records give the same state.

    Raises DamagedError, InvalidError if the records are not a complete snapshot.
    """
    # `parts` fills this in while `decode_snapshot` reads the records.
    trailer = backup_pb2.BackupTrailer()

    def parts() -> Iterator[bytes]:
        for record in records:
            if record.HasField("part"):
                yield record.part.SerializeToString()
            elif record.HasField("trailer"):
                trailer.CopyFrom(record.trailer)

    snapshot = decode_snapshot(parts())
    if not trailer.sha256:
        raise DamagedError("the state snapshot has no end")
    begun = with_revision_gap(snapshot, seed=trailer.sha256)
    # A new cluster begins at feature level 1, which has only one clock. Its leader raises the level.
    return begun._replace(feature_level=1, clocks=Clocks(snapshot.clocks.ids_ms))


def with_revision_gap(snapshot: StateSnapshot, *, seed: bytes) -> StateSnapshot:
    """Return the same keys at a revision that nobody has seen, without history. `seed` begins the new
    history's hash: at least 16 bytes, the same on all replicas."""
    revision = snapshot.revision + REVISION_GAP
    return snapshot._replace(
        revision=revision,
        oldest_recent_revision=revision,
        compact_revision=revision,
        history=(),
        history_hash=seed[:16],
    )
