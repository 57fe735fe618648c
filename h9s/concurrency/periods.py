"""Periodic tasks that wake together (timer coalescing).

To wake a process that sleeps costs more than most of what it does then. So tasks that look at something every
second or so do it at the same moments.
"""

from __future__ import annotations

import asyncio
import math

#: A timer may fire this much too early. The multiple of the period that it was set for then counts as past.
_EARLY_SECONDS = 0.005


async def sleep_until_next(period: float) -> None:
    """Sleep until the event loop's clock shows a multiple of `period`, for half a period at least."""
    await asyncio.sleep(until_next(period, now=asyncio.get_running_loop().time()))


def until_next(period: float, *, now: float) -> float:
    """Return the seconds from `now` to the first multiple of `period` that is at least half a period away."""
    return period * (math.floor(now / period + 0.5) + 1) - now


def until_beat(period: float, *, now: float) -> float:
    """Return the seconds from `now` to the next multiple of `period`, for work that must not be late.

    Unlike with `until_next`, that is never noticeably more than a period. By the wall clock, these moments
    are the same on all machines.
    """
    return period - (now + _EARLY_SECONDS) % period + _EARLY_SECONDS
