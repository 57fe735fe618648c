"""Checks and creates the paths of hostPath volumes."""

from __future__ import annotations

import os
import stat
from pathlib import Path

from h9s.kubelet.containers.run_options import VolumeError

_CHECKS = {
    "Directory": (stat.S_ISDIR, "a directory"),
    "File": (stat.S_ISREG, "a file"),
    "Socket": (stat.S_ISSOCK, "a socket"),
    "CharDevice": (stat.S_ISCHR, "a character device"),
    "BlockDevice": (stat.S_ISBLK, "a block device"),
}


def ensure_host_path(path: str, kind: str, *, new_directory_mode: int = 0o755) -> None:
    """Check that `path` has the given type, and create it if the type allows that. Raises VolumeError."""
    try:
        _make(path, kind, new_directory_mode)
        mode = os.stat(path).st_mode
    except OSError as error:
        raise VolumeError(f"hostPath {path}: {error.strerror}") from error
    wanted = kind.removesuffix("OrCreate")
    if wanted in _CHECKS:
        is_right, what = _CHECKS[wanted]
        if not is_right(mode):
            raise VolumeError(f"hostPath {path} is not {what}")
    elif kind:
        raise VolumeError(f"unknown hostPath type {kind!r}")


def _make(path: str, kind: str, mode: int) -> None:
    if os.path.exists(path):
        return
    if kind == "FileOrCreate":
        Path(path).touch(mode=0o644)
    elif kind in ("", "DirectoryOrCreate"):
        os.makedirs(path, exist_ok=True)
        # The mode must not depend on this process's umask.
        os.chmod(path, mode)
