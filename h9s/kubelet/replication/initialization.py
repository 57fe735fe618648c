"""Writes the preallocated blocks of busy copies once, in the background, so that later writes cost less.

The first write to a preallocated block also changes the records of the file system that holds the copy, and
a copy that writes through waits for that each time. Writing all blocks when a copy is made would flood the
disk. So only busy copies are initialized. They take *turns*: in a turn, some blocks of one copy are written.
The pauses between turns leave the disk alone for at least nine tenths of the time.

This module supplies no data of its own, so it cannot overwrite a pod's data. During a copy's turn, its loop
device is switched from direct I/O to the page cache, which then has the only valid content of each block. The
pages of unwritten blocks are marked as dirty, and the kernel writes them as they are. A pod's writes never
wait for the howbelet, and stay durable. If the howbelet is killed during a turn, the device stays on the page
cache, which is only slower, until the next howbelet gives it a turn.
"""

from __future__ import annotations

import asyncio
import ctypes
import errno
import fcntl
import logging
import mmap
import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NoReturn

from h9s.clock import Clock
from h9s.concurrency.threads import in_thread
from h9s.files.durable import sync_paths
from h9s.kubelet.replication.files import MIB

logger = logging.getLogger(__name__)

#: A copy is busy after so many writes. Making its file system takes a few hundred.
BUSY_WRITES = 2000
#: A turn of one copy ends after so many bytes or seconds.
_TURN_BYTES = 64 * MIB
_TURN_SECONDS = 0.25
#: A turn writes and syncs this much at a time. Other syncs on the disk wait for at most one such step.
_STEP_BYTES = 4 * MIB
#: The pause after a turn lasts this many times as long as the turn.
_PAUSE_FACTOR = 9
#: The shortest pause after a turn.
_PAUSE_SECONDS = 1.5
#: The pause while no copy needs a turn.
_IDLE_SECONDS = 15.0
#: From linux/loop.h and linux/mman.h.
_LOOP_SET_DIRECT_IO = 0x4C08
_MADV_POPULATE_WRITE = 23
_BLOCK = Path("/sys/block")


def enroll(entry: Path | None, loop: str) -> None:
    """Switch a new loop device to direct I/O, and list it for an `Initializer` in the file `entry`, if given.

    The device's backing file must not have been opened for direct I/O: before Linux 6.15, the device could
    then never use the page cache. The call blocks.
    """
    with open(loop, "rb", buffering=0) as device:
        _set_direct(device.fileno(), is_direct=True)
    if entry is not None:
        name = Path(loop).name
        entry.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        entry.write_text(f"{name} {_sequence(name)} {_write_count(name)}")


def withdraw(entry: Path) -> None:
    """Undo `enroll`, before the loop device is detached. Waits for the end of a turn."""
    with suppress(FileNotFoundError), entry.open("r+b", buffering=0) as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        file.truncate()
        entry.unlink()


