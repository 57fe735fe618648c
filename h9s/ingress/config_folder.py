"""HAProxy's configurations on disk: a directory for each, and a symbolic link to the current one.

So HAProxy never reads a half-written configuration, and can start with the last one while the apiservers are
unavailable.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Mapping
from pathlib import Path

from h9s.files.durable import replace_link

_CURRENT = "current"
_PREFIX = "v"


class ConfigFolder:
    """The folder with all configurations. Only the owner may read the files: some are private keys."""

    def __init__(self, root: Path) -> None:
        self._root = root
        root.mkdir(parents=True, exist_ok=True, mode=0o700)

    @property
    def current(self) -> Path:
        """The link to the current configuration."""
        return self.current_of(self._root)

    @staticmethod
    def current_of(root: Path) -> Path:
        """Return the link to the current configuration in `root`, which need not exist."""
        return root / _CURRENT

    def has_current(self) -> bool:
        """Return whether there is a current configuration."""
        return self.current.exists()

    def write(self, files: Mapping[str, bytes]) -> Path:
        """Write a new configuration and return its directory. It is not current yet. Raises OSError, and then
        removes the directory."""
        number = max((number for number, _ in self._versions()), default=0) + 1
        folder = self._root / f"{_PREFIX}{number}"
        folder.mkdir(mode=0o700)
        try:
            for name, content in files.items():
                descriptor = os.open(folder / name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
                with os.fdopen(descriptor, "wb") as file:
                    file.write(content)
        except OSError:
            shutil.rmtree(folder)
            raise
        return folder

    def make_current(self, folder: Path) -> None:
        """Make a configuration the current one, and remove the older ones if possible. Raises OSError; then
        the previous one stays current."""
        replace_link(self.current, folder.name, temporary_name=f"{_CURRENT}.new")
        for _, other in self._versions():
            if other != folder:
                shutil.rmtree(other, ignore_errors=True)

    def discard(self, folder: Path) -> None:
        """Remove a configuration that was never current."""
        shutil.rmtree(folder)

    def _versions(self) -> list[tuple[int, Path]]:
        return [
            (int(path.name[len(_PREFIX) :]), path)
            for path in self._root.glob(f"{_PREFIX}*")
            if path.name[len(_PREFIX) :].isdigit()
        ]
