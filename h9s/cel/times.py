"""CEL's timestamps and durations, exact to the nanosecond."""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, timezone, tzinfo

from h9s.cel.errors import EvaluationError
from h9s.syntax.time_zones import find_zone

SECOND = 10**9
_UNITS = {
    "ns": 1,
    "us": 10**3,
    # The micro sign and the Greek letter mu look alike, but are two characters.
    "µs": 10**3,
    "μs": 10**3,
    "ms": 10**6,
    "s": SECOND,
    "m": 60 * SECOND,
    "h": 3600 * SECOND,
}
#: OpenAPI's format `duration` also has units in words. These are their prefixes.
_UNIT_WORDS = {
    "nano": 1,
    "micro": 10**3,
    "milli": 10**6,
    "sec": SECOND,
    "min": 60 * SECOND,
    "h": 3600 * SECOND,
    "d": 24 * 3600 * SECOND,
    "w": 7 * 24 * 3600 * SECOND,
}
_DURATION_PART = re.compile(r"([0-9]{1,30}(?:\.[0-9]{0,30})?|\.[0-9]{1,30})([a-zµμ]+)")
_TIMESTAMP = re.compile(
    r"(\d{4}-\d\d-\d\d)(?:T(\d\d:\d\d:\d\d)(?:\.(\d+))?(Z|[+-]\d\d:\d\d))?", re.ASCII | re.IGNORECASE
)
_OFFSET = re.compile(r"([+-]?)([01]?[0-9]|2[0-3]):([0-5][0-9])")
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
#: The seconds of the years 1 to 9999.
_YEARS = range(-62135596800, 253402300800)


@dataclass(frozen=True, order=True, slots=True)
class Duration:
    """A length of time, whose nanoseconds fit into 64 bits."""

    nanoseconds: int

    def __post_init__(self) -> None:
        if not -(2**63) <= self.nanoseconds < 2**63:
            raise EvaluationError("duration overflow")

    @classmethod
    def parse(cls, text: str, *, words: bool = False) -> Duration:
        """Parse Go's notation, such as `1h30m` or `-1.5s`, and with `words` also `1d` or `2 weeks`.

        Raises EvaluationError.
        """
        if words:
            text = text.replace(" ", "")
        start = position = 1 if text[:1] in ("+", "-") else 0
        if text[start:] == "0":
            return cls(0)
        total = 0
        while (part := _DURATION_PART.match(text, position)) and (unit := _unit(part[2], words)):
            whole, _, fraction = part[1].partition(".")
            # This avoids floats: "1.5s" is 15 * SECOND // 10.
            total += int(whole + fraction) * unit // 10 ** len(fraction)
            position = part.end()
        if position == start or position != len(text):
            raise EvaluationError(f"{text[:80]!r} is not a duration: write it like 90s or 1h30m")
        return cls(-total if text[0] == "-" else total)

    def __str__(self) -> str:
        seconds, rest = divmod(abs(self.nanoseconds), SECOND)
        return f"{'-' if self.nanoseconds < 0 else ''}{seconds}{_fraction(rest)}s"


@dataclass(frozen=True, order=True, slots=True)
class Timestamp:
    """A point in time."""

    #: The nanoseconds since 1970.
    nanoseconds: int

    def __post_init__(self) -> None:
        if self.nanoseconds // SECOND not in _YEARS:
            raise EvaluationError("timestamp overflow")

    @classmethod
    def parse(cls, text: str) -> Timestamp:
        """Parse a time in RFC 3339, or a date alone. Raises EvaluationError."""
        match = _TIMESTAMP.fullmatch(text)
        if match is None:
            raise EvaluationError(f"{text[:80]!r} is not a timestamp: write it like 2030-01-31T12:00:00Z")
        date, time, fraction, zone = match.groups("")
        try:
            moment = datetime.fromisoformat(f"{date}T{time or '00:00:00'}{zone.upper() or 'Z'}")
        except ValueError as error:
            raise EvaluationError(f"{text[:80]!r} is not a timestamp: {error}") from None
        return cls((moment - _EPOCH) // timedelta(seconds=1) * SECOND + int(fraction[:9].ljust(9, "0")))

    def local(self, zone: str = "") -> datetime:
        """Return the time in a zone that is given by name or as an offset (`-08:00`), by default in UTC."""
        try:
            return (_EPOCH + timedelta(microseconds=self.nanoseconds // 1000)).astimezone(_zone(zone))
        except OverflowError:
            raise EvaluationError("timestamp overflow") from None

    def __str__(self) -> str:
        return f"{self.local().isoformat()[:19]}{_fraction(self.nanoseconds % SECOND)}Z"


def _unit(name: str, words: bool) -> int:
    """Return the length of a unit in nanoseconds, or 0 if there is no such unit."""
    if name in _UNITS or not words:
        return _UNITS.get(name, 0)
    return next((unit for start, unit in _UNIT_WORDS.items() if name.startswith(start)), 0)


def _fraction(nanoseconds: int) -> str:
    return f".{nanoseconds:09}".rstrip("0") if nanoseconds else ""


def _zone(name: str) -> tzinfo:
    if not name:
        return UTC
    if offset := _OFFSET.fullmatch(name):
        distance = timedelta(hours=int(offset[2]), minutes=int(offset[3]))
        return timezone(-distance if offset[1] == "-" else distance)
    if zone := find_zone(name):
        return zone
    raise EvaluationError(f"unknown time zone {name[:80]!r}")
