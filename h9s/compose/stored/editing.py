"""Makes and changes the content of a revision from texts that a user has sent to a server. Pure."""

from __future__ import annotations

import copy
import posixpath
from collections.abc import Mapping
from pathlib import PurePosixPath

from h9s._pb.stack_history_pb2 import RevisionContent, StoredFile, StoredVariable
from h9s.errors import InvalidError

MAIN_FILE = "compose.yaml"
#: No such folders exist. The project's is deep enough for paths such as `../../common.yaml`.
NOWHERE = "/files-sent-to-the-web-page"
_DIRECTORY, _HOME = f"{NOWHERE}/a/b/c/stack", f"{NOWHERE}/home"
_MAX_PATH_LENGTH = 1024


def new_content(text: str, name: str = "") -> RevisionContent:
    """Return the content of a stack that has only this Compose file. `name` is the stack's, if it is
    known."""
    return RevisionContent(
        directory=_DIRECTORY,
        home=_HOME,
        project_name=name,
        compose_files=[MAIN_FILE],
        files={MAIN_FILE: StoredFile(content=text.encode(), mode=0o644)},
    )


def edited(
    content: RevisionContent, files: Mapping[str, bytes | None], variables: Mapping[str, str | None]
) -> RevisionContent:
    """Return the content with these files and variables. None removes one, and those that are not named stay.

    Raises InvalidError for a path that a file cannot have.
    """
    result = copy.deepcopy(content)
    for given, file in files.items():
        path = _checked_path(given, content)
        if file is None:
            result.files.pop(path, None)
        elif path not in result.files or result.files[path].content != file:
            mode = result.files[path].mode if path in result.files else _mode_of(file)
            result.files[path].CopyFrom(StoredFile(content=file, mode=mode))
    for name, value in variables.items():
        if value is None:
            result.variables.pop(name, None)
        elif name not in result.variables or result.variables[name].value != value.encode():
            result.variables[name].CopyFrom(StoredVariable(value=value.encode()))
    for path in result.files:
        for folder in map(str, PurePosixPath(path).parents):
            if folder in result.files:
                raise InvalidError(f"{folder} cannot be both a file and the folder of {path}")
    return result


def _mode_of(file: bytes) -> int:
    """A browser does not tell a file's permissions, so a script is recognized by its first line."""
    return 0o755 if file.startswith(b"#!") else 0o644


def _checked_path(given: str, content: RevisionContent) -> str:
    """Return the path in its normal form."""
    path = posixpath.normpath(given)
    if (
        path.startswith("/")
        or "\0" in path
        or posixpath.basename(path) in (".", "..")
        or len(path) > _MAX_PATH_LENGTH
    ):
        raise InvalidError(f"{given[:100]!r} cannot be the path of a file: use one such as config/app.conf")
    for each in (path, *map(str, PurePosixPath(path).parents)):
        if each in content.left_out:
            raise InvalidError(
                f"{path} would not reach the stack, because a volume has taken the place of {each}: send it"
                " with `howbectl volume push`"
            )
    return path
