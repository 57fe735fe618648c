"""Waits for a condition."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable

from h9s.clock import Clock, SystemClock
from h9s.errors import TimeoutExpiredError

_SYSTEM_CLOCK = SystemClock()


async def wait_until(
    check: Callable[[], Awaitable[str]],
    *,
    what: str,
    timeout: float,
    interval: float = 0.05,
    watch: Callable[[], None] | None = None,
    on_missing: Callable[[str], None] | None = None,
    clock: Clock = _SYSTEM_CLOCK,
) -> float:
    """Repeat `check` until nothing is missing, and return the seconds that it took.

    `check` returns a text that says what is still missing, or "". `on_missing` gets that text whenever it
    changes. `watch` is called after each failed check, and raises an error if waiting is useless.

    After `timeout`, raises TimeoutExpiredError with `what` and the last text. The last check always begins
    after the timeout, even if the machine was paused.
    """
    begin = checked_at = clock.monotonic()
    reported = ""
    while missing := await check():
        if watch is not None:
            watch()
        if on_missing is not None and missing != reported:
            on_missing(missing)
            reported = missing
        if checked_at - begin > timeout:
            raise TimeoutExpiredError(f"{what}: timed out after {timeout:.0f} s, waiting for {missing}")
        await asyncio.sleep(interval)
        checked_at = clock.monotonic()
    return clock.monotonic() - begin


def becomes_true(
    condition: Callable[[], object], *, timeout: float, interval: float = 0.02, clock: Clock = _SYSTEM_CLOCK
) -> bool:
    """Block until the condition holds, but no longer than `timeout` seconds; return whether it does."""
    deadline = clock.monotonic() + timeout
    while not condition():
        if clock.monotonic() >= deadline:
            return False
        time.sleep(interval)
    return True


async def until_readable(descriptor: int) -> None:
    """Wait until a pipe or socket has something to read, or has ended."""
    loop = asyncio.get_running_loop()
    ready = asyncio.Event()
    loop.add_reader(descriptor, ready.set)
    try:
        await ready.wait()
    finally:
        loop.remove_reader(descriptor)
