"""Reads a container's log, as its shim has written it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator
from pathlib import Path

from h9s.kubelet.runtime import log_files
from h9s.kubelet.runtime.interface import LogOptions
from h9s.kubelet.runtime.timestamps import parse_seconds


class LineFormatter:
    """Formats the lines of a log file, in their order."""

    def __init__(self, options: LogOptions) -> None:
        self._options = options
        #: Streams whose last line is incomplete.
        self._unfinished: set[bytes] = set()

    def format(self, line: bytes) -> bytes | None:
        """Return the formatted line, or None if it is too old. A partial line (P) has no line end, and its
        continuation has no time stamp."""
        moment, _, rest = line.rstrip(b"\n").partition(b" ")
        stream, _, rest = rest.partition(b" ")
        tag, _, text = rest.partition(b" ")
        begins_line = stream not in self._unfinished
        if tag == b"P":
            self._unfinished.add(stream)
        else:
            self._unfinished.discard(stream)
        if self._options.since is not None and parse_seconds(moment.decode("ascii")) < self._options.since:
            return None
        ended = text if tag == b"P" else text + b"\n"
        return moment + b" " + ended if self._options.timestamps and begins_line else ended


def read_log(directory: Path, options: LogOptions) -> AsyncGenerator[bytes, None]:
    """Yield the log in a container's directory, in blocks of whole lines. Following ends when the container
    has ended and everything is read, or when the directory is gone."""

    async def has_ended() -> bool:
        return await asyncio.to_thread(_has_ended, directory)

    files = (directory / "log", directory / "log.1")
    return log_files.read_log(files, LineFormatter(options).format, options, has_ended=has_ended)


def _has_ended(directory: Path) -> bool:
    return (directory / "exit.json").exists() or not directory.exists()
