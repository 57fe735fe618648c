"""What howbectl and the web page are told before they remove a backup or confirm a restore."""

from __future__ import annotations

import pytest

from h9s._pb.cluster_backups_pb2 import BackupTarget, ClusterBackup
from h9s.api.backups import backups
from h9s.api.backups.backup_removal import Removal, removal_of


def backup(
    name: str, phase: str = backups.COMPLETE, *, owner: str = "us", target: str = "away"
) -> ClusterBackup:
    made = ClusterBackup()
    made.metadata.name, made.spec.target_name = name, target
    made.status.phase, made.status.owner = phase, owner
    made.status.snapshot = "" if phase in (backups.RUNNING, backups.FAILED) else "abc"
    return made


@pytest.fixture
def target() -> BackupTarget:
    made = BackupTarget()
    made.metadata.name, made.spec.url, made.status.owner = "away", "/mnt/our backups", "us"
    return made


def test_only_complete_backups_of_this_cluster_on_the_same_target_can_stand_in_for_one(target):
    monday, leaving = backup("monday"), backup("leaving")
    leaving.spec.remove = True
    others = [leaving, backup("a", backups.PARTIAL), backup("b", owner="them"), backup("c", target="near")]
    assert removal_of(monday, target, [monday, *others]) == Removal(is_last_complete=True)
    assert removal_of(monday, target, [monday, backup("tuesday")]) == Removal()


def test_a_backup_without_data_or_target_is_only_an_object_but_a_running_one_is_cancelled(target):
    assert removal_of(backup("monday", backups.FAILED), target, []) == Removal(deletes_data=False)
    assert removal_of(backup("monday"), None, []) == Removal(deletes_data=False)
    assert removal_of(backup("monday", backups.RUNNING), target, []) == Removal()


def test_the_backup_of_another_cluster_is_refused_with_the_command_that_removes_it(target):
    refusal = removal_of(backup("monday", owner="them"), target, []).refusal
    assert refusal.endswith("`h9s prune-backups '/mnt/our backups' --backup monday`")
