"""Reads the content of a revision as a project. No file or variable of this machine gets into the result."""

from __future__ import annotations

import errno
import io
import os
import posixpath
import stat
from collections import defaultdict
from pathlib import Path
from typing import BinaryIO, NamedTuple

from h9s._pb.stack_history_pb2 import RevisionContent
from h9s.api.objects import object_name
from h9s.compose import files
from h9s.compose.conversion.stack import Conversion
from h9s.compose.decrypting_source import DecryptingSource, Placeholders
from h9s.compose.disk import Disk
from h9s.compose.project import Project
from h9s.compose.reading.encrypted import move_to_secrets
from h9s.compose.reading.projects import read_with_variables
from h9s.compose.reading.variables import PROJECT_NAME
from h9s.compose.stored.editing import NOWHERE
from h9s.errors import InvalidError

_FOLDER_MODE = stat.S_IFDIR | 0o755


def read_stored(
    content: RevisionContent, name: str, prefix: str, *, default_name: str = ""
) -> tuple[Project, StoredSource]:
    """Return the project, and the source with which it must be converted. Raises InvalidError.

    `name` is the stack's name, or "" to take it from the files, or else to use `default_name`. `prefix` comes
    from `new_prefix`.
    """
    if not content.compose_files:
        raise InvalidError("there is no Compose file")
    source = StoredSource(content, prefix)
    variables = {"PWD": content.directory}
    if content.project_name:
        variables[PROJECT_NAME] = content.project_name
    for key, variable in content.variables.items():
        if variable.encrypted:
            variables[key] = source.hide(f"${{{key}}}", variable.value)
        else:
            variables[key] = variable.value.decode(errors="surrogateescape")
    paths = [absolute(content, each) for each in content.compose_files]
    try:
        with files.using(source):
            project = read_with_variables(
                paths, Path(content.directory), variables, content.profiles, name, default_name
            )
            move_to_secrets(project, source)
    except InvalidError as error:
        details = {key: source.readable(text) for key, text in error.details.items()}
        raise InvalidError(source.readable(error.message)).with_details(**details) from None
    return project, source


def absolute(content: RevisionContent, path: str) -> str:
    """Return the absolute form of a path in the content."""
    return _normal(posixpath.join(content.directory, path))


def _normal(path: str | Path) -> str:
    return "/" + posixpath.normpath(f"/{path}").lstrip("/")


class StoredSource(DecryptingSource):
    """The files of a revision, at the paths that they had when it was deployed."""

    owner = (0, 0)

    def __init__(self, content: RevisionContent, prefix: str) -> None:
        super().__init__(prefix, Placeholders())
        self._directory, self._home = content.directory, content.home
        self.disk = _StoredDisk(content)
        self.left_out = {
            Path(absolute(content, path)): each.fingerprint for path, each in content.left_out.items()
        }
        self._decrypted = {
            absolute(content, path): file.decrypted
            for path, file in content.files.items()
            if file.HasField("decrypted")
        }

    def working_directory(self) -> str:
        return self._directory

    def expand_home(self, path: str) -> str:
        is_in_home = path == "~" or path.startswith("~/")
        return self._home + path.removeprefix("~") if is_in_home else path

    def name(self, path: str | Path) -> str:
        return posixpath.relpath(_normal(path), _normal(self._directory))

    def decrypted(self, path: str | Path, _stored: bytes) -> bytes | None:
        return self._decrypted.get(_normal(path))

    def check(self, conversion: Conversion) -> None:
        """Also refuse an object with a path of the folder that the web page's files are imagined to be in."""
        super().check(conversion)
        for each in conversion.objects:
            if NOWHERE.encode() in each.SerializeToString():
                raise InvalidError(
                    f"{object_name(each)} would get a path in the project's folder, which exists on no node:"
                    " replace $PWD or the relative path with an absolute one"
                )


class _Entry(NamedTuple):
    mode: int
    #: None for a folder, and for what the revision has left out.
    content: bytes | None = None


class _StoredDisk(Disk):
    """A disk in memory. It has no links, and everything on it belongs to root."""

    def __init__(self, content: RevisionContent) -> None:
        self._entries: dict[str, _Entry] = {}
        self._names: dict[str, set[str]] = defaultdict(set)
        self._add(absolute(content, "."), _Entry(_FOLDER_MODE))
        for path in content.empty_folders:
            self._add(absolute(content, path), _Entry(_FOLDER_MODE))
        for path, left_out in content.left_out.items():
            self._add(absolute(content, path), _Entry(stat.S_IFMT(left_out.type & 0xFFFF) | 0o755))
        for path, file in content.files.items():
            self._add(absolute(content, path), _Entry(stat.S_IFREG | file.mode & 0o777, file.content))

    def _add(self, path: str, entry: _Entry) -> None:
        """Add the entry, and the folders around it."""
        self._entries[path] = entry
        folder, name = posixpath.split(path)
        while name and name not in self._names[folder]:
            self._names[folder].add(name)
            self._entries.setdefault(folder, _Entry(_FOLDER_MODE))
            folder, name = posixpath.split(folder)

    def _entry(self, path: str | Path) -> _Entry:
        if _normal(path) not in self._entries:
            raise _error(errno.ENOENT, path)
        return self._entries[_normal(path)]

    def open(self, path: str | Path) -> BinaryIO:
        entry = self._entry(path)
        if entry.content is None:
            raise _error(errno.EISDIR if stat.S_ISDIR(entry.mode) else errno.ENODATA, path)
        return io.BytesIO(entry.content)

    def status(self, path: str | Path, *, follow_link: bool = True) -> os.stat_result:  # noqa: ARG002
        entry = self._entry(path)
        inode = device = user = group = time = 0
        links, size = 1, len(entry.content or b"")
        return os.stat_result((entry.mode, inode, device, links, user, group, size, time, time, time))

    def names(self, path: str | Path) -> list[str]:
        if not stat.S_ISDIR(self._entry(path).mode):
            raise _error(errno.ENOTDIR, path)
        return sorted(self._names[_normal(path)])

    def link_target(self, path: str | Path) -> str:
        raise _error(errno.EINVAL, path)

    def real_path(self, path: str | Path) -> str:
        return _normal(path)


def _error(number: int, path: str | Path) -> OSError:
    return OSError(number, os.strerror(number), str(path))
