"""A program that lists one folder of a volume, or writes one file or folder to its standard output.

  python -S -E -I file_reader.py VOLUME browse PATH SEARCH
  python -S -E -I file_reader.py VOLUME read PATH MAX_BYTES

PATH and SEARCH are percent-encoded, because a name need not be UTF-8. A MAX_BYTES of 0 means no limit.

The first line of the output is JSON: the listing, what is about to be sent, or a `refusal` with a `message`.
After that line, `read` writes the file, or the folder as a .tar.gz. Only the exit code 0 means that this is
complete.

The program runs as root while containers change the volume. So it opens a path one name at a time, never
follows a link, and opens only files and folders. It is a process of its own, so that a large folder or a file
server that hangs does not hold up the howbelet. It imports nothing of h9s.
"""

from __future__ import annotations

import heapq
import json
import os
import stat
import sys
import tarfile
import zlib
from collections.abc import Generator, Iterator
from contextlib import ExitStack, closing, contextmanager
from typing import Any, NamedTuple
from urllib.parse import quote, unquote_to_bytes

#: A listing has at most this many entries.
MAX_ENTRIES = 2000
#: Each level of folders keeps two descriptors open while it is packed.
MAX_DEPTH = 200
_PIECE_BYTES = 256 * 1024
_TYPES = {stat.S_IFDIR: "Folder", stat.S_IFREG: "File", stat.S_IFLNK: "Link"}
#: The type of sockets, pipes and devices.
_SPECIAL = "Special"


