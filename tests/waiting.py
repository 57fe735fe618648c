"""How tests wait for a condition.

A time-out only ends what hangs, and grows on a slow machine: it is `TIMEOUT_SECONDS`, or `scaled(seconds)`.
One that the test wants to run out is `expiring(seconds)`.
"""

from __future__ import annotations

import asyncio
import inspect
import time
from collections.abc import Awaitable, Callable
from typing import Any, Literal, TypeVar, overload

from cluster.slowness import scaled

T = TypeVar("T")

#: How long anything may take. It promises nothing, and only ends what hangs.
TIMEOUT_SECONDS = scaled(150)


def expiring(seconds: float) -> float:
    """Mark a time-out that is meant to run out. It is the same on every machine."""
    return seconds


@overload
async def until(condition: Callable[[], Awaitable[T | None]], *, seconds: float = ...) -> T: ...
@overload
async def until(condition: Callable[[], T | None], *, seconds: float = ...) -> T: ...
async def until(condition: Callable[[], Any], *, seconds: float = TIMEOUT_SECONDS) -> Any:
    """Return the first true result of a function or coroutine function. Raises TimeoutError. The time is the
    event loop's, which may be virtual."""
    now = asyncio.get_running_loop().time
    begin = now()
    async with asyncio.timeout(seconds):
        while True:
            asks_others = inspect.isawaitable(found := condition())
            if found := await found if asks_others else found:
                return found
            # Asking takes the processor from what is awaited, so a long wait asks less often.
            least = 0.02 if asks_others else 0.005
            await asyncio.sleep(min(max((now() - begin) / 10, least), 4 * least))


def block_until(condition: Callable[[], T | Literal[False] | None], *, seconds: float = TIMEOUT_SECONDS) -> T:
    """`until` without an event loop."""
    deadline = time.monotonic() + seconds
    while True:
        asked = time.monotonic()
        if found := condition():
            return found
        if asked > deadline:
            raise TimeoutError(f"{condition} did not hold within {seconds:g} s")
        # A condition that runs a program leaves the processor to others twice as long as it has had it.
        time.sleep(min(max(2 * (time.monotonic() - asked), 0.01), 0.5))


async def until_in_thread(condition: Callable[[], T | None]) -> T:
    """`until` for a condition that blocks."""
    return await until(lambda: asyncio.to_thread(condition))
