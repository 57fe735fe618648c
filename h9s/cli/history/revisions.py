"""Parses revisions and times: `--at-revision 812`, `--at 10m`, `--from 2026-11-20T10:00Z`."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, TypeVar

import click

from h9s.durations import human_duration, parse_duration
from h9s.errors import CompactedError, UsageError

if TYPE_CHECKING:
    from h9s.client.client import Client

F = TypeVar("F", bound=Callable[..., Any])

_HOW = "write it like 10m (ago) or 2026-11-20T10:00:00Z"


@dataclass(frozen=True)
class PointInTime:
    """A revision, or a time in seconds since 1970. If neither is set, it means now."""

    revision: int = 0
    time: float = 0.0

    @property
    def is_now(self) -> bool:
        """Whether neither is set."""
        return not self.revision and not self.time


NOW = PointInTime()


def past_options(function: F) -> F:
    """Add --at-revision and --at."""
    function = click.option(
        "--at", metavar="TIME", help="As it was then: 10m (ago) or 2026-11-20T10:00:00Z."
    )(function)
    return click.option(
        "--at-revision", type=click.IntRange(min=1), metavar="REVISION", help="As it was at this revision."
    )(function)


def parse_past_options(at_revision: int | None, at: str | None, *, now: float) -> PointInTime:
    """Parse the values of the two options. Raises UsageError."""
    if at_revision is not None and at is not None:
        raise UsageError("give --at-revision or --at, not both")
    if at is not None:
        return PointInTime(time=parse_time(at, now=now))
    return PointInTime(revision=at_revision or 0)


def parse_revision_or_time(text: str, *, now: float) -> PointInTime:
    """Parse a revision (a plain number) or a time. Raises UsageError."""
    if text.isascii() and text.isdigit():
        if int(text) == 0:
            raise UsageError("revisions begin at 1")
        return PointInTime(revision=int(text))
    return PointInTime(time=parse_time(text, now=now))


def parse_time(text: str, *, now: float, may_be_ahead: bool = False) -> float:
    """Parse `10m` (before `now`) or an RFC 3339 time; return seconds since 1970.

    A time without an offset is in the local time zone. Raises UsageError, also for a time after `now` unless
    it `may_be_ahead`.
    """
    time = _ago(text, now)
    if time is None:
        try:
            time = datetime.fromisoformat(text.strip()).astimezone(UTC).timestamp()
        except (ValueError, OverflowError) as error:
            raise UsageError(f"{text!r} is not a time: {_HOW}") from error
    if time > now and not may_be_ahead:
        raise UsageError(f"{text!r} lies in the future")
    if time <= 0:
        raise UsageError(f"{text!r} is too long ago")
    return time


def _ago(text: str, now: float) -> float | None:
    if not text.strip()[-1:].isalpha() or text.strip()[-1:] == "Z":
        return None
    try:
        return now - parse_duration(text)
    except ValueError:
        return None


async def revision_at(client: Client, point: PointInTime) -> int:
    """Return the revision of a point in time; 0 means now. Raises CompactedError, HistoryNotHeldError."""
    return await client.history.revision_at(point.time) if point.time else point.revision


async def revision_since(client: Client, point: PointInTime) -> int:
    """Return the first revision to compare: as `revision_at`, but 1 if the cluster is younger. Raises
    CompactedError if the cluster no longer has that revision."""
    try:
        return await revision_at(client, point)
    except CompactedError:
        if (await client.cluster_status()).compact_revision:
            raise
        return 1


def format_time(time: float, *, now: float) -> str:
    """Return `2026-11-20T10:00:00Z (3m12s ago)`."""
    stamp = datetime.fromtimestamp(time, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    return f"{stamp} ({human_duration(now - time)} ago)"
