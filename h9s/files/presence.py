"""Tells whether a file is there, for code that must not mistake a failing disk for a missing file.

From Python 3.14 on, `Path.exists`, `is_file` and `is_dir` return False after any error. These functions do so
only if there is no such file, and otherwise raise OSError.
"""

from __future__ import annotations

import stat
from pathlib import Path


def exists(path: Path) -> bool:
    """Return whether there is a file of any type."""
    return _mode(path) is not None


def is_file(path: Path) -> bool:
    """Return whether there is a regular file."""
    mode = _mode(path)
    return mode is not None and stat.S_ISREG(mode)


def is_dir(path: Path) -> bool:
    """Return whether there is a folder."""
    mode = _mode(path)
    return mode is not None and stat.S_ISDIR(mode)


def _mode(path: Path) -> int | None:
    try:
        return path.stat().st_mode
    except (FileNotFoundError, NotADirectoryError):
        return None