class Initializer:
    """Gives turns to the copies that have an entry in the folder. An entry is a file with the name of the
    copy's loop device, its sequence number, and its count of writes at the time of `enroll`."""

    def __init__(self, folder: Path, clock: Clock) -> None:
        self._folder, self._clock = folder, clock
        #: For the content of each entry: where its next turn begins, or None after an error.
        self._offsets: dict[str, int | None] = {}

    async def run(self) -> NoReturn:
        """Run until cancelled."""
        while True:
            await asyncio.sleep(_IDLE_SECONDS)
            while entries := await asyncio.to_thread(self.waiting):
                for entry in entries:
                    began = self._clock.monotonic()
                    await in_thread(self.take_turn, entry)
                    seconds = self._clock.monotonic() - began
                    await asyncio.sleep(max(seconds * _PAUSE_FACTOR, _PAUSE_SECONDS))

    def waiting(self) -> list[Path]:
        """Return the entries of busy copies that may have unwritten blocks. The call blocks."""
        found, offsets = [], {}
        for entry in sorted(self._folder.glob("*")):
            # The entry may be made or withdrawn at this moment.
            with suppress(OSError, ValueError):
                text = entry.read_text()
                name, _, writes = text.split()
                offset = offsets[text] = self._offsets.get(text, 0)
                is_busy = offset is not None and _write_count(name) - int(writes) >= BUSY_WRITES
                if is_busy and (offset or 0) < _size(name):
                    found.append(entry)
        self._offsets = offsets
        return found

    def take_turn(self, entry: Path) -> None:
        """Write the next blocks of one copy. After an error it gets no further turn. The call blocks."""
        text = ""
        try:
            with entry.open() as file:
                fcntl.flock(file, fcntl.LOCK_EX)
                if text := file.read():
                    name, sequence, _ = text.split()
                    self._offsets[text] = self._write(name, sequence, self._offsets.get(text) or 0)
        except OSError as error:
            if text:
                logger.warning("the copy %s is not initialized any further: %s", entry.name, error)
                self._offsets[text] = None

    def _write(self, name: str, sequence: str, offset: int) -> int:
        """Take one turn on the loop device `name`, from `offset` on. Return where the next turn begins."""
        with open(f"/dev/{name}", "rb", buffering=0) as device:
            if _sequence(name) != sequence:
                raise OSError(errno.ESTALE, "another program has attached it anew")
            path = Path(os.fsdecode((_BLOCK / name / "loop/backing_file").read_bytes().removesuffix(b"\n")))
            try:
                with path.open("r+b", buffering=0) as file:
                    # Stay within the device: a file that is being enlarged is cut back if the disk has no
                    # room.
                    size = min(_size(name), os.fstat(file.fileno()).st_size)
                    return self._write_holes(device.fileno(), path, file.fileno(), offset, size)
            finally:
                _set_direct(device.fileno(), is_direct=True)

    def _write_holes(self, device: int, path: Path, file: int, offset: int, size: int) -> int:
        deadline = self._clock.monotonic() + _TURN_SECONDS
        # A block that is in the cache does not count as a hole.
        os.posix_fadvise(file, 0, 0, os.POSIX_FADV_DONTNEED)
        for _ in range(_TURN_BYTES // _STEP_BYTES):
            if offset < size:
                offset = os.lseek(file, offset, os.SEEK_HOLE)
            if offset >= size:
                break
            _set_direct(device, is_direct=False)
            end = min(offset + _STEP_BYTES, size)
            for start, stop in _holes(file, offset, end):
                _make_dirty(file, start, stop)
            sync_paths(path)
            offset = end
            if self._clock.monotonic() >= deadline:
                break
        os.posix_fadvise(file, 0, 0, os.POSIX_FADV_DONTNEED)
        return offset


def _holes(file: int, offset: int, end: int) -> Iterator[tuple[int, int]]:
    """Yield the start and the end of each range of unwritten blocks between `offset` and `end`."""
    while offset < end and (start := os.lseek(file, offset, os.SEEK_HOLE)) < end:
        try:
            offset = min(os.lseek(file, start, os.SEEK_DATA), end)
        except OSError as error:
            if error.errno != errno.ENXIO:
                raise
            offset = end
        # A write may just have filled it.
        if start < offset:
            yield start, offset


def _make_dirty(file: int, start: int, stop: int) -> None:
    start -= start % mmap.PAGESIZE
    with mmap.mmap(file, stop - start, offset=start) as pages:
        # Reading ahead would make large pages, which would also write the blocks around a hole.
        pages.madvise(mmap.MADV_RANDOM)
        address = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(pages)))
        # Python's own call would hold up all other threads while it waits for the disk.
        madvise = ctypes.CDLL(None, use_errno=True).madvise
        if madvise(address, ctypes.c_size_t(stop - start), _MADV_POPULATE_WRITE):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def _set_direct(device: int, *, is_direct: bool) -> None:
    """Switch a loop device to or from direct I/O. The kernel first ends all requests that are under way."""
    try:
        fcntl.ioctl(device, _LOOP_SET_DIRECT_IO, int(is_direct))
    except OSError as error:
        # Not every file system has direct I/O.
        if not is_direct or error.errno != errno.EINVAL:
            raise


def _sequence(name: str) -> str:
    """Return the loop device's sequence number, which changes whenever it gets another file."""
    return (_BLOCK / name / "diskseq").read_text().strip()


def _size(name: str) -> int:
    return int((_BLOCK / name / "size").read_bytes()) * 512


def _write_count(name: str) -> int:
    """Return how many writes the block device has completed."""
    return int((_BLOCK / name / "stat").read_bytes().split()[4])
