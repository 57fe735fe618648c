"""Reads and follows a container's log in rotated files.

A log may have tens of megabytes, which take seconds to read: so threads read it, a block of lines at a
time.
"""

from __future__ import annotations

import asyncio
import os
from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import BinaryIO

from h9s.kubelet.runtime.interface import LogOptions

#: How often to look for more while following.
_POLL_SECONDS = 0.1
#: How much is handed over at a time, in bytes: whole lines, so it may be one line more.
_BLOCK = 64 * 1024


#: Formats one line of a file, or returns None to skip it. Lines come in their order.
Formatter = Callable[[bytes], bytes | None]


async def read_log(
    files: Sequence[Path],
    formatter: Formatter,
    options: LogOptions,
    *,
    has_ended: Callable[[], Awaitable[bool]],
) -> AsyncGenerator[bytes, None]:
    """Yield a log, in blocks of whole lines.

    `files` has the newest first; rotation renames each to the next. `has_ended` returns whether nothing more
    will be written, so that following ends.
    """
    with _RotatedFile(files) as file:
        if options.tail_lines is None:
            kept = _formatted(file.new_lines(), formatter)
        else:
            kept = iter(await asyncio.to_thread(_tail, file.new_lines(), formatter, options))
        while block := await asyncio.to_thread(_next_block, kept):
            yield block
        while options.follow:
            # This is asked before reading, so that the last lines are not missed.
            is_last_round = await has_ended()
            fresh = _formatted(file.new_lines(), formatter)
            while block := await asyncio.to_thread(_next_block, fresh):
                yield block
            if is_last_round:
                return
            await asyncio.sleep(_POLL_SECONDS)


def _tail(lines: Iterator[bytes], formatter: Formatter, options: LogOptions) -> Iterable[bytes]:
    if options.since is not None:
        # The formatter skips the lines before `since`, so it has to run before the last ones are picked.
        return deque(_formatted(lines, formatter), options.tail_lines)
    # Without `since`, the last lines are picked first, so that only they are decoded.
    return list(_formatted(deque(lines, options.tail_lines), formatter))


def _next_block(pieces: Iterator[bytes]) -> bytes:
    """Return the next block of lines, which is empty at the end."""
    block = bytearray()
    for piece in pieces:
        block += piece
        if len(block) >= _BLOCK:
            break
    return bytes(block)


def _formatted(lines: Iterable[bytes], formatter: Formatter) -> Iterator[bytes]:
    for line in lines:
        piece = formatter(line)
        if piece is not None:
            yield piece


class _RotatedFile:
    """Reads the oldest file first, and continues with the next newer one."""

    def __init__(self, files: Sequence[Path]) -> None:
        """Create the reader. `files` has the newest first."""
        self._files = files
        self._file: BinaryIO | None = None

    def __enter__(self) -> _RotatedFile:
        self._file = self._open_after(None)
        return self

    def __exit__(self, *_: object) -> None:
        if self._file is not None:
            self._file.close()

    def new_lines(self) -> Iterator[bytes]:
        """Yield all whole lines that were not read yet."""
        while True:
            if self._file is None:
                self._file = self._open_after(None)
            if self._file is None:
                return
            # This is checked before reading. Nothing is written to a file after it was renamed, so a file
            # that was not the newest by then is read to its real end.
            is_newest = _is_at(self._file, self._files[0])
            while (line := self._file.readline()).endswith(b"\n"):
                yield line
            if is_newest or (following := self._open_after(self._file)) is None:
                # `line` is empty or still lacks its end. Go back to its start, to read it whole next time.
                self._file.seek(-len(line), 1)
                return
            self._file.close()
            self._file = following

    def _open_after(self, current: BinaryIO | None) -> BinaryIO | None:
        """Open the next newer file after `current`, or the oldest one if `current` is None or was deleted.
        Return None if there is none."""
        # Open the newest first: a file that is renamed meanwhile is found twice, never missed.
        opened = [file for path in self._files if (file := _open(path)) is not None]
        positions = [
            place
            for place, file in enumerate(opened)
            if current is not None and os.path.sameopenfile(file.fileno(), current.fileno())
        ]
        # The newer file comes one place earlier. -1 means that there is none.
        wanted = positions[0] - 1 if positions else len(opened) - 1
        for place, file in enumerate(opened):
            if place != wanted:
                file.close()
        return opened[wanted] if wanted >= 0 else None


def _open(path: Path) -> BinaryIO | None:
    try:
        return path.open("rb")
    except (FileNotFoundError, NotADirectoryError):
        return None


def _is_at(file: BinaryIO, path: Path) -> bool:
    try:
        return os.path.samestat(path.stat(), os.fstat(file.fileno()))
    except (FileNotFoundError, NotADirectoryError):
        # The log is being rotated, or the container is gone.
        return True
