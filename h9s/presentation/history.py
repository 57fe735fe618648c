"""Points in the history as people write them: `812`, `10m`, `2026-11-20T10:00Z`. Pure."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, datetime

from h9s._pb import coordination_pb2, core_pb2
from h9s.api.kinds import kind_of
from h9s.errors import UsageError
from h9s.syntax.durations import parse_duration

#: Groups and kinds that change all the time and say little about the cluster.
FREQUENT_KINDS = frozenset(
    (kind.group, kind.kind) for kind in map(kind_of, (core_pb2.Event, coordination_pb2.Lease))
)
_MAX_DIGITS = 18
_HOW = "use a value such as 10m (ago) or 2026-11-20T10:00:00Z"


@dataclass(frozen=True)
class PointInTime:
    """A revision, or a time in seconds since 1970. If neither is set, it means now."""

    revision: int = 0
    time: float = 0.0

    @property
    def is_now(self) -> bool:
        """Whether neither a revision nor a time is set."""
        return not self.revision and not self.time


NOW = PointInTime()


def parse_revision_or_time(text: str, *, now: float) -> PointInTime:
    """Parse a revision (a plain number) or a time. Raises UsageError."""
    if text.isascii() and text.isdigit():
        if len(text) > _MAX_DIGITS:
            raise UsageError(f"a revision has at most {_MAX_DIGITS} digits")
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
        raise UsageError(f"{text!r} is in the future")
    if time <= 0:
        raise UsageError(f"{text!r} is too long ago")
    return time


def _ago(text: str, now: float) -> float | None:
    """Return the time that a duration such as `10m` lies before `now`, or None if the text is no duration. A
    final `Z` marks a timestamp."""
    if not text.strip()[-1:].isalpha() or text.strip()[-1:] == "Z":
        return None
    try:
        return now - parse_duration(text)
    except ValueError:
        return None
