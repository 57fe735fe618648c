"""Replaces files in one step, so that a reader sees the old content or the new. All functions block, and
raise OSError.

Each writer says with `sync` what has to survive a power loss, since a sync takes milliseconds:

    "all"      the new content, once the call has returned
    "content"  the old content or the new, but whole
    "nothing"  the file may be empty afterwards; this is enough for hints, and for files that a reboot makes
               obsolete

Only "all" syncs the folder too, for which the caller must be allowed to read the folder.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO, Literal

Sync = Literal["all", "content", "nothing"]

#: The mode of a new file that only its owner may use.
PRIVATE = 0o600
#: The mode of a new file with whatever rights the umask allows.
ORDINARY = 0o666


@contextmanager
def replacing(path: Path, *, sync: Sync, mode: int = PRIVATE, is_shared: bool = False) -> Iterator[BinaryIO]:
    """Open a new file that takes the place of `path` when the block ends. If the block raises, nothing
    changes.

    Set `is_shared` if other processes may write `path` at the same time: each then uses a temporary file of
    its own. Otherwise the temporary file has a fixed name, so the next writer removes one that a crash has
    left.
    """
    temporary = path.with_name(f".{path.name}.{os.getpid() if is_shared else 'new'}")
    try:
        with _created(temporary, mode, is_synced=sync != "nothing") as file:
            yield file
        temporary.replace(path)
    except BaseException:
        temporary.unlink(missing_ok=True)
        raise
    if sync == "all":
        sync_paths(path.parent)


def replace_file(path: Path, content: bytes, *, mode: int = PRIVATE, sync: Sync = "all") -> None:
    """Replace only the content of a file. If `path` is a symbolic link, the file that it points to is
    replaced. An existing file keeps its mode, and a new file gets `mode`.
    """
    path = path.resolve()
    with replacing(path, sync=sync) as file:
        if sys.platform != "win32":
            os.fchmod(file.fileno(), path.stat().st_mode & 0o777 if path.exists() else mode)
        file.write(content)


def replace_link(path: Path, target: str, *, temporary_name: str = "") -> None:
    """Create or replace a symbolic link. It is not synced."""
    temporary = path.with_name(temporary_name or f".{path.name}.new")
    temporary.unlink(missing_ok=True)
    temporary.symlink_to(target)
    temporary.replace(path)


def write_private(path: str | os.PathLike[str], content: bytes) -> None:
    """Write and sync a file that only its owner can ever read.

    This does not happen in one step, so it is for files that nobody reads yet.
    """
    with _created(Path(path), PRIVATE, is_synced=True) as file:
        file.write(content)


def sync_paths(*paths: Path) -> None:
    """Sync files, and folders so that what was created or renamed in them survives a power loss."""
    if sys.platform == "win32":
        # Windows syncs only files that are open for writing. Skipping this is safe: no server runs there.
        return
    for path in paths:
        descriptor = os.open(path, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)


@contextmanager
def _created(path: Path, mode: int, *, is_synced: bool) -> Iterator[BinaryIO]:
    # Somebody may have an old file of this name open, or have put a link there.
    path.unlink(missing_ok=True)
    with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb") as file:
        yield file
        if is_synced:
            file.flush()
            os.fsync(file.fileno())
