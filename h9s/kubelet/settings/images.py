"""The settings that say when unused images are removed. The functions are pure."""

from __future__ import annotations

from dataclasses import dataclass

from h9s.errors import UsageError
from h9s.syntax.durations import parse_duration

#: "all" is every image of the engine, and "pulled" only those that this howbelet has brought there.
SCOPES = ("all", "pulled")
DEFAULT_HIGH_PERCENT = 85
DEFAULT_LOW_PERCENT = 80
DEFAULT_MINIMUM_AGE = "2m"


@dataclass(frozen=True)
class ImageGcPolicy:
    """When unused images are removed: from a disk that is `high_percent` full (100 means never) until it is
    `low_percent` full, but none that came less than `minimum_age_seconds` ago."""

    high_percent: int = DEFAULT_HIGH_PERCENT
    low_percent: int = DEFAULT_LOW_PERCENT
    minimum_age_seconds: float = parse_duration(DEFAULT_MINIMUM_AGE)
    only_pulled: bool = True


def image_gc_policy(*, high: int, low: int, minimum_age: str, scope: str) -> ImageGcPolicy:
    """Return the policy that the howbelet's options ask for. Raises UsageError."""
    if not 0 <= low < high <= 100:
        raise UsageError(
            f"image GC thresholds: the low one ({low}) must be less than the high one ({high}), and both from"
            " 0 to 100"
        )
    if scope not in SCOPES:
        raise UsageError(f"image GC scope: unknown scope {scope!r}; valid scopes are {', '.join(SCOPES)}")
    try:
        seconds = parse_duration(minimum_age)
    except ValueError as error:
        raise UsageError(f"minimum image TTL: {error}") from error
    if seconds < 0:
        raise UsageError(f"minimum image TTL: {minimum_age!r} is negative")
    return ImageGcPolicy(high, low, seconds, only_pulled=scope == "pulled")
