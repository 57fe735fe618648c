"""Streams of bytes, and the tasks that copy between them."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Coroutine
from contextlib import asynccontextmanager
from typing import Any, TypeVar, cast

from h9s.client.http.streams import ByteStream
from h9s.concurrency.tasks import cancel_and_wait

T = TypeVar("T")


class ProtocolError(Exception):
    """The client broke the protocol of its connection. The text says how."""


async def copy(source: ByteStream, destination: ByteStream) -> None:
    """Copy until `source` ends, no faster than `destination` takes it."""
    while data := await source.read():
        await destination.write(data)


async def discard(source: ByteStream) -> None:
    """Read until `source` ends."""
    while await source.read():
        pass


@asynccontextmanager
async def running(*work: Coroutine[Any, Any, T]) -> AsyncIterator[list[asyncio.Task[T]]]:
    """Run tasks until the `with` block ends, and cancel them then. The block must check them for errors."""
    tasks = [asyncio.create_task(each) for each in work]
    try:
        yield tasks
    finally:
        await cancel_and_wait(*tasks)


async def until_first_ends(*work: Coroutine[Any, Any, object]) -> None:
    """Run all coroutines until one ends, and raise its error."""
    async with running(*work) as tasks:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        next(task for task in tasks if task.done()).result()


async def run_with(main: Coroutine[Any, Any, T], *helpers: Coroutine[Any, Any, object]) -> T:
    """Run all coroutines until `main` ends, and return its result. Raises the first error of any of them."""
    async with running(main, *helpers) as tasks:
        for finished in asyncio.as_completed(tasks):
            await finished
            if tasks[0].done():
                break
        return cast(T, tasks[0].result())
