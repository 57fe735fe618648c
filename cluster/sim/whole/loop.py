"""An event loop on which whole components repeat exactly, although they use sets of tasks."""

from __future__ import annotations

import asyncio
import itertools
from typing import Any

from h9s.testing.virtual_loop import VirtualTimeLoop


class _NumberedTask(asyncio.Task[Any]):
    """Its place in a set, and so when its TaskGroup cancels it, does not depend on its address."""

    def __init__(self, loop: Any, coroutine: Any, **options: Any) -> None:
        self._number: int = next(loop.task_numbers)
        super().__init__(coroutine, loop=loop, **options)

    def __hash__(self) -> int:
        return self._number


class SimLoop(VirtualTimeLoop):
    """Virtual time, with tasks in a fixed order."""

    def __init__(self) -> None:
        super().__init__()
        self.task_numbers = itertools.count()
        self.set_task_factory(_NumberedTask)

    def skip(self, seconds: float) -> None:
        """Let time pass in which nothing runs, as if all machines were suspended."""
        self._now += seconds
