"""The notice with which a supervisor tells all its processes that the machine shuts down."""

from __future__ import annotations

import asyncio
import os
from contextvars import ContextVar


class ShutdownNotice:
    """A flag that is shared with all processes which are forked afterwards.

    It is an eventfd that nobody reads. So once it is given it stays readable, also for a process that starts
    later, which a signal would miss.
    """

    def __init__(self) -> None:
        self._descriptor = os.eventfd(0)

    def give(self) -> None:
        """Wake all who wait, now or later."""
        os.eventfd_write(self._descriptor, 1)

    async def wait(self) -> None:
        """Return once the notice is given."""
        loop, is_given = asyncio.get_running_loop(), asyncio.Event()
        # An event loop has only one reader for each descriptor, and several tasks may wait.
        descriptor = os.dup(self._descriptor)
        loop.add_reader(descriptor, is_given.set)
        try:
            await is_given.wait()
        finally:
            loop.remove_reader(descriptor)
            os.close(descriptor)


#: None in a process that has no supervisor, such as one of `h9s up`.
SHUTDOWN_NOTICE = ContextVar[ShutdownNotice | None]("shutdown notice", default=None)


async def until_machine_shuts_down() -> None:
    """Return once this machine has begun to shut down. In a process without a supervisor, wait for ever."""
    await (SHUTDOWN_NOTICE.get() or asyncio.Event()).wait()
