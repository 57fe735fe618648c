"""When the disk of a pool counts as mounted."""

from __future__ import annotations

import os
import threading
from pathlib import Path
from unittest.mock import Mock

import pytest

from h9s.errors import UsageError
from h9s.files import mount_table
from h9s.kubelet.kernel import pool_disks
from h9s.kubelet.nodes.pool_watch import PoolWatch
from h9s.kubelet.settings.eviction import EvictionPolicy
from h9s.kubelet.settings.pools import parse_pools
from h9s.machine.checks import pools as checks


class Machine:
    def __init__(self, place: Path) -> None:
        self.data_dir, self.folder = place / "state", place / "srv" / "data"
        self.directory = pool_disks.directory_in(self.folder, "n1")
        self.mounts = {"/": "ext4"}
        self.data_dir.mkdir()
        self.folder.mkdir(parents=True)

    def look(self) -> str:
        pool_disks.take_into_use("data", self.directory, self.data_dir)
        return pool_disks.examine(self.directory, self.data_dir).problem


@pytest.fixture
def machine(tmp_path, monkeypatch):
    made = Machine(tmp_path)
    monkeypatch.setattr(pool_disks, "file_system_types", lambda: made.mounts)
    return made


def test_a_new_pool_waits_for_its_disk(machine):
    assert f"no disk is mounted at {machine.folder}" in machine.look()
    machine.mounts[str(machine.folder)] = "autofs"
    assert "is not mounted" in machine.look()
    assert not os.listdir(machine.folder)
    machine.mounts[str(machine.folder)] = "xfs"
    assert machine.look() == ""
    assert pool_disks.noted_directories(machine.data_dir) == {machine.directory: "data"}


def test_a_folder_that_is_no_mount_point_needs_a_person(machine):
    machine.mounts[str(machine.folder.parent)] = "ext4"
    assert f"to use it anyway, run `mkdir {machine.directory}`" in machine.look()
    machine.directory.mkdir()
    assert machine.look() == ""


def test_only_a_person_creates_the_directory_a_second_time(machine):
    machine.mounts[str(machine.folder)] = "ext4"
    machine.look()
    machine.directory.rmdir()
    assert f"`mkdir {machine.directory}` goes on without its data" in machine.look()
    assert not os.listdir(machine.folder)
    machine.directory.mkdir()
    assert machine.look() == ""


def test_a_directory_in_the_place_of_the_disk_does_not_count(machine):
    machine.mounts[str(machine.folder)] = "ext4"
    assert machine.look() == ""
    del machine.mounts[str(machine.folder)]
    assert f"is not mounted (no disk is mounted at {machine.folder}," in machine.look()
    machine.mounts[str(machine.folder)] = "ext4"
    assert machine.look() == ""


async def test_eviction_frees_no_room_in_a_pool_that_is_not_mounted(machine):
    machine.mounts[str(machine.folder)] = "ext4"
    watch = PoolWatch({"data": machine.directory}, machine.data_dir, EvictionPolicy(), Mock())
    await watch.prepare()
    assert watch.disks.evicting() == ["", "data"]
    del machine.mounts[str(machine.folder)]
    await watch.prepare()
    assert watch.disks.evicting() == [""]


@pytest.mark.parametrize(
    ("system", "pool", "is_shared"),
    [
        ("0:31 /@ / rw - btrfs /dev/sda2", "0:31 /@data /pool rw - btrfs /dev/sda2", True),
        ("0:31 /@ / rw - btrfs /dev/sda2", "0:44 / /pool rw - btrfs /dev/sdb", False),
        ("0:26 / / rw - zfs rpool/ROOT/debian", "0:40 / /pool rw shared:7 - zfs rpool/data", True),
        ("0:26 / / rw - zfs rpool/ROOT/debian", "0:40 / /pool rw - zfs tank", False),
    ],
)
def test_subvolumes_and_datasets_share_their_disk(monkeypatch, system, pool, is_shared):
    table = [f"2 1 {line} rw".split(" ", 5) for line in (system, pool)]
    monkeypatch.setattr(mount_table, "read_mount_table", lambda: table)
    assert (mount_table.disk_of(Path("/pool/h9s-n1")) == mount_table.disk_of(Path("/state"))) == is_shared


def test_the_doctor_does_not_wait_for_a_disk_that_hangs(machine, monkeypatch):
    answers = threading.Event()
    monkeypatch.setattr(pool_disks, "examine", lambda *_: answers.wait())
    monkeypatch.setattr(checks, "_ANSWER_SECONDS", 0.01)
    try:
        found = checks.examine_pools({"data": str(machine.folder)}, "n1", machine.data_dir)
    finally:
        answers.set()
    (finding,) = checks.pool_findings(found)
    assert "the pool data does not answer" in str(finding)


def test_the_doctor_advises_a_reload_for_a_pool_that_was_just_named(machine):
    machine.mounts[str(machine.folder)] = "ext4"
    found = checks.examine_pools({"data": str(machine.folder)}, "n1", machine.data_dir)
    (finding,) = checks.pool_findings(found)
    assert "systemctl reload h9s" in str(finding)


def test_a_mistyped_folder_is_named(machine):
    machine.folder.rmdir()
    assert f"there is no folder {machine.folder}" in machine.look()
    assert not machine.folder.exists()


@pytest.mark.parametrize(
    ("options", "why"),
    [
        ("/mnt/data", "give a name and a folder"),
        ("Data=/mnt/data", "not a valid name"),
        ("default=/mnt/data", "choose another"),
        ("data=mnt/data", "absolute path"),
        ("data=/dev/sdb1", "that is a device"),
        ("data=/a data=/b", "two pools named data"),
        ("a=/mnt/data b=/mnt/data/", "the pool a already"),
    ],
)
def test_a_wrong_pool_is_refused(options, why):
    with pytest.raises(UsageError, match=why):
        parse_pools(options.split())
