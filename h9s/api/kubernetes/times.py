"""Times as Kubernetes writes them: RFC 3339 in UTC, with whole seconds or with microseconds."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from functools import lru_cache

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
#: The first second of the year 1 and the last of the year 9999, as Unix times.
_FIRST_SECOND = -62135596800
_LAST_SECOND = 253402300799


@lru_cache(maxsize=4096)
def format_time(seconds: int) -> str:
    """Format a time as `2024-05-01T10:00:00Z`.

    A time outside the years 1 to 9999 becomes the nearest one inside.
    """
    moment = EPOCH + timedelta(seconds=min(max(seconds, _FIRST_SECOND), _LAST_SECOND))
    return moment.isoformat().replace("+00:00", "Z")


def format_micro_time(seconds: int, nanos: int) -> str:
    """Format a time as `2024-05-01T10:00:00.000000Z`. Go clients refuse any other number of digits."""
    carried, micros = divmod(nanos // 1000, 1_000_000)
    return f"{format_time(seconds + carried)[:-1]}.{micros:06}Z"
