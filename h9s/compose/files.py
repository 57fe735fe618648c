"""Reads the files of a project, within limits."""

from __future__ import annotations

import hashlib
import os
import posixpath
import stat
import tempfile
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from pathlib import Path
from types import MappingProxyType
from typing import TYPE_CHECKING, NamedTuple

from h9s.api.manifests import text_encoding
from h9s.compose.disk import Disk
from h9s.errors import InvalidError

if TYPE_CHECKING:
    from h9s.compose.conversion.stack import Conversion

#: The largest Compose file or env file that is read. It is also the most that a ConfigMap or Secret holds.
MAX_BYTES = 1024 * 1024
_MAX_COPIED_FILES = 500


class File(NamedTuple):
    """A file's content and permissions."""

    content: bytes
    mode: int


class Tree(NamedTuple):
    """The files below a folder by their relative paths, and its empty folders. If the root is a single file,
    that file has the path ""."""

    files: dict[str, File]
    empty_folders: list[str]


class FileRead(NamedTuple):
    """A file as it is on the disk. `decrypted` is None unless the file is encrypted."""

    content: bytes
    mode: int
    decrypted: bytes | None = None


@dataclass
class FilesRead:
    """What a step has read of a project, by absolute paths. A revision of a stack stores this."""

    files: dict[str, FileRead] = field(default_factory=dict)
    #: The folders that were read with all their content.
    folders: set[str] = field(default_factory=set)
    #: Those of the files that were read as lists of variables or labels.
    env_files: set[str] = field(default_factory=set)


class Source:
    """Where a project's files come from. This class stands for the user's own machine, and limits nothing.

    One subclass confines a project to a sync's repository, and another serves the files that a stack has
    stored. Both decrypt files. There, *placeholders* stand for decrypted values until `reveal` puts the
    values into a Secret.
    """

    #: The user and group that files get in volumes, in place of their own.
    owner: tuple[int, int] | None = None
    disk = Disk()
    #: The mounted paths whose content this source does not have, each with its `fingerprint`.
    left_out: Mapping[Path, str] = MappingProxyType({})

    def working_directory(self) -> str:
        """Return the folder that paths in messages are relative to."""
        return os.getcwd()

    def expand_home(self, path: str) -> str:
        """Return the path with the home folder in place of a leading `~`."""
        return os.path.expanduser(path)

    def admit(self, path: str | Path) -> None:
        """Raise InvalidError if a project may not use this path."""

    def content(self, _path: str | Path, stored: bytes) -> bytes:
        """Return the content that counts for a file. For an encrypted one, that is a placeholder."""
        return stored

    def variable(self, _path: str | Path, _name: str, value: str) -> str:
        """Return the value that counts for a variable of a file.

        For an encrypted one, that is a placeholder.
        """
        return value

    def is_placeholder(self, _text: str) -> bool:
        """Return whether the whole text stands for an encrypted file or variable."""
        return False

    def reveal(self, content: bytes) -> bytes:
        """Replace the placeholders. The result may only go into a Secret."""
        return content

    def readable(self, message: str) -> str:
        """Return a message as a user may see it, without placeholders."""
        return message

    def check(self, _conversion: Conversion) -> None:
        """Raise InvalidError if the project's objects use this source's files in a way that cannot work."""


#: The source of the project that is being read. It is not a parameter, so no caller can forget to pass it.
SOURCE = ContextVar("source", default=Source())  # noqa: B039 - it has no state


#: Set while `recording` notes what is read.
_FILES_READ: ContextVar[FilesRead | None] = ContextVar("files_read", default=None)


@contextmanager
def using(source: Source) -> Iterator[None]:
    """Let the block read a project's files from this source."""
    before = SOURCE.set(source)
    try:
        yield
    finally:
        SOURCE.reset(before)


@contextmanager
def recording() -> Iterator[FilesRead]:
    """Note the files that `read_bytes`, `read_text` and `read_tree` return in the block."""
    files_read = FilesRead()
    before = _FILES_READ.set(files_read)
    try:
        yield files_read
    finally:
        _FILES_READ.reset(before)


def disk() -> Disk:
    """Return the files that a project may use. Nothing reads or looks at them in another way."""
    return SOURCE.get().disk


def admitted(path: str | Path) -> str:
    """Return the path in its normal form. Raises InvalidError if a project may not use it."""
    normal = os.path.normpath(path)
    SOURCE.get().admit(normal)
    return normal


def shown(path: str | Path) -> str:
    """Return the path as messages name it: relative if it is below the current folder."""
    return str(path).removeprefix(SOURCE.get().working_directory().rstrip("/") + "/")


def read_bytes(path: str | Path) -> bytes:
    """Return the content of a file. Raises InvalidError if it cannot be read or is too large."""
    source = SOURCE.get()
    stored = _stored_bytes(path)
    content = source.content(path, stored)
    if (files_read := _FILES_READ.get()) is not None:
        decrypted = None if content == stored else source.reveal(content)
        mode = disk().status(path).st_mode & 0o777
        files_read.files[os.path.abspath(path)] = FileRead(stored, mode, decrypted)
    return content


def note_env_file(path: str | Path) -> None:
    """Tell the `recording`, if there is one, that this file has variables."""
    if (files_read := _FILES_READ.get()) is not None:
        files_read.env_files.add(os.path.abspath(path))


