"""Runs blocking file operations in threads, in steps between which the caller can be cancelled."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Generator
from contextlib import closing
from typing import TypeVar, TypeVarTuple

from h9s.concurrency.tasks import shielded

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")


async def in_thread(function: Callable[[*Arguments], T], *arguments: *Arguments) -> T:
    """Run a function in a thread, and return its result.

    Unlike with `asyncio.to_thread`, a cancelled caller waits for the function's end, so that it can close and
    delete the files that the function uses.
    """
    call = asyncio.get_running_loop().run_in_executor(None, function, *arguments)
    try:
        return await shielded(call)
    except asyncio.CancelledError:
        await asyncio.gather(call, return_exceptions=True)
        raise


async def steps_in_thread(steps: Generator[T, None, None]) -> AsyncGenerator[T, None]:
    """Yield what a blocking generator yields, and close it at the end."""

    def step() -> list[T]:
        """Return a list with the next item, or an empty list at the end. StopIteration cannot pass through a
        future."""
        for item in steps:
            return [item]
        return []

    with closing(steps):
        while items := await in_thread(step):
            yield items[0]
