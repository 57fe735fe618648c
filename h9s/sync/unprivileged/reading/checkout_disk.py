"""Opens the files of a checkout, and no others.

A path is never handed to the kernel as it is written. First its links are resolved, to find out which file of
the checkout it means. Then that file is reached from the checkout's top, folder by folder, without `..` and
without following any link. So even a mistake in the first step cannot open anything outside.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO

from h9s.compose.disk import Disk
from h9s.errors import InvalidError

_FILE = os.O_RDONLY | os.O_NOFOLLOW
_FOLDER = _FILE | os.O_DIRECTORY


def is_in_home(path: str | Path) -> bool:
    """Return whether a path is below `~`. A sync has nothing there, so `~/data` becomes an empty volume."""
    return Path(path).is_relative_to(Path.home()) and ".." not in Path(path).parts


def _real_path(path: str | Path) -> Path:
    """Return the path with its links resolved. If that cannot be done, return `/`, which is in no
    checkout."""
    try:
        # Without `strict`, links behind a path that is too long would stay unresolved.
        return Path(os.path.realpath(path, strict=True))
    except (FileNotFoundError, NotADirectoryError):
        return Path(os.path.realpath(path))
    except (OSError, ValueError, RecursionError):
        return Path("/")


class CheckoutDisk(Disk):
    """The files below `root`. All methods raise InvalidError for a path that leads outside."""

    def __init__(self, root: Path) -> None:
        self._root = root

    def resolve(self, path: str | Path) -> Path:
        """Return what the path leads to, relative to the checkout. That need not exist."""
        real = _real_path(path)
        if real.is_relative_to(self._root):
            return real.relative_to(self._root)
        # The scratch folder has another name in each run, which must not get into the status.
        scratch = self._root.parents[1]
        shown = os.path.relpath(path, self._root) if Path(path).is_relative_to(scratch) else path
        raise InvalidError(f"{shown} points outside the repository, and a sync can read only files inside it")

    def open(self, path: str | Path) -> BinaryIO:
        with self._open_parent(path, follow_link=True) as (folder, name):
            return open(name, "rb", opener=lambda *_: os.open(name, _FILE, dir_fd=folder))

    def status(self, path: str | Path, *, follow_link: bool = True) -> os.stat_result:
        with self._open_parent(path, follow_link=follow_link) as (folder, name):
            return os.stat(name, dir_fd=folder, follow_symlinks=False)

    def names(self, path: str | Path) -> list[str]:
        with self._open_parent(path, follow_link=True) as (folder, name):
            listed = os.open(name, _FOLDER, dir_fd=folder)
            try:
                return sorted(os.listdir(listed))
            finally:
                os.close(listed)

    def link_target(self, path: str | Path) -> str:
        with self._open_parent(path, follow_link=False) as (folder, name):
            return os.readlink(name, dir_fd=folder)

    @contextmanager
    def _open_parent(self, path: str | Path, *, follow_link: bool) -> Iterator[tuple[int, str]]:
        """Open the folder that has the file, and yield it with the file's name."""
        path = Path(path)
        if is_in_home(path):
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), str(path))
        if follow_link or path == self._root or path.name == "..":
            inside = self.resolve(path)
        else:
            inside = self.resolve(path.parent) / path.name
        folder = os.open(self._root, _FOLDER)
        try:
            for step in inside.parent.parts:
                inner = os.open(step, _FOLDER, dir_fd=folder)
                os.close(folder)
                folder = inner
            yield folder, inside.name or "."
        except OSError as error:
            # The error would name only the last step of the path.
            error.filename = str(path)
            raise
        finally:
            os.close(folder)