class RefusalError(Exception):
    """The request cannot be carried out. `reason` is NotFound, TooLarge or Refused."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.reason = reason


class _Found(NamedTuple):
    """Something in the volume. Its descriptor only names it (O_PATH), so no device or pipe is opened."""

    path: bytes
    descriptor: int
    status: os.stat_result

    @property
    def type(self) -> str:
        return _TYPES.get(stat.S_IFMT(self.status.st_mode), _SPECIAL)

    @property
    def address(self) -> bytes:
        """A path that leads to this very file or folder, whatever has happened to its name."""
        return b"/proc/self/fd/%d" % self.descriptor


def browse(volume: bytes, path: bytes, search: str) -> dict[str, Any]:
    """Return the first entries of a folder whose names contain `search`, in any case, and how many such
    entries it has. Folders come first. Raises RefusalError and OSError."""
    with _located(volume, path) as folder:
        if folder.type == "File" and not path:
            # The volume is a single file of a machine.
            return {"total": 1, "entries": [_entry(folder._replace(path=os.path.basename(volume)))]}
        if folder.type != "Folder":
            raise RefusalError("Refused", f"{_shown(path)} is not a folder")
        total = 0

        def matches() -> Iterator[tuple[bool, str, bytes]]:
            nonlocal total
            with os.scandir(folder.address) as found:
                for each in found:
                    folded = _text(each.name).casefold()
                    if search.casefold() in folded:
                        total += 1
                        yield not each.is_dir(follow_symlinks=False), folded, each.name

        entries = []
        # This keeps only the first names in memory, however many the folder has.
        for _, _, name in heapq.nsmallest(MAX_ENTRIES, matches()):
            with _child(folder, name) as child:
                if child is None:
                    total -= 1
                else:
                    entries.append(_entry(child))
        return {"total": total, "entries": entries}


def _entry(found: _Found) -> dict[str, Any]:
    entry = {
        "name": _text(os.path.basename(found.path)),
        "path": quote(found.path),
        "type": found.type,
        "modified": int(found.status.st_mtime),
    }
    if found.type == "File":
        entry["size"] = found.status.st_size
    elif found.type == "Link":
        entry["target"] = _text(_target(found))
    return entry


def read(volume: bytes, path: bytes, max_bytes: int) -> Iterator[bytes]:
    """Yield the first line, and then the content of a file or the archive of a folder. Raises RefusalError
    and OSError."""
    with _located(volume, path) as found:
        if found.type == "File" and path:
            _require_within(max_bytes, found.status.st_size, path)
            # A file that cannot be opened is refused before the first line promises it.
            os.close(os.open(found.address, os.O_RDONLY))
            yield _line({"size": found.status.st_size})
            yield from _content(found)
        # The whole volume is always sent as an archive, even if it is a single file.
        elif found.type in ("Folder", "File"):
            yield _line({"skipped": _survey(found, max_bytes)})
            yield from _compressed(_archive(found))
        else:
            raise RefusalError("Refused", f"{_shown(path)} is a socket, a pipe or a device")


def _survey(folder: _Found, max_bytes: int) -> int:
    """Return how many entries the folder's archive will leave out. Raises RefusalError as soon as its files
    have more than `max_bytes`."""
    size = skipped = 0
    with closing(_walk(folder)) as everything:
        for found in everything:
            if found.type == "File":
                size += found.status.st_size
                _require_within(max_bytes, size, folder.path)
            elif found.type == _SPECIAL:
                skipped += 1
    return skipped


def _require_within(max_bytes: int, size: int, path: bytes) -> None:
    if max_bytes and size > max_bytes:
        raise RefusalError("TooLarge", f"{_shown(path)} has more than {max_bytes} bytes")


def _archive(folder: _Found) -> Iterator[bytes]:
    """Yield a tar archive of the folder. Its members begin with the folder's own name, or with `files` for
    the whole volume. Links are stored as links, and no file is setuid or setgid."""
    top = os.path.basename(folder.path) or b"files"
    with closing(_walk(folder._replace(path=top))) as everything:
        for found in everything:
            member = tarfile.TarInfo(_exact_text(found.path))
            member.mode, member.mtime = found.status.st_mode & 0o777, int(found.status.st_mtime)
            member.uid, member.gid = found.status.st_uid, found.status.st_gid
            if found.type == "Folder":
                member.type = tarfile.DIRTYPE
            elif found.type == "Link":
                member.type, member.linkname = tarfile.SYMTYPE, _exact_text(_target(found))
            elif found.type == "File":
                member.size = found.status.st_size
            else:
                continue
            yield member.tobuf(tarfile.PAX_FORMAT, "utf-8", "surrogateescape")
            if member.isreg():
                yield from _content(found)
                yield bytes(-member.size % tarfile.BLOCKSIZE)
    # Two empty blocks end an archive.
    yield bytes(2 * tarfile.BLOCKSIZE)


def _compressed(pieces: Iterator[bytes]) -> Iterator[bytes]:
    """Yield the pieces as gzip. After an error, its end is missing, so every unpacker notices."""
    # This is the fastest level. Adding 16 to `wbits` selects the gzip format.
    gzip = zlib.compressobj(1, wbits=16 + zlib.MAX_WBITS)
    for piece in pieces:
        yield gzip.compress(piece)
    yield gzip.flush()


def _content(file: _Found) -> Iterator[bytes]:
    """Yield as many bytes as the file had when it was found. Raises RefusalError if it has fewer by now."""
    left = file.status.st_size
    with open(file.address, "rb", buffering=0) as opened:
        while left:
            piece = opened.read(min(left, _PIECE_BYTES))
            if not piece:
                raise RefusalError("Refused", f"{_shown(file.path)} became shorter while it was read")
            left -= len(piece)
            yield piece


def _walk(found: _Found, depth: int = 0) -> Generator[_Found, None, None]:
    """Yield `found` and all that is below it. What is deleted meanwhile is left out."""
    if depth > MAX_DEPTH:
        raise RefusalError("Refused", f"the folder has more than {MAX_DEPTH} levels of folders")
    yield found
    if found.type != "Folder":
        return
    with os.scandir(found.address) as entries:
        for entry in entries:
            with _child(found, entry.name) as child:
                if child is not None:
                    yield from _walk(child, depth + 1)


@contextmanager
def _located(volume: bytes, path: bytes) -> Iterator[_Found]:
    """Yield what is at a path of the volume. Raises RefusalError if that is nothing, or if the path has a
    link or `..`."""
    names = [name for name in path.split(b"/") if name not in (b"", b".")]
    if b".." in names or b"\0" in path:
        raise RefusalError("Refused", "a path must not contain `..` or a null byte")
    with ExitStack() as opened:
        descriptor = os.open(volume, os.O_PATH)
        opened.callback(os.close, descriptor)
        found = _Found(b"", descriptor, os.fstat(descriptor))
        if found.type == "File" and names == [os.path.basename(volume)]:
            names = []
        for name in names:
            child = opened.enter_context(_child(found, name))
            if child is None:
                raise RefusalError("NotFound", f"the volume has no {_shown(path)}")
            if child.type == "Link":
                link = f"{_shown(child.path)} is a link to {_shown(_target(child))}"
                raise RefusalError("Refused", f"{link}, and links are not followed")
            found = child
        yield found


@contextmanager
def _child(folder: _Found, name: bytes) -> Iterator[_Found | None]:
    """Yield an entry of the folder, or None if there is none of that name. A link is not followed."""
    try:
        descriptor = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=folder.descriptor)
    except (FileNotFoundError, NotADirectoryError):
        descriptor = None
    if descriptor is None:
        yield None
        return
    try:
        yield _Found(os.path.join(folder.path, name), descriptor, os.fstat(descriptor))
    finally:
        os.close(descriptor)


def _target(link: _Found) -> bytes:
    # With an empty name, the call reads the link that the descriptor names.
    return os.readlink(b"", dir_fd=link.descriptor)


def _text(name: bytes) -> str:
    """Return a name for people to read."""
    return name.decode(errors="replace")


def _exact_text(name: bytes) -> str:
    """Return a name from which tarfile restores the same bytes."""
    return name.decode(errors="surrogateescape")


def _shown(path: bytes) -> str:
    return repr(_text(path)) if path else "the volume"


def _line(document: dict[str, Any]) -> bytes:
    return json.dumps(document).encode() + b"\n"


def _output(volume: bytes, verb: str, path: bytes, argument: str) -> Iterator[bytes]:
    if verb == "browse":
        yield _line(browse(volume, path, _text(unquote_to_bytes(argument))))
    else:
        yield from read(volume, path, int(argument))


def main(volume: str, verb: str, encoded_path: str, argument: str) -> int:
    """Write the output, and return the exit code."""
    path = unquote_to_bytes(encoded_path)
    has_begun = False
    try:
        for piece in _output(os.fsencode(volume), verb, path, argument):
            sys.stdout.buffer.write(piece)
            sys.stdout.buffer.flush()
            has_begun = True
        return 0
    except RefusalError as error:
        reason, message = error.reason, str(error)
    except OSError as error:
        reason, message = "Refused", f"the node cannot read {_shown(path)}: {error.strerror}"
    if has_begun:
        print(message, file=sys.stderr)
        return 1
    sys.stdout.buffer.write(_line({"refusal": reason, "message": message}))
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
