"""`asyncio.timeout` that also works in a cancelled task that is cleaning up."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Coroutine
from contextlib import AbstractAsyncContextManager
from types import TracebackType
from typing import Any


def time_limit(seconds: float | None) -> AbstractAsyncContextManager[asyncio.Timeout]:
    """Raise TimeoutError if the block takes longer than `seconds`, as `asyncio.timeout` does.

    None means no limit.
    """
    if sys.hexversion >= 0x030B03F0:  # Python 3.11.3
        return asyncio.timeout(seconds)
    return _AsInLaterVersions(seconds)


async def is_set_within(event: asyncio.Event, seconds: float | None) -> bool:
    """Wait for the event, and return whether it was set within `seconds`. None means no limit."""
    try:
        async with time_limit(seconds):
            return await event.wait()
    except TimeoutError:
        return False


class _AsInLaterVersions:
    """An `asyncio.timeout` that behaves as it does from Python 3.11.3 on.

    In earlier versions (Debian 12 has 3.11.2), the end of the time looks like one more cancellation if the
    task was cancelled before, and whatever was still to be cleaned up is left undone.
    """

    def __init__(self, seconds: float | None) -> None:
        self._limit = asyncio.timeout(seconds)

    def __aenter__(self) -> Coroutine[Any, Any, asyncio.Timeout]:
        task = asyncio.current_task()
        assert task is not None
        self._task, self._cancellations = task, task.cancelling()
        return self._limit.__aenter__()

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._limit.__aexit__(kind, error, trace)
        is_expired = isinstance(error, asyncio.CancelledError) and self._limit.expired()
        if is_expired and self._task.cancelling() <= self._cancellations:
            raise TimeoutError from error
