"""An event loop on which whole components repeat exactly, although they use threads and sets of tasks."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable
from concurrent.futures import Executor, Future
from typing import Any

from h9s.testing.virtual_loop import VirtualTimeLoop


class InlineExecutor(Executor):
    """Does the work at once, without a thread."""

    def submit(self, work: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        done: Future[Any] = Future()
        try:
            done.set_result(work(*args, **kwargs))
        except Exception as error:  # noqa: BLE001  the caller gets it
            done.set_exception(error)
        return done


class _NumberedTask(asyncio.Task[Any]):
    """Its place in a set, and so when its TaskGroup cancels it, does not depend on its address."""

    def __init__(self, loop: Any, coroutine: Any, **options: Any) -> None:
        self._number: int = next(loop.task_numbers)
        super().__init__(coroutine, loop=loop, **options)

    def __hash__(self) -> int:
        return self._number


class SimLoop(VirtualTimeLoop):
    """Virtual time without threads."""

    def __init__(self) -> None:
        super().__init__()
        self.task_numbers = itertools.count()
        self.set_task_factory(_NumberedTask)

    def run_in_executor(self, _: Any, work: Any, *args: Any) -> asyncio.Future[Any]:  # type: ignore[override]
        return super().run_in_executor(InlineExecutor(), work, *args)

    def skip(self, seconds: float) -> None:
        """Let time pass in which nothing runs, as if all machines were suspended."""
        self._now += seconds
