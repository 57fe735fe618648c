"""Reads the `.env` of an included project, and keeps of it only what a revision needs.

Such a file often has the passwords of other stacks too. So a revision stores it with only those variables
that the project has used.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from pathlib import Path

from h9s.compose import files
from h9s.compose.files import FileRead
from h9s.compose.reading.env_files import quoted, read_env_file
from h9s.compose.reading.variables import Variables


class IncludedEnvFiles:
    """The env files of all projects that one project includes."""

    def __init__(self) -> None:
        self._files: dict[str, FileRead] = {}
        #: The files that an `include` names. They must exist, even if none of their variables is used.
        self._named: set[str] = set()

    def read(
        self, outer: Variables, named: Sequence[Path], folder: Path, warn: Callable[[str], None]
    ) -> Variables:
        """Return the variables of an included project: those of the including one, then those of the `named`
        files, or else of the `.env` in its folder."""
        # The paths are read as they are written, because `..` after a link leads elsewhere than it seems.
        paths = list(named)
        self._named.update(map(os.path.abspath, named))
        if not named and files.disk().is_file(files.admitted(folder / ".env")):
            paths = [folder / ".env"]
        values: dict[str, str] = {}
        origins: dict[str, str] = {}
        with files.recording() as files_read:
            for path in paths:
                found = read_env_file(path, outer, warn, earlier=values)
                values |= found
                origins |= dict.fromkeys(found, os.path.abspath(path))
        self._files |= files_read.files
        return outer.with_defaults(values, origins)

    def to_store(self, variables: Variables) -> dict[str, FileRead]:
        """Return the files for a revision, once the whole project is read."""
        stored = {}
        for path, file in self._files.items():
            used = variables.used_of_files.get(path, {})
            if not used and path not in self._named:
                continue
            text = "".join(f"{name}={quoted(value)}\n" for name, value in sorted(used.items()))
            content = text.encode(errors="surrogateescape")
            if files.SOURCE.get().reveal(content) == content:
                stored[path] = FileRead(content, file.mode)
            else:
                # Only the whole file can tell again which of its values are encrypted.
                stored[path] = file
        return stored
