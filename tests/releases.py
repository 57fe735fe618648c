"""The released versions of h9s, from the project's history."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from tests.conftest import ROOT

#: Their commits, the newest first.
RELEASES = ("aa39fdc8", "9821862a", "fa971c2")
_SOURCE = ("h9s", "pyproject.toml", "setup.py", "README.md", "LICENSE")


def unpack_release(commit: str, folder: Path) -> None:
    """Write what a wheel of this release is built from. Without the history, skip the test; in CI, fail."""
    listing = ["git", "ls-tree", "--name-only", commit, "--", *_SOURCE]
    found = subprocess.run(listing, cwd=ROOT, capture_output=True, text=True, check=False)
    if found.returncode != 0:
        give_up = pytest.fail if os.environ.get("CI") == "true" else pytest.skip
        give_up(f"this copy has no commit {commit}: {found.stderr.strip()}")
    archive = subprocess.check_output(["git", "archive", commit, *found.stdout.split()], cwd=ROOT)
    subprocess.run(["tar", "--extract", f"--directory={folder}"], input=archive, check=True)