def _stored_bytes(path: str | Path) -> bytes:
    SOURCE.get().admit(path)
    try:
        return within_limit(disk().read(path, MAX_BYTES + 1), shown(path))
    except FileNotFoundError:
        raise InvalidError(f"the file {shown(path)} does not exist") from None
    except OSError as error:
        raise InvalidError(f"cannot read {shown(path)}: {error.strerror}") from error


def within_limit(content: bytes, source: str) -> bytes:
    """Return the content. Raises InvalidError if it is too large."""
    if len(content) > MAX_BYTES:
        raise InvalidError(f"{source} is larger than 1 MiB")
    return content


def read_text(path: str | Path) -> str:
    """Return the text of a file in UTF-8, or in any encoding that has a byte-order mark.

    Raises InvalidError.
    """
    return text_encoding.decode(read_bytes(path), shown(path))


def is_special(path: Path) -> bool:
    """Return whether the path is a socket, a device or a pipe, which cannot be copied."""
    return disk().exists(path) and not (disk().is_folder(path) or disk().is_file(path))


def is_empty(path: Path) -> bool:
    """Return whether the path is missing, or is a folder that is known to be empty."""
    if path in SOURCE.get().left_out:
        return False
    try:
        return not disk().names(path)
    except OSError as error:
        return isinstance(error, FileNotFoundError)


@contextmanager
def or_empty_file(path: Path) -> Iterator[Path]:
    """Give the block the file or, if it is missing, an empty one outside of the project.

    Read no other file in the block.
    """
    if disk().exists(path):
        yield path
        return
    with tempfile.TemporaryDirectory() as folder:
        empty = Path(folder, path.name)
        empty.touch()
        # The image's user is not known, so everybody may write. But Traefik refuses an acme.json that
        # others can read.
        empty.chmod(0o600 if "acme" in path.name else 0o666)
        # A source that confines the project would refuse this file, which is ours.
        own = Source()
        own.owner = SOURCE.get().owner
        with using(own):
            yield empty


def walk(root: Path, holes: Collection[Path] = ()) -> Iterator[tuple[str, Path, os.stat_result]]:
    """Yield `root` and everything below it, each folder before its content. `holes` are paths to skip, with
    everything below them.

    Each comes with its relative name, which is "" for `root`. Nothing is yielded if `root` does not exist.
    Raises InvalidError.
    """
    SOURCE.get().admit(root)
    waiting = [("", root)] if disk().exists(root) else []
    try:
        while waiting:
            name, path = waiting.pop()
            # Only the link that the user named is followed: others may lead to files that are not meant.
            status = disk().status(path, follow_link=not name)
            yield name, path, status
            if stat.S_ISDIR(status.st_mode):
                children = reversed(disk().names(path))
                waiting += [(posixpath.join(name, c), path / c) for c in children if path / c not in holes]
    except OSError as error:
        raise unreadable(error) from error


def unreadable(error: OSError) -> InvalidError:
    """Return the error about a file of the user."""
    return InvalidError(f"cannot read {shown(error.filename or 'a file')}: {error.strerror or error}")


def fingerprint(root: Path, holes: Collection[Path] = ()) -> str:
    """Return a hash of the names and contents below `root`, or "" if it is missing or empty.

    For a file above 1 MiB, its size and time stand for its content. Raises InvalidError.
    """
    if root in SOURCE.get().left_out:
        return SOURCE.get().left_out[root]
    checksum = hashlib.sha256()
    for name, path, status in walk(root, holes):
        facts: object = stat.S_IFMT(status.st_mode)
        if stat.S_ISLNK(status.st_mode):
            facts = disk().link_target(path)
        elif stat.S_ISREG(status.st_mode):
            is_large = status.st_size > MAX_BYTES
            content = int(status.st_mtime) if is_large else hashlib.sha256(_stored_bytes(path)).hexdigest()
            facts = status.st_size, status.st_mode & 0o111, content
        checksum.update(ascii((name, facts)).encode())
    return "" if is_empty(root) else checksum.hexdigest()[:16]


def read_tree(root: Path, holes: Collection[Path] = ()) -> Tree | None:
    """Return the files and empty folders that `walk` finds. Raises InvalidError.

    Returns None if a Secret cannot hold them: they are too large or too many, or include a link or special
    file.
    """
    if root in SOURCE.get().left_out:
        return None
    # No file is read before it is certain that all fit, so that `recording` notes none of a larger folder.
    regular: dict[str, tuple[Path, int]] = {}
    folders: list[str] = []
    empty: set[str] = set()
    size = 0
    for count, (name, path, status) in enumerate(walk(root, holes)):
        empty.discard(posixpath.dirname(name))
        if stat.S_ISDIR(status.st_mode):
            empty.add(name)
            folders.append(str(path))
        elif stat.S_ISREG(status.st_mode):
            size += status.st_size
            if size > MAX_BYTES:
                return None
            regular[name] = path, status.st_mode & 0o777
        else:
            return None
        if count > _MAX_COPIED_FILES:
            return None
    found = {name: File(read_bytes(path), mode) for name, (path, mode) in sorted(regular.items())}
    if (files_read := _FILES_READ.get()) is not None:
        files_read.folders.update(folders)
    return Tree(found, sorted(empty - {""}))
