from __future__ import annotations

from pathlib import Path

import pytest

from benchmarks.__main__ import main
from benchmarks.backup import BackupSettings, run_backup
from h9s.errors import H9sError, UsageError


def test_an_unusable_data_directory_is_a_usage_error(tmp_path: Path):
    (tmp_path / "file").touch()
    with pytest.raises(UsageError, match="cannot use the data directory"):
        main.main(["cli", f"--data-dir={tmp_path}/file/below"], standalone_mode=False)


@pytest.mark.parametrize(("case", "message"), [("much", "is no case"), ("9999999GB", "a smaller --case")])
async def test_an_impossible_backup_is_refused_before_any_is_measured(tmp_path: Path, case, message):
    with pytest.raises(H9sError, match=message):
        await run_backup(tmp_path, BackupSettings(("1MB", case)))
    assert list(tmp_path.iterdir()) == []


def test_an_unknown_case_of_updates_is_refused_before_anything_is_measured(tmp_path: Path):
    with pytest.raises(UsageError, match="pauses is no case of this benchmark: use one of pause, "):
        main.main(["updates", "--case=pauses", f"--data-dir={tmp_path}"], standalone_mode=False)
    assert list(tmp_path.iterdir()) == []


def test_an_unknown_version_is_refused_before_anything_is_measured(tmp_path: Path):
    with pytest.raises(UsageError, match="no commit nowhere"):
        main.main(["store", "--beside=nowhere", f"--data-dir={tmp_path}"], standalone_mode=False)
    assert list(tmp_path.iterdir()) == []
