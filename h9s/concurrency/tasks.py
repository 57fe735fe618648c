"""Handles tasks and futures whose caller is cancelled, or no longer wants their result."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Coroutine
from typing import Any, TypeVar

from h9s.errors import H9sError

logger = logging.getLogger(__name__)

T = TypeVar("T")


async def shielded(task: asyncio.Future[T]) -> T:
    """Return the task's result. If the caller is cancelled, the task goes on, and somebody must retrieve its
    error.

    This replaces `asyncio.shield`. From Python 3.14 on, that passes the task's error to the event loop's
    exception handler even if it is retrieved, and the handler ends a daemon.
    """
    if not task.done():
        await asyncio.wait([task])
    return task.result()


async def uninterrupted(work: Coroutine[Any, Any, T]) -> T:
    """Return the result of `work`. If the caller is cancelled, it first waits for the end of `work`."""
    task = asyncio.create_task(work)
    try:
        return await shielded(task)
    except asyncio.CancelledError:
        await asyncio.gather(task, return_exceptions=True)
        raise


async def cancel_and_wait(*tasks: asyncio.Future[Any]) -> None:
    """Cancel the tasks and wait until all have ended. Their errors are dropped."""
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


def abandon(future: asyncio.Future[Any]) -> None:
    """Declare that nobody will ask this task or future for its result.

    It may be done already, and is not cancelled.

    An error that nobody retrieves ends a daemon. After this, an H9sError or OSError is only logged; any other
    still goes to the event loop's exception handler.
    """
    future.add_done_callback(_retrieve_error)


def _retrieve_error(future: asyncio.Future[Any]) -> None:
    error = None if future.cancelled() else future.exception()
    if isinstance(error, H9sError | OSError):
        logger.debug("failed after its caller had stopped waiting: %r", future)
    elif error is not None:
        context = {"message": "an abandoned task failed", "exception": error, "future": future}
        future.get_loop().call_exception_handler(context)
