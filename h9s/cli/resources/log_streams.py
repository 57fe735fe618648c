"""Reads one log, line by line, for `howbectl logs` and `howbectl stack logs`."""

from __future__ import annotations

import asyncio
import re
import sys
from collections.abc import Callable, Sequence
from datetime import datetime
from functools import lru_cache
from typing import TYPE_CHECKING, TypeAlias

from h9s._pb import api_pb2
from h9s._pb.saved_logs_pb2 import ReadSavedLogRequest, SavedLog
from h9s.errors import UnavailableError

if TYPE_CHECKING:
    from h9s.client.client import Client

#: A function that prints lines. Only the last line of a log may lack its line end.
WriteLines: TypeAlias = Callable[[Sequence[bytes]], None]

#: The pause before a broken log stream is opened again, in seconds.
_RETRY_SECONDS = 0.25
#: The timestamp at the start of a line. Its groups are the second, its fraction, and the time zone.
_STAMPED = re.compile(rb"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?(Z|[+-]\d\d:\d\d) ")
#: How long before the last line a resumed stream starts, in seconds: the clocks of machines differ.
_OVERLAP = 60.0


def write_lines(prefix: bytes, lines: Sequence[bytes]) -> None:
    """Print lines on stdout at once, each after the prefix."""
    if lines:
        sys.stdout.buffer.write(b"".join(prefix + line for line in lines))
        sys.stdout.buffer.flush()


async def read_log(client: Client, request: api_pb2.LogsRequest, lines: LogLines, write: WriteLines) -> None:
    """Pass a log through `lines` to `write`. Raises UnavailableError if the connection breaks."""
    async for response in client.logs(request):
        write(lines.feed(response.data))
    write(lines.end())


async def follow_log(
    client: Client, request: api_pb2.LogsRequest, lines: LogLines, write: WriteLines, *, patience: float
) -> None:
    """Do what `read_log` does, but continue through another replica if the connection breaks, without losing
    or repeating a line. This changes `request`. Raises UnavailableError if the connection stays broken for
    `patience` seconds."""
    # The timestamps tell which lines of a resumed stream were printed already.
    request.timestamps = True
    broken_since: float | None = None
    while True:
        try:
            async for response in client.logs(request):
                broken_since = None
                write(lines.feed(response.data))
        except UnavailableError:
            _resume(request, lines, client.clock.wall())
            now = client.clock.monotonic()
            broken_since = now if broken_since is None else broken_since
            if now - broken_since > patience:
                raise
            await asyncio.sleep(_RETRY_SECONDS)
        else:
            write(lines.end())
            return


def _resume(request: api_pb2.LogsRequest, lines: LogLines, now: float) -> None:
    back = lines.resume(now)
    if back is not None:
        request.ClearField("tail_lines")
        request.ClearField("since_ms")
        request.since_seconds = back


async def read_saved_log(
    client: Client, saved: SavedLog, options: api_pb2.LogsRequest, since: float
) -> bytes:
    """Return the text of a saved log, with the namespace, the timestamps and the tail that `options` asks
    for. `since` is in seconds since 1970."""
    request = ReadSavedLogRequest(
        namespace=options.namespace,
        pod=saved.pod,
        node_name=saved.node_name,
        id=saved.id,
        timestamps=options.timestamps,
        tail_lines=options.tail_lines if options.HasField("tail_lines") else None,
        since_ms=int(1000 * since),
    )
    text = (await client.read_saved_log(request)).data
    # A crash may have cut the last line, and the next log must not continue it.
    return text.removesuffix(b"\n") + b"\n" if text else b""


class LogLines:
    """Splits a log stream with timestamps into lines, and drops lines that were printed before the stream
    broke.

    Only whole lines are printed: a stream may break anywhere.
    """

    def __init__(self, *, keep_timestamps: bool, since: float = 0.0, until: float | None = None) -> None:
        """Leave out the lines before `since` and after `until`, which are in seconds since 1970."""
        self._until = None if until is None else int(until * 1e9)
        self._keep_timestamps = keep_timestamps
        self._partial = b""
        #: The time of the last returned line, in nanoseconds since 1970; 0 before the first.
        self._last = 0
        #: Lines up to this time are dropped.
        self._resumed_at = int(since * 1e9) - 1

    def feed(self, data: bytes) -> list[bytes]:
        """Return the lines that this chunk completes, each with its line end."""
        *lines, self._partial = (self._partial + data).split(b"\n")
        return [line for raw in lines if (line := self._accept(raw + b"\n")) is not None]

    def end(self) -> list[bytes]:
        """Return what is left of an incomplete line at the end of the log."""
        rest, self._partial = self._partial, b""
        line = self._accept(rest) if rest else None
        return [] if line is None else [line]

    def resume(self, now: float) -> int | None:
        """Prepare for a new stream after one broke at `now` (seconds since 1970).

        Returns how many seconds back the new stream must begin. None means that no line was printed yet, so
        the original request can be repeated.
        """
        self._partial = b""
        self._resumed_at = max(self._resumed_at, self._last)
        if not self._last:
            return None
        return int(max(0.0, now - self._last / 1e9) + _OVERLAP)

    def _accept(self, line: bytes) -> bytes | None:
        match = _STAMPED.match(line)
        if match is None:
            return line
        moment = _nanoseconds(match)
        if moment <= self._resumed_at:
            return None
        if self._until is not None and moment > self._until:
            return None
        self._last = max(self._last, moment)
        return line if self._keep_timestamps else line[match.end() :]


def _nanoseconds(match: re.Match[bytes]) -> int:
    return _second(match[1], match[3]) * 1_000_000_000 + int((match[2] or b"0").ljust(9, b"0"))


@lru_cache(maxsize=16)
def _second(moment: bytes, zone: bytes) -> int:
    """Convert a timestamp to seconds since 1970. The result is cached, because many lines have the same
    second."""
    return int(datetime.fromisoformat((moment + zone.replace(b"Z", b"+00:00")).decode("ascii")).timestamp())
