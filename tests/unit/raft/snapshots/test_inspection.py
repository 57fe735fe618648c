"""What a data folder says, read without changing it."""

from __future__ import annotations

import shutil

import pytest

from h9s._pb import log_pb2
from h9s.raft.log.journal import Journal
from h9s.raft.log.storage import FileStorage
from h9s.raft.snapshots.files import SnapshotFiles, SnapshotInfo
from h9s.raft.snapshots.inspection import JOURNAL, SNAPSHOTS, inspect
from h9s.store.snapshot import encode
from h9s.store.state_machine import StateMachine
from tests.unit.raft.snapshots.data_folders import bytes_of, entry, fill


@pytest.mark.parametrize("snapshot_at", [0, 3])
def test_log_and_snapshot_make_the_state(tmp_path, snapshot_at):
    fill(tmp_path, snapshot_at=snapshot_at)
    before = bytes_of(tmp_path)
    report = inspect(tmp_path, cluster_id="c1", replica_id="r1")
    assert report.problems == []
    assert (report.last, report.commit_index, report.machine.revision) == ((2, 5), 4, 4)
    assert bytes_of(tmp_path) == before


def test_an_empty_folder_is_an_empty_replica(tmp_path):
    report = inspect(tmp_path, cluster_id="c1", replica_id="r1")
    assert (report.last, report.commit_index, report.problems) == ((0, 0), 0, [])
    assert list(tmp_path.iterdir()) == []


def test_every_damaged_file_is_named(tmp_path):
    fill(tmp_path, snapshot_at=3)
    for folder, offset in ((JOURNAL, 200), (SNAPSHOTS, 80)):
        (path,) = (tmp_path / folder).iterdir()
        data = bytearray(path.read_bytes())
        data[offset] ^= 1
        path.write_bytes(data)
    report = inspect(tmp_path, cluster_id="c1", replica_id="r1")
    assert [problem.split(":")[0].split()[-1][:7] for problem in report.problems] == ["journal", "snapsho"]


def test_a_log_without_its_beginning_is_a_problem(tmp_path):
    fill(tmp_path, snapshot_at=3)
    journal = Journal(FileStorage(tmp_path / "other" / JOURNAL), identity="c1/r1")
    journal.begin_after_snapshot(9, 2)
    journal.add(entry(10), 10, 2)
    journal.sync()
    journal._destroy()
    report = inspect(tmp_path / "other", cluster_id="c1", replica_id="r1")
    assert "the log begins at index 9" in report.problems[0]


def test_entries_that_contradict_a_newer_snapshot_do_not_count(tmp_path):
    """Power was lost between storing the snapshot and dropping the entries."""
    fill(tmp_path)
    machine = StateMachine()
    machine.apply(log_pb2.LogEntry.FromString(entry(9)[1:]))
    files = SnapshotFiles(FileStorage(tmp_path / SNAPSHOTS), identity="c1")
    files.write(SnapshotInfo(3, 7), encode(machine.capture()))
    report = inspect(tmp_path, cluster_id="c1", replica_id="r1")
    assert (report.last, report.problems) == ((7, 3), [])
    assert report.machine.capture() == machine.capture()


def test_a_snapshot_without_a_log_is_a_problem(tmp_path):
    fill(tmp_path, snapshot_at=3)
    shutil.rmtree(tmp_path / JOURNAL)
    (problem,) = inspect(tmp_path, cluster_id="c1", replica_id="r1").problems
    assert "and no log" in problem
