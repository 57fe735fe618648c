"""Other versions of h9s, from the project's history."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence
from pathlib import Path

from h9s.errors import UsageError

_ROOT = Path(__file__).resolve().parents[1]
_SOURCE = ("h9s", "pyproject.toml", "setup.py", "README.md", "LICENSE", "docs", "mkdocs.yml")


def unpack(commit: str, folder: Path, *, also: Sequence[str] = ()) -> None:
    """Write what a wheel of this commit is built from, and the paths in `also`. Raises UsageError if there
    is no such commit."""
    listing = ["git", "ls-tree", "--name-only", commit, "--", *_SOURCE, *also]
    found = subprocess.run(listing, cwd=_ROOT, capture_output=True, text=True, check=False)
    if found.returncode != 0:
        raise UsageError(f"this copy has no commit {commit}: {found.stderr.strip()}")
    archive = subprocess.check_output(["git", "archive", commit, *found.stdout.split()], cwd=_ROOT)
    subprocess.run(["tar", "--extract", f"--directory={folder}"], input=archive, check=True)
