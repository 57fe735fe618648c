"""The one place where a project's files are opened, listed or looked at."""

from __future__ import annotations

import os
import stat
from pathlib import Path
from typing import BinaryIO


class Disk:
    """The files of this machine.

    `open`, `status`, `names` and `link_target` raise OSError, and the other methods are built on them. A
    subclass that allows only some paths overrides these four. It may raise InvalidError for another path,
    which none of the methods catches.
    """

    def open(self, path: str | Path) -> BinaryIO:
        """Open a file for reading."""
        return open(path, "rb")

    def status(self, path: str | Path, *, follow_link: bool = True) -> os.stat_result:
        """Return the type, size and mode of what is at the path."""
        return os.stat(path, follow_symlinks=follow_link)

    def names(self, path: str | Path) -> list[str]:
        """Return the names in a folder, sorted."""
        return sorted(os.listdir(path))

    def link_target(self, path: str | Path) -> str:
        """Return the text of a link."""
        return os.readlink(path)

    def real_path(self, path: str | Path) -> str:
        """Return the absolute path without links, by which two names of one file can be recognized."""
        return os.path.realpath(path)

    def read(self, path: str | Path, most: int = -1) -> bytes:
        """Return the content of a file, or its first bytes. Raises OSError."""
        with self.open(path) as file:
            return file.read(most)

    def exists(self, path: str | Path, *, follow_link: bool = True) -> bool:
        """Return whether anything is at the path."""
        return self._mode(path, follow_link=follow_link) != 0

    def is_file(self, path: str | Path) -> bool:
        """Return whether the path is a regular file, or a link to one."""
        return stat.S_ISREG(self._mode(path, follow_link=True))

    def is_folder(self, path: str | Path) -> bool:
        """Return whether the path is a folder, or a link to one."""
        return stat.S_ISDIR(self._mode(path, follow_link=True))

    def is_link(self, path: str | Path) -> bool:
        """Return whether the path is a symbolic link."""
        return stat.S_ISLNK(self._mode(path, follow_link=False))

    def _mode(self, path: str | Path, *, follow_link: bool) -> int:
        """Return the type and mode bits of the path, or 0 if it is missing or cannot be examined."""
        try:
            return self.status(path, follow_link=follow_link).st_mode
        except (OSError, ValueError):
            return 0
