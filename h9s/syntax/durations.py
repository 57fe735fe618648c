"""Formats and parses durations.

The format is kubectl's: at most two units, coarser for longer times (`45s`, `3m12s`, `17m`, `5h20m`, `2d4h`,
`400d`). The parser reads Go's notation (`90s`, `1h30m`, `1.5h`, `250ms`).
"""

from __future__ import annotations

import re
from functools import lru_cache

MINUTE = 60
HOUR = 60 * MINUTE
DAY = 24 * HOUR
YEAR = 365 * DAY

#: (below this many seconds, the unit, the smaller unit that is shown beside it), shortest first.
_STEPS: tuple[tuple[float, tuple[int, str], tuple[int, str] | None], ...] = (
    (2 * MINUTE, (1, "s"), None),
    (10 * MINUTE, (MINUTE, "m"), (1, "s")),
    (3 * HOUR, (MINUTE, "m"), None),
    (8 * HOUR, (HOUR, "h"), (MINUTE, "m")),
    (2 * DAY, (HOUR, "h"), None),
    (8 * DAY, (DAY, "d"), (HOUR, "h")),
    (2 * YEAR, (DAY, "d"), None),
    (8 * YEAR, (YEAR, "y"), (DAY, "d")),
    (float("inf"), (YEAR, "y"), None),
)

_UNITS = {
    "ns": 1e-9,
    "us": 1e-6,
    "µs": 1e-6,
    "ms": 1e-3,
    "s": 1.0,
    "m": float(MINUTE),
    "h": float(HOUR),
    "d": float(DAY),
}
_PART = re.compile(r"(\d+\.?\d*|\.\d+)(ns|us|µs|ms|s|m|h|d)")


def human_duration(seconds: float) -> str:
    """Format a duration for a table.

    The clocks of two machines differ a little. So less than two seconds in the future counts as now, and more
    is `<invalid>`.
    """
    if seconds < 0:
        return "<invalid>" if seconds <= -2 else "0s"
    whole = int(seconds)
    # Seconds are not shown from ten minutes on. Dropping them here lets many rows share one cache entry.
    return _format(whole if whole < 10 * MINUTE else whole - whole % MINUTE)


@lru_cache(maxsize=4096)
def _format(whole: int) -> str:
    unit, smaller = next((unit, smaller) for limit, unit, smaller in _STEPS if whole < limit)
    unit_seconds, unit_letter = unit
    text = f"{whole // unit_seconds}{unit_letter}"
    if smaller is not None:
        smaller_seconds, smaller_letter = smaller
        rest = whole % unit_seconds // smaller_seconds
        if rest:
            text += f"{rest}{smaller_letter}"
    return text


def exact_duration(seconds: float) -> str:
    """Format a duration so that `parse_duration` reads it back, to the millisecond."""
    hours, rest = divmod(round(abs(seconds), 3), HOUR)
    minutes, rest = divmod(rest, MINUTE)
    parts = (f"{hours:.0f}h", f"{minutes:.0f}m", f"{round(rest, 3):g}s")
    text = "".join(part for part in parts if part[:-1] != "0") or "0s"
    return f"-{text}" if seconds < 0 else text


def parse_duration(text: str) -> float:
    """Parse `1h30m`, `500ms` or a plain number of seconds; return seconds. Raises ValueError."""
    body = text.strip()
    sign = 1.0
    if body[:1] in ("-", "+"):
        sign = -1.0 if body[0] == "-" else 1.0
        body = body[1:]
    if body.isascii() and body.isdigit():
        return sign * float(body)
    position = 0
    total = 0.0
    while match := _PART.match(body, position):
        total += float(match[1]) * _UNITS[match[2]]
        position = match.end()
    if position == 0 or position != len(body):
        raise ValueError(f"{text!r} is not a duration: use a value such as 90s, 5m or 1h30m")
    return sign * total
