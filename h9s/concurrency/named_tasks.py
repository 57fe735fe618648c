"""Named tasks whose failures are only logged. They must not end the process, because other components run in
it too."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from typing import Self

from h9s.concurrency.tasks import cancel_and_wait
from h9s.errors import H9sError

logger = logging.getLogger(__name__)

_RETRY_SECONDS = 5.0


class Tasks:
    """A set of named tasks, which are all cancelled at the end of the `async with`.

    `ended` is set when a task ends. A failure is logged, and sets it only after a pause, since the task is
    likely to be started again.
    """

    def __init__(self, ended: asyncio.Event) -> None:
        self._ended = ended
        self._tasks: dict[str, asyncio.Task[None]] = {}

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await cancel_and_wait(*self._tasks.values())

    def running(self) -> set[str]:
        """Return the names of the tasks that run."""
        self._tasks = {name: task for name, task in self._tasks.items() if not task.done()}
        return set(self._tasks)

    def start(self, name: str, work: Callable[[], Awaitable[object]]) -> None:
        """Start a task of this name, unless one runs."""
        if name not in self.running():
            self._tasks[name] = asyncio.create_task(self._run(name, work), name=name)
            self._tasks[name].add_done_callback(lambda _: self._ended.set())

    async def stop(self, name: str) -> None:
        """Cancel the task of this name, if it runs, and wait for its end."""
        if name in self._tasks:
            await cancel_and_wait(self._tasks[name])

    async def keep(self, wanted: Mapping[str, Callable[[], Awaitable[object]]]) -> None:
        """Stop the tasks that are not wanted, and then start the wanted ones that do not run."""
        for name in self.running() - wanted.keys():
            await self.stop(name)
        for name, work in wanted.items():
            self.start(name, work)

    async def _run(self, name: str, work: Callable[[], Awaitable[object]]) -> None:
        try:
            await work()
        except Exception as error:
            logger.warning(
                "the work on %s has failed: %s", name, error, exc_info=not isinstance(error, H9sError)
            )
            await asyncio.sleep(_RETRY_SECONDS)
