"""What a replica begins with is whole, or it does not begin."""

from __future__ import annotations

import shutil

import pytest

from h9s.raft.errors import JournalCorruptError
from h9s.raft.log.journal import Journal
from h9s.raft.log.storage import FileStorage
from h9s.raft.members.configuration import Configuration, Member
from h9s.raft.members.membership import Membership
from h9s.raft.snapshots.files import SnapshotFiles
from h9s.raft.snapshots.inspection import JOURNAL, SNAPSHOTS, inspect
from h9s.raft.snapshots.loading import load_state
from h9s.store.state_machine import StateMachine
from tests.unit.raft.snapshots.data_folders import entry, fill


def loaded(folder, *, incarnation=0):
    machine = StateMachine()
    journal = Journal(FileStorage(folder / JOURNAL), identity="c1/r1")
    applied = load_state(
        machine,
        snapshots=SnapshotFiles(FileStorage(folder / SNAPSHOTS), identity="c1"),
        journal=journal,
        membership=Membership(
            replica_id="r1", incarnation=incarnation, initial=Configuration.of([Member(id="r1")])
        ),
    )
    return machine, journal, applied


@pytest.mark.parametrize("snapshot_at", [0, 3])
def test_the_log_goes_on_behind_the_snapshot_as_far_as_it_is_known_to_be_committed(tmp_path, snapshot_at):
    fill(tmp_path, snapshot_at=snapshot_at)
    machine, journal, applied = loaded(tmp_path)
    assert (journal[0].index, journal[-1].index) == (snapshot_at or 1, 5)
    assert (machine.revision, applied) == (3, 4)


def test_without_a_log_nothing_is_applied(tmp_path):
    machine, _, applied = loaded(tmp_path)
    assert (machine.revision, applied) == (0, 0)


def test_a_log_that_does_not_reach_the_snapshot_is_refused_and_stays_as_it_is(tmp_path):
    fill(tmp_path, snapshot_at=3)
    shutil.rmtree(tmp_path / JOURNAL)
    journal = Journal(FileStorage(tmp_path / JOURNAL), identity="c1/r1")
    journal.add(entry(5), 5, 2)
    journal.sync()
    journal.close()
    for _ in range(2):
        with pytest.raises(JournalCorruptError, match="the log begins at index 5"):
            loaded(tmp_path)


def test_a_member_that_lost_its_log_does_not_start_from_the_snapshot(tmp_path):
    """It does not know what it has promised; one in a new life has promised nothing."""
    fill(tmp_path, snapshot_at=3)
    shutil.rmtree(tmp_path / JOURNAL)
    for _ in range(2):
        with pytest.raises(JournalCorruptError, match="and no log"):
            loaded(tmp_path)
    machine, _, _ = loaded(tmp_path, incarnation=4711)
    assert machine.revision == 2


def test_a_log_that_is_empty_because_of_a_snapshot_is_not_a_lost_one(tmp_path):
    fill(tmp_path, snapshot_at=3)
    shutil.rmtree(tmp_path / JOURNAL)
    journal = Journal(FileStorage(tmp_path / JOURNAL), identity="c1/r1")
    journal.setCurrentTerm(2, "r2")
    journal.sync()
    journal.close()
    for _ in range(2):
        machine, journal, applied = loaded(tmp_path)
        assert (machine.revision, journal[-1].index, applied) == (2, 3, 3)
        assert journal.getCurrentTerm() == 2
    assert inspect(tmp_path, cluster_id="c1", replica_id="r1").problems == []
