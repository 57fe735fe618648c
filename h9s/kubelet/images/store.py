"""The archives of loaded images that a node keeps, as files named by their SHA-256.

`HEX.tar` is a whole archive. `HEX.new` marks one that was uploaded and waits for its LoadedImage.
`N.partial`, where N is a counter, is being written or is about to be deleted.
"""

from __future__ import annotations

import errno
import hashlib
import itertools
import os
import shutil
from collections.abc import AsyncIterator, Callable, Collection, Generator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import IO

from h9s.api.images.loaded_images import CHUNK_BYTES, DIGEST, size_text
from h9s.clock import Clock
from h9s.concurrency.threads import in_thread
from h9s.errors import DiskFullError, H9sError, InternalError, InvalidError
from h9s.files.durable import sync_paths

#: How long an upload waits for its LoadedImage, whose Commit may have to outlast a failover.
UPLOAD_GRACE_SECONDS = 120.0
#: Archives leave this much of the disk free: an apiserver and the pods may write to the same one.
RESERVE_BYTES = 10**9
#: Only these errors say that a disk is at fault. The others are about a path, a permission or a limit.
_DEVICE_ERRORS = (errno.EIO, errno.ENXIO, errno.ENODEV)


def disk_error(error: OSError) -> H9sError:
    """Return what to tell users about a failed file operation. In the messages, "it" is the node."""
    if error.errno in (errno.ENOSPC, errno.EDQUOT):
        return DiskFullError("its disk is full")
    if error.errno in _DEVICE_ERRORS:
        return InternalError(f"its disk has failed: {error}")
    if error.errno == errno.ENOENT and error.filename:
        return InternalError(f"{error.filename} does not exist on its machine")
    return InternalError(f"it cannot use its files: {error}")


def _free_bytes(folder: Path) -> int:
    return shutil.disk_usage(folder).free


class PartialArchive:
    """A file that is being written."""

    def __init__(self, path: Path, file: IO[bytes], require_room: Callable[[int], None]) -> None:
        self.path = path
        self.size = 0
        self._file = file
        self._require_room = require_room
        self._hash = hashlib.sha256()

    @property
    def digest(self) -> str:
        """The digest of what was written so far."""
        return f"sha256:{self._hash.hexdigest()}"

    async def write(self, data: bytes) -> None:
        """Append to the file. Raises DiskFullError."""
        await in_thread(self._write, data)

    def _write(self, data: bytes) -> None:
        self._require_room(len(data))
        rest = memoryview(data)
        while rest:
            rest = rest[self._file.write(rest) :]
        self._hash.update(data)
        self.size += len(data)


class ArchiveStore:
    """The archives in one folder. Methods raise OSError, and all but the coroutines block."""

    def __init__(
        self, folder: Path, *, clock: Clock, free_bytes: Callable[[Path], int] = _free_bytes
    ) -> None:
        self.folder = folder
        self._clock = clock
        self._free_bytes = free_bytes
        self._numbers = itertools.count()
        for left in folder.glob("*.partial"):
            left.unlink()

    def path(self, digest: str) -> Path:
        """Return where the archive is, if the node has it. Raises InvalidError."""
        if not DIGEST.fullmatch(digest):
            raise InvalidError(f"{digest[:80]!r} is not a SHA-256 digest")
        return self.folder / f"{digest.partition(':')[2]}.tar"

    def has(self, digest: str) -> bool:
        """Return whether the node has the archive."""
        return self.path(digest).exists()

    def require_room(self, count: int) -> None:
        """Raise DiskFullError unless so many more bytes may be written."""
        if self._free_bytes(self.folder) - count < RESERVE_BYTES:
            raise DiskFullError(
                f"its disk is too full: the archive would leave less than {size_text(RESERVE_BYTES)} free"
                f" in {self.folder}"
            )

    @asynccontextmanager
    async def receiving(self, expected_bytes: int = 0) -> AsyncIterator[PartialArchive]:
        """Yield a new file, which is deleted after the block unless it was given to `keep`. Raises
        DiskFullError."""
        self.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        self.require_room(expected_bytes)
        path = self.folder / f"{next(self._numbers)}.partial"
        try:
            with path.open("wb", buffering=0) as file:
                yield PartialArchive(path, file, self.require_room)
        finally:
            await in_thread(path.unlink, True)  # missing_ok

    async def keep(self, partial: PartialArchive, *, is_upload: bool = False) -> None:
        """Store the file under its digest, so that it survives a loss of power."""
        await in_thread(sync_paths, partial.path)
        path = self.path(partial.digest)
        # There is no await between the marker and the file, so that `discard_unneeded` sees both or none.
        if is_upload:
            marker = path.with_suffix(".new")
            now = self._clock.wall()
            marker.touch()
            os.utime(marker, (now, now))
        partial.path.replace(path)
        await in_thread(sync_paths, self.folder)

    def discard_unneeded(self, needed: Collection[str]) -> tuple[list[Path], bool]:
        """Discard all archives but those with these digests, and recent uploads. They are only renamed,
        because deleting takes long. Return the files for the caller to delete, and whether an upload still
        waits for its LoadedImage."""
        discarded, is_waiting = [], False
        for path in sorted(self.folder.glob("*.tar")):
            marker = path.with_suffix(".new")
            is_needed = f"sha256:{path.stem}" in needed
            age = abs(self._clock.wall() - marker.stat().st_mtime) if marker.exists() else None
            if not is_needed and age is not None and age < UPLOAD_GRACE_SECONDS:
                is_waiting = True
                continue
            marker.unlink(missing_ok=True)
            if not is_needed:
                discarded.append(path.replace(self.folder / f"{next(self._numbers)}.partial"))
        return discarded, is_waiting

    def chunks(self, digest: str, offset: int = 0) -> Generator[bytes, None, None]:
        """Yield the content of an archive from `offset` on."""
        with self.path(digest).open("rb") as file:
            file.seek(offset)
            while chunk := file.read(CHUNK_BYTES):
                yield chunk

    def discard_if_damaged(self, digest: str) -> bool:
        """Delete the archive if its content has changed, and say whether it had."""
        with self.path(digest).open("rb") as file:
            is_damaged = f"sha256:{hashlib.file_digest(file, 'sha256').hexdigest()}" != digest
        if is_damaged:
            self.path(digest).unlink()
        return is_damaged
