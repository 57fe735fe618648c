"""A file that cannot be looked at does not count as missing."""

import errno
import os
from pathlib import Path

import pytest

from h9s.files import presence
from h9s.raft.log.storage import FileStorage

CHECKS = (presence.exists, presence.is_file, presence.is_dir)


def fail_at(monkeypatch, broken: Path):
    real = os.stat

    def stat(path, **options):
        if str(path) == str(broken):
            raise OSError(errno.EIO, "Input/output error")
        return real(path, **options)

    monkeypatch.setattr(os, "stat", stat)


def test_files_folders_and_missing_ones_are_told_apart(tmp_path):
    (tmp_path / "file").touch()
    assert [check(tmp_path) for check in CHECKS] == [True, False, True]
    assert [check(tmp_path / "file") for check in CHECKS] == [True, True, False]
    for missing in ("nothing", "file/below"):
        assert not any(check(tmp_path / missing) for check in CHECKS)


@pytest.mark.parametrize("check", CHECKS)
def test_an_error_of_the_disk_is_raised(check, tmp_path, monkeypatch):
    fail_at(monkeypatch, tmp_path / "file")
    with pytest.raises(OSError, match="Input/output error"):
        check(tmp_path / "file")


def test_the_journal_does_not_overlook_a_segment_on_a_failing_disk(tmp_path, monkeypatch):
    (tmp_path / "segment").touch()
    storage = FileStorage(tmp_path)
    fail_at(monkeypatch, tmp_path / "segment")
    with pytest.raises(OSError, match="Input/output error"):
        storage.names()
