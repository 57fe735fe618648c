"""A transfer names the files that stay among the new ones."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from h9s.api.stacks.stack_volumes import UNPACK
from h9s.kubelet.docker import archive_command
from h9s.kubelet.process import images
from h9s.transfers.leftovers import ClaimListing, not_written


def make(folder: Path, *names: str) -> Path:
    for name in names:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).touch()
    return folder


def by_docker(volume: Path) -> bytes:
    return b"".join(archive_command._names(str(volume)))


def by_process(volume: Path) -> bytes:
    command = images.archive_command(UNPACK, str(volume.parent))
    return subprocess.run(command, input=bytes(10240), capture_output=True, check=True).stdout


@pytest.mark.parametrize("names_of", [by_docker, by_process])
async def test_what_the_folder_lacks_is_named_and_journals_first(names_of, tmp_path):
    pushed = make(tmp_path / "local", "z/db", "same")
    volume = make(tmp_path / "volume/files", "z/db", "z/db-wal", "same", "cache/a/b", os.fsdecode(b"\xff"))
    (volume / "link").symlink_to(pushed)
    listing, output = ClaimListing(pushed), names_of(volume)
    for start in range(0, len(output), 3):
        await listing.take(output[start : start + 3])
    assert (str(listing.leftovers), listing.is_complete) == ("z/db-wal, ?, cache, link", True)


async def test_a_long_list_is_cut_but_keeps_its_journal(tmp_path):
    listing = ClaimListing(tmp_path)
    await listing.take(b"".join(b"%d\0" % index for index in range(30)) + b"z-journal\0")
    assert str(listing.leftovers).startswith("z-journal, 0, ")
    assert str(listing.leftovers).endswith(" and 21 more")
    assert not listing.is_complete


def test_a_volume_that_cannot_be_read_is_not_taken_for_empty(tmp_path):
    assert by_docker(tmp_path / "missing") == b""


def test_a_pull_names_what_it_has_not_written(tmp_path):
    make(tmp_path, "db", "db-wal", "old/a", "old/b")
    assert str(not_written(tmp_path, {tmp_path, tmp_path / "db"})) == "db-wal, old"
