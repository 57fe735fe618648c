"""Writes a replica's data folder, and reads it back."""

from __future__ import annotations

from h9s._pb import api_pb2, log_pb2
from h9s.raft.log.journal import Journal
from h9s.raft.log.storage import FileStorage
from h9s.raft.snapshots.files import SnapshotFiles, SnapshotInfo
from h9s.raft.snapshots.inspection import JOURNAL, SNAPSHOTS
from h9s.store.snapshot import encode
from h9s.store.state_machine import StateMachine


def entry(number):
    """Return the entry that writes one key, as it is in the log."""
    written = log_pb2.Transaction(
        request_id=api_pb2.RequestId(nonce=b"%016d" % number, issued_at_ms=1),
        mutations=[log_pb2.Mutation(key=f"/sim/Item//{number}", value=b"v")],
    )
    return b"\0" + log_pb2.LogEntry(format_version=1, time_ms=1, transactions=[written]).SerializeToString()


def fill(folder, *, entries=5, snapshot_at=0):
    """Write a replica's data with so many entries, of which the last is not committed."""
    journal = Journal(FileStorage(folder / JOURNAL), identity="c1/r1", segment_bytes=4096)
    journal.setCurrentTerm(2, "r1")
    journal.add(b"\x01", 1, 2)
    for index in range(2, entries + 1):
        journal.add(entry(index), index, 2)
        journal.sync()
    journal.setRaftCommitIndex(entries - 1)
    journal.mark_synced()
    journal._destroy()
    if snapshot_at:
        machine = StateMachine()
        for index in range(2, snapshot_at + 1):
            machine.apply(log_pb2.LogEntry.FromString(entry(index)[1:]))
        files = SnapshotFiles(FileStorage(folder / SNAPSHOTS), identity="c1")
        files.write(SnapshotInfo(snapshot_at, 2), encode(machine.capture()))


def bytes_of(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}
