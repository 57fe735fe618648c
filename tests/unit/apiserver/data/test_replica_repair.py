"""A damaged replica begins a new life by itself only where the others can give it its data back."""

from __future__ import annotations

import random
from types import SimpleNamespace

import pytest

from h9s.apiserver.data import data_dir
from h9s.apiserver.data.replica_repair import open_journal
from h9s.clock import SystemClock
from h9s.errors import DamagedError
from h9s.raft.log import records
from h9s.raft.log.entries import CONFIGURATION_COMMAND
from h9s.raft.log.journal import Journal
from h9s.raft.log.storage import FileStorage
from h9s.raft.members.configuration import Configuration, Member
from h9s.raft.snapshots.files import SnapshotFiles, SnapshotInfo
from h9s.raft.snapshots.inspection import JOURNAL, SNAPSHOTS
from h9s.store.snapshot import encode
from h9s.store.state_machine import StateMachine
from tests.unit.raft.snapshots.data_folders import entry

THREE = ("r1", "r2", "r3")


def settings_of(folder, *replicas):
    listed = [
        SimpleNamespace(id=name, api_address=f"{name}:1", peer_address=f"{name}:2") for name in replicas
    ]
    return SimpleNamespace(
        data_dir=folder, cluster_id="c1", replica_id="r1", replicas=listed, source=folder / "apiserver.yaml"
    )


def voters(*names, learner=""):
    members = [Member(id=name) for name in names]
    return Configuration.of([*members, Member(id=learner, voter=False)] if learner else members)


def fill(folder, *, in_log=None, in_snapshot=None):
    """Data of r1 whose log's end is damaged; the configurations, if any, come before that."""
    data_dir.initialize(folder, cluster_id="c1", replica_id="r1")
    if in_snapshot:
        files = SnapshotFiles(FileStorage(folder / SNAPSHOTS), identity="c1")
        files.write(SnapshotInfo(2, 2), encode(StateMachine().capture()), configuration=in_snapshot.encode())
    journal = Journal(FileStorage(folder / JOURNAL), identity="c1/r1")
    journal.setCurrentTerm(2, None)
    commands = [
        b"\x01",
        entry(2),
        CONFIGURATION_COMMAND + in_log.encode() if in_log else entry(3),
        entry(4),
        entry(5),
    ]
    for index, command in enumerate(commands, start=1):
        journal.add(command, index, 2)
        journal.sync()
    journal.mark_synced()
    journal._destroy()
    (segment,) = (folder / JOURNAL).iterdir()
    data = bytearray(segment.read_bytes())
    damaged = [r for r in records.decode_segment(bytes(data), identity="c1/r1", name="") if r.index == 4]
    data[damaged[0].end - 1] ^= 1
    segment.write_bytes(data)


def start(settings, incarnation=0):
    journal, incarnation = open_journal(settings, incarnation, clock=SystemClock(), rng=random.Random(1))
    journal.close()
    return incarnation


def test_one_of_three_voters_sets_its_data_aside(tmp_path):
    fill(tmp_path)
    assert start(settings_of(tmp_path, *THREE)) != 0
    assert (tmp_path / data_dir.SET_ASIDE).is_dir()


@pytest.mark.parametrize("members", [voters("r1"), voters("r1", "r2"), voters("r1", learner="r2")])
@pytest.mark.parametrize("place", ["in_log", "in_snapshot"])
def test_what_is_left_of_a_shrunk_cluster_refuses_to_start(tmp_path, members, place):
    fill(tmp_path, **{place: members})
    with pytest.raises(DamagedError, match="the other replicas are not a majority"):
        start(settings_of(tmp_path, *THREE))
    assert not (tmp_path / data_dir.SET_ASIDE).exists()
    assert data_dir.read(tmp_path).incarnation == 0


def test_a_replica_alone_refuses_to_start(tmp_path):
    fill(tmp_path)
    with pytest.raises(DamagedError, match="the other replicas are not a majority"):
        start(settings_of(tmp_path, "r1"))


def test_the_log_says_more_than_the_settings(tmp_path):
    """Two were added to the only replica that the settings know of."""
    fill(tmp_path, in_log=voters(*THREE))
    assert start(settings_of(tmp_path, "r1")) != 0


def test_a_learner_is_not_needed(tmp_path):
    fill(tmp_path, in_log=voters("r2", learner="r1"))
    assert start(settings_of(tmp_path, "r1", "r2")) != 0


def test_a_life_that_has_no_vote_is_not_needed(tmp_path):
    fill(tmp_path, in_log=voters("r1"))
    assert start(settings_of(tmp_path, *THREE), incarnation=4711) != 4711
