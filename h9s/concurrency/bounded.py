"""Makes one call for each of many objects, a few at a time.

A call's deadline also runs while it waits behind others, so thousands that start together all time out.
"""

from __future__ import annotations

from collections.abc import Awaitable, Iterator
from typing import TypeVar

T = TypeVar("T")

MAX_CALLS = 32
#: The limit for watches is higher than that for calls, because a watch runs until its object changes.
MAX_WATCHES = 256


async def gather_bounded(calls: Iterator[Awaitable[T]], *, limit: int = MAX_CALLS) -> list[T]:
    """Return the results in order, with at most `limit` calls running.

    The first error cancels the running ones and is raised. `calls` must make each call only when asked for
    it, as a generator does.
    """
    import asyncio

    # All workers take their next call from this one iterator.
    numbered = enumerate(calls)
    results: dict[int, T] = {}

    async def work() -> None:
        for index, call in numbered:
            results[index] = await call

    workers = [asyncio.create_task(work()) for _ in range(limit)]
    try:
        await asyncio.gather(*workers)
    finally:
        for worker in workers:
            worker.cancel()
        await asyncio.gather(*workers, return_exceptions=True)
    return [results[index] for index in range(len(results))]
