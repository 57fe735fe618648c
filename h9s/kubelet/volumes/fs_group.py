"""Applies a pod's fsGroup to a volume.

Other pods may write to the volume at the same time, so a path may lead elsewhere after it was checked.
Every file is therefore opened first, and changed only if the opened file is in the volume.
"""

from __future__ import annotations

import errno
import os
import stat
from pathlib import Path

_SET_GID = stat.S_ISGID
#: The owner and the group may read and write files.
_FILE_BITS = 0o660
#: They may also enter directories, and new files there inherit the group.
_DIRECTORY_BITS = 0o770 | _SET_GID


def set_group_ownership(volume: Path, group: int, *, policy: str = "Always") -> None:
    """Give everything in the volume to the group, with write permission; new files inherit the group. With
    the `policy` OnRootMismatch, do that only if the volume's root does not have the group yet. Raises
    OSError."""
    root = os.path.realpath(volume)
    known = os.stat(root)
    is_done = known.st_gid == group and known.st_mode & _DIRECTORY_BITS == _DIRECTORY_BITS
    if policy == "OnRootMismatch" and is_done:
        return
    # The volume's root comes last: it marks the volume as done.
    for folder, names, files in os.walk(root, topdown=False):
        links = [name for name in names if os.path.islink(os.path.join(folder, name))]
        for name in (*files, *links):
            _give(os.path.join(folder, name), root, group, _FILE_BITS)
        _give(folder, root, group, _DIRECTORY_BITS)


def _give(path: str, root: str, group: int, bits: int) -> None:
    descriptor = os.open(path, os.O_PATH | os.O_NOFOLLOW)
    try:
        opened = f"/proc/self/fd/{descriptor}"
        if os.path.commonpath([root, os.readlink(opened)]) != root:
            raise OSError(errno.ELOOP, "the path was changed to lead out of its volume", path)
        known = os.fstat(descriptor)
        if known.st_gid != group:
            os.chown(opened, -1, group)
        if not stat.S_ISLNK(known.st_mode) and known.st_mode & bits != bits:
            os.chmod(opened, stat.S_IMODE(known.st_mode) | bits)
    finally:
        os.close(descriptor)
