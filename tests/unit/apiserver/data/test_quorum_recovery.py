"""The exchange of a data folder for that of a new cluster can be interrupted at any moment."""

from __future__ import annotations

from itertools import count
from pathlib import Path
from types import SimpleNamespace

from h9s.apiserver.data import data_dir
from h9s.apiserver.data.data_dir import DataIdentity
from h9s.apiserver.data.quorum_recovery import finish_interrupted, recover
from h9s.clock import SystemClock
from h9s.raft.members.configuration import MemberIncarnation
from h9s.raft.snapshots.inspection import inspect
from tests.unit.raft.snapshots.data_folders import bytes_of, fill

NEW = DataIdentity("c1", "r1", 4711)


class PowerLoss(BaseException):
    pass


def settings_of(folder):
    own = SimpleNamespace(id="r1", api_address="r1:1", peer_address="r1:2")
    return SimpleNamespace(data_dir=folder, replica_id="r1", replicas=[own])


def cut_short(monkeypatch, name, after, act):
    """`act` until Path.`name` is called for the `after`-th time; whether it was."""
    numbers, original = count(1), getattr(Path, name)

    def counting(*arguments):
        if next(numbers) == after:
            raise PowerLoss
        return original(*arguments)

    with monkeypatch.context() as patch:
        patch.setattr(Path, name, counting)
        try:
            act()
        except PowerLoss:
            return True
    return False


def test_an_interrupted_exchange_is_finished_and_nothing_is_lost(tmp_path, monkeypatch):
    for after in count(1):
        folder = tmp_path / str(after)
        data_dir.initialize(folder, cluster_id="c1", replica_id="r1")
        fill(folder, snapshot_at=3)
        before = sorted(bytes_of(folder / "journal").values())
        report = inspect(folder, cluster_id="c1", replica_id="r1")

        def act(folder=folder, report=report):
            recover(settings_of(folder), report, NEW, clock=SystemClock())

        if not cut_short(monkeypatch, "rename", after, act):
            break
        identity = data_dir.read(folder)
        if identity != NEW:
            check_the_old_data_is_untouched(folder, identity)
            continue
        check_the_exchange_is_finished_despite_more_interruptions(monkeypatch, folder)
        check_the_old_journal_is_set_aside_whole(folder, before)
    assert after > 3


def check_the_old_data_is_untouched(folder, identity):
    assert not finish_interrupted(folder, identity, clock=SystemClock())
    report = inspect(folder, cluster_id="c1", replica_id="r1")
    assert (report.machine.revision, report.problems) == (4, [])


def check_the_exchange_is_finished_despite_more_interruptions(monkeypatch, folder):
    again = 1
    while cut_short(
        monkeypatch,
        "rename",
        again,
        lambda folder=folder: finish_interrupted(folder, NEW, clock=SystemClock()),
    ):
        again += 1
    assert not finish_interrupted(folder, NEW, clock=SystemClock())
    report = inspect(folder, cluster_id="c1", replica_id="r1")
    assert (report.machine.revision, report.last, report.problems) == (10**9 + 4, (2, 5), [])
    assert report.configuration is not None
    assert report.configuration.voter_incarnations == {MemberIncarnation("r1", 4711)}


def check_the_old_journal_is_set_aside_whole(folder, before):
    assert sorted(path.name for path in folder.iterdir()) == [
        "identity.yaml",
        "journal",
        "set-aside",
        "snapshots",
    ]
    kept = [path.read_bytes() for path in (folder / "set-aside").glob("*/journal/*")]
    assert sorted(kept) == before
