"""Removes directories that containers have written, however deep they are and wherever their links point."""

from __future__ import annotations

import os
from collections.abc import Iterator
from itertools import count
from pathlib import Path

_DIRECTORY = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW


def remove_tree(directory: Path) -> None:
    """Remove a directory with everything in it. Raises OSError.

    Instead of descending into subdirectories, it moves them up into `directory` under unused names. So any
    depth, which a container controls, needs only two descriptors and no recursion.
    """
    top = os.open(directory, _DIRECTORY)
    try:
        waiting = _remove_files(top)
        taken = set(waiting)
        unused_names = (name for name in map(str, count()) if name not in taken)
        while waiting:
            name = waiting.pop()
            waiting += _lift(name, top, unused_names)
            os.rmdir(name, dir_fd=top)
    finally:
        os.close(top)
    directory.rmdir()


def _lift(name: str, top: int, unused_names: Iterator[str]) -> list[str]:
    """Empty the directory `name` in `top`. Return the new names of its subdirectories, which are moved to
    `top`."""
    folder = os.open(name, _DIRECTORY, dir_fd=top)
    try:
        lifted = []
        for inner in _remove_files(folder):
            lifted.append(next(unused_names))
            os.rename(inner, lifted[-1], src_dir_fd=folder, dst_dir_fd=top)
        return lifted
    finally:
        os.close(folder)


def _remove_files(folder: int) -> list[str]:
    """Remove everything but directories. Return the names of those."""
    with os.scandir(folder) as found:
        entries = list(found)
    directories = []
    for entry in entries:
        if entry.is_dir(follow_symlinks=False):
            directories.append(entry.name)
        else:
            os.unlink(entry.name, dir_fd=folder)
    return directories
