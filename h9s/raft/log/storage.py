"""Files for the journal and snapshots, with durable names. The simulation has its own implementation."""

from __future__ import annotations

import mmap
import os
from pathlib import Path
from typing import Protocol

from h9s.files import presence
from h9s.files.durable import sync_paths
from h9s.raft.metrics import SYNC_SECONDS

_PIECE_BYTES = 1 << 20


class AppendFile(Protocol):
    """A file that only grows. After an OSError its durable content is unknown."""

    def append(self, data: bytes | memoryview) -> None:
        """Write at the end of the file. The data is durable after `sync`."""
        ...

    def sync(self) -> None:
        """Return once everything appended survives a power failure."""
        ...

    def close(self) -> None:
        """Close the file without syncing it."""
        ...


class Storage(Protocol):
    """A folder of files."""

    def names(self) -> list[str]:
        """Return the names of all files, sorted."""
        ...

    def read(self, name: str) -> bytes:
        """Return a file's content."""
        ...

    def map(self, name: str) -> memoryview:
        """Return a file's content, read from disk when it is used. It stays valid when the file is
        removed."""
        ...

    def size(self, name: str) -> int:
        """Return a file's size in bytes."""
        ...

    def create(self, name: str, *, preallocate_bytes: int) -> AppendFile:
        """Create an empty file whose name survives a power failure. Preallocated space reads as zeros."""
        ...

    def reopen(self, name: str, *, size_bytes: int, preallocate_bytes: int) -> AppendFile:
        """Open a file to append after its first `size_bytes`. What was behind them is durably gone."""
        ...

    def rename(self, name: str, new_name: str) -> None:
        """Rename a synced file, durably."""
        ...

    def remove(self, name: str) -> None:
        """Delete a file, durably."""
        ...


class FileStorage:
    """A `Storage` in a folder of the file system."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        folder.mkdir(parents=True, exist_ok=True)
        # If this folder's own name is lost in a power failure, so is everything in it.
        sync_paths(folder.parent)

    def names(self) -> list[str]:
        return sorted(path.name for path in self._folder.iterdir() if presence.is_file(path))

    def read(self, name: str) -> bytes:
        return (self._folder / name).read_bytes()

    def map(self, name: str) -> memoryview:
        with (self._folder / name).open("rb") as file:
            if not os.fstat(file.fileno()).st_size:
                return memoryview(b"")
            return memoryview(mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ))

    def size(self, name: str) -> int:
        return (self._folder / name).stat().st_size

    def create(self, name: str, *, preallocate_bytes: int) -> AppendFile:
        flags = os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC
        file = _PreallocatedFile(os.open(self._folder / name, flags, 0o600), 0, preallocate_bytes)
        self._sync_names()
        return file

    def reopen(self, name: str, *, size_bytes: int, preallocate_bytes: int) -> AppendFile:
        descriptor = os.open(self._folder / name, os.O_RDWR | os.O_CLOEXEC)
        # The preallocated space after `size_bytes` is zeroed instead of cut off. Space that is freed may not
        # be available again, and a replica has to start on a full disk too.
        kept_bytes = max(size_bytes, min(os.fstat(descriptor).st_size, preallocate_bytes))
        os.ftruncate(descriptor, kept_bytes)
        _clear(descriptor, size_bytes, kept_bytes)
        return _PreallocatedFile(descriptor, size_bytes, preallocate_bytes)

    def rename(self, name: str, new_name: str) -> None:
        (self._folder / name).rename(self._folder / new_name)
        self._sync_names()

    def remove(self, name: str) -> None:
        (self._folder / name).unlink()
        self._sync_names()

    def _sync_names(self) -> None:
        sync_paths(self._folder)


def _clear(descriptor: int, start: int, end: int) -> None:
    """Write zeros to a part of a file, without freeing its space."""
    for offset in range(start, end, _PIECE_BYTES):
        found = os.pread(descriptor, min(_PIECE_BYTES, end - offset), offset)
        if found.count(0) < len(found):
            os.pwrite(descriptor, bytes(len(found)), offset)


class _PreallocatedFile:
    """A file with reserved space, so that a sync rarely has to write the file's metadata."""

    def __init__(self, descriptor: int, size_bytes: int, preallocate_bytes: int) -> None:
        self._descriptor = descriptor
        self._offset = size_bytes
        if preallocate_bytes > size_bytes:
            os.posix_fallocate(descriptor, size_bytes, preallocate_bytes - size_bytes)
        os.fsync(descriptor)
        # Recovery has read the file, so Linux may cache it in pieces of up to 2 MiB (large folios). Each
        # small write would make a whole piece dirty, so the file is dropped from the cache.
        os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)

    def append(self, data: bytes | memoryview) -> None:
        view = memoryview(data)
        while view:
            written = os.pwrite(self._descriptor, view, self._offset)
            self._offset += written
            view = view[written:]

    def sync(self) -> None:
        with SYNC_SECONDS.time():
            os.fdatasync(self._descriptor)

    def close(self) -> None:
        os.close(self._descriptor)
