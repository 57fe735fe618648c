"""Reads the files of a project, within limits."""

from __future__ import annotations

import os
import stat
from pathlib import Path
from typing import NamedTuple

from h9s.api.manifests import text_encoding
from h9s.errors import InvalidError

#: For each Compose file and file of variables. It is also the most that a ConfigMap or Secret holds.
MAX_BYTES = 1024 * 1024
_MAX_COPIED_FILES = 500


class File(NamedTuple):
    """A file's content and permissions."""

    content: bytes
    mode: int


def shown(path: str | Path) -> str:
    """The path as messages name it: relative if it is below the current folder."""
    return str(path).removeprefix(os.getcwd().rstrip("/") + "/")


def read_bytes(path: str | Path) -> bytes:
    """Raises InvalidError if the file cannot be read or is too large."""
    try:
        with open(path, "rb") as file:
            return within_limit(file.read(MAX_BYTES + 1), shown(path))
    except FileNotFoundError:
        raise InvalidError(f"the file {shown(path)} does not exist") from None
    except OSError as error:
        raise InvalidError(f"cannot read {shown(path)}: {error.strerror}") from error


def within_limit(content: bytes, source: str) -> bytes:
    """The content. Raises InvalidError if it is too large."""
    if len(content) > MAX_BYTES:
        raise InvalidError(f"{source} is larger than 1 MiB")
    return content


def read_text(path: str | Path) -> str:
    """As `read_bytes`, for text in any encoding that has a byte-order mark, or UTF-8."""
    return text_encoding.decode(read_bytes(path), shown(path))


def read_tree(root: Path) -> dict[str, File]:
    """The files below a folder by their relative paths; a single file under "". Nothing if `root` does not
    exist. Raises InvalidError with the reason if they cannot be copied into one object."""
    found: dict[str, File] = {}
    size = entries = 0
    waiting = [root] if os.path.lexists(root) else []
    try:
        while waiting:
            path = waiting.pop()
            # Only the link that the user named is followed: others may lead to files that are not meant.
            status = path.stat() if path == root else path.lstat()
            if stat.S_ISDIR(status.st_mode):
                children = list(path.iterdir())
                entries += len(children)
                if entries > _MAX_COPIED_FILES:
                    raise InvalidError(f"it has more than {_MAX_COPIED_FILES} files")
                waiting += children
            elif not stat.S_ISREG(status.st_mode):
                raise InvalidError(f"{shown(path)} is a link or a special file")
            elif (size := size + status.st_size) > MAX_BYTES:
                raise InvalidError("it is larger than 1 MiB")
            else:
                name = "/".join(path.relative_to(root).parts)
                found[name] = File(read_bytes(path), status.st_mode & 0o777)
    except OSError as error:
        raise InvalidError(f"cannot read {shown(error.filename)}: {error.strerror}") from error
    return dict(sorted(found.items()))
