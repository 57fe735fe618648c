"""Writes lines to a file that is rotated by size, in a thread of its own.

The event loop only appends to a queue. If the disk is full or too slow, lines are lost and counted.
"""

from __future__ import annotations

import itertools
import logging
import os
import threading
from collections import deque
from collections.abc import Callable
from pathlib import Path

from prometheus_client import Counter

logger = logging.getLogger(__name__)

#: Lines that arrive within this time share one write.
_BATCH_SECONDS = 0.2
_MAX_QUEUED_BYTES = 8 << 20
_STOP_SECONDS = 1.0


class RotatingWriter:
    """A queue of lines that a thread writes to a file.

    One thread may call `append`, between `start` and `stop`.
    """

    def __init__(
        self,
        path: Path,
        *,
        max_bytes: int,
        max_files: int,
        name: str,
        lost_lines: Counter,
        describe_loss: Callable[[int], bytes],
    ) -> None:
        """Prepare the writer, without starting its thread.

        `max_bytes` limits one file, and `max_files` counts the current one too. `name` is for messages.
        `describe_loss` makes the line that tells readers of the file how many lines are missing.
        """
        self._path = path
        self._max_bytes = max_bytes
        self._max_files = max_files
        self._name = name
        self._lost_lines = lost_lines
        self._describe_loss = describe_loss
        self._queue: deque[bytes] = deque()
        self._stopping = threading.Event()
        # A daemon, so that a disk that hangs does not keep the process from ending.
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)
        # Each counter only grows, and only one of the two threads changes it.
        # The caller's thread counts the bytes that it has queued, and the lines for which there was no room.
        self._appended_bytes = self._dropped = 0
        # The writing thread counts the bytes that it has taken from the queue, the lines that it could not
        # write, and the lost lines that it has reported in the file.
        self._taken_bytes = self._failed = self._reported = 0
        self._last_error = ""

    def start(self) -> None:
        """Start the thread."""
        self._thread.start()

    def stop(self) -> None:
        """Write what is queued, waiting for a second at most."""
        self._stopping.set()
        self._thread.join(_STOP_SECONDS)

    def append(self, line: bytes) -> None:
        """Queue a line, with its line feed. This never waits or fails."""
        if self._appended_bytes - self._taken_bytes > _MAX_QUEUED_BYTES:
            self._dropped += 1
            self._lost_lines.inc()
        else:
            self._appended_bytes += len(line)
            self._queue.append(line)

    def _run(self) -> None:
        while not self._stopping.wait(_BATCH_SECONDS):
            self.write_queued()
        self.write_queued()

    def write_queued(self) -> None:
        """Write all queued lines as one batch. The writer's thread calls this regularly."""
        lines = [self._queue.popleft() for _ in range(len(self._queue))]
        if not lines:
            return
        batch = b"".join(lines)
        lost = self._dropped + self._failed - self._reported
        try:
            self._write(batch + self._describe_loss(lost) if lost else batch)
        except OSError as error:
            self._failed += len(lines)
            self._lost_lines.inc(len(lines))
            if str(error) != self._last_error:
                self._last_error = str(error)
                logger.error("cannot write the %s %s, lines are lost: %s", self._name, self._path, error)
        else:
            self._reported += lost
            self._last_error = ""
            if lost:
                logger.warning("the %s %s has lost %d lines", self._name, self._path, lost)
        self._taken_bytes += len(batch)

    def _write(self, batch: bytes) -> None:
        """Append a batch to the file. The file is opened for each batch, so others may move or delete it."""
        path = self._path
        path.parent.mkdir(mode=0o700, exist_ok=True)
        size = path.stat().st_size if path.is_file() else 0
        if size > 0 and size + len(batch) > self._max_bytes:
            self._rotate()
        descriptor = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
        try:
            written = os.write(descriptor, batch)
            if written < len(batch):
                # Half a line would spoil the next one too.
                os.ftruncate(descriptor, os.fstat(descriptor).st_size - written)
                raise OSError("the disk is full")
        finally:
            os.close(descriptor)

    def _rotate(self) -> None:
        """Rename `NAME` to `NAME.1`, and so on, and delete the oldest file."""
        path = self._path
        files = [path, *(path.with_name(f"{path.name}.{n}") for n in range(1, self._max_files))]
        files[-1].unlink(missing_ok=True)
        for newer, older in reversed(list(itertools.pairwise(files))):
            if newer.exists():
                newer.rename(older)
