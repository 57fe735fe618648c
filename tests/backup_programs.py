"""The programs that backups are tested with. A test is skipped without them; in CI that is a failure."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest

#: scripts/_backups.sh fills it.
_CONDA_PROGRAMS = Path(__file__).resolve().parents[1] / ".cache" / "backups" / "bin"


def conda_program(name: str) -> Path:
    """Return conda-forge's `restic` or `rclone`."""
    return _find(name, str(_CONDA_PROGRAMS), "conda-forge")


def system_program(name: str) -> Path:
    """Return the distribution's `restic`, `ssh` or `sshd`."""
    return _find(name, f"{os.environ.get('PATH', '')}:/usr/sbin", "the distribution")


def _find(name: str, folders: str, origin: str) -> Path:
    if found := shutil.which(name, path=folders):
        return Path(found)
    reason = f"needs {name} from {origin}: scripts/test backups installs it"
    if os.environ.get("CI") == "true":
        pytest.fail(reason, pytrace=False)
    pytest.skip(reason)
