"""When the disk of a pool counts as mounted."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from h9s.errors import UsageError
from h9s.kubelet.kernel import pool_disks
from h9s.kubelet.settings.pools import parse_pools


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
