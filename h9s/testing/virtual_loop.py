"""An asyncio event loop on virtual time: waiting takes no time, and every run is the same.

Where the real loop would sleep until the next timer, this one sets its clock to it. There are no
file descriptors, threads or signals: work for an executor is done at once. Runs are only the same
if the code under test does not iterate over sets of tasks, such as those that `asyncio.wait` returns.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from concurrent.futures import Executor, Future
from typing import Any, TypeVar

T = TypeVar("T")


class DeadlockError(RuntimeError):
    """Everything waits, and no timer will ever wake it."""


class LivelockError(RuntimeError):
    """Callbacks bring about callbacks without end, and time stands still."""


#: After this many turns of the loop without any advance of time, LivelockError is raised.
_MAX_STILL_TURNS = 100_000


class InlineExecutor(Executor):
    """An executor that does the work at once, without a thread."""

    def submit(self, work: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        done: Future[Any] = Future()
        try:
            done.set_result(work(*args, **kwargs))
        except Exception as error:  # noqa: BLE001  the caller gets it
            done.set_exception(error)
        return done


class VirtualTimeLoop(asyncio.BaseEventLoop):
    """A loop whose `time()` starts at 0 seconds and jumps."""

    def __init__(self) -> None:
        super().__init__()
        self._now = 0.0
        self._still_turns = 0
        self._clock_resolution = 1e-9
        # The base class waits by calling `select` on its selector, so the method below replaces all waiting.
        self._selector = self

    def time(self) -> float:
        """Return the virtual seconds since the start."""
        return self._now

    def select(self, timeout: float | None) -> list[object]:
        """Advance to the next timer instead of waiting for it.

        Raises DeadlockError if there is none, LivelockError if none is ever reached.
        """
        if timeout is None:
            raise DeadlockError("everything waits, and no timer will ever wake it")
        self._still_turns = 0 if timeout else self._still_turns + 1
        if self._still_turns > _MAX_STILL_TURNS:
            raise LivelockError(f"time has stood still at {self._now:.6f} s for {_MAX_STILL_TURNS} turns")
        self._now += timeout
        return []

    def run_in_executor(self, _: Any, work: Any, *args: Any) -> asyncio.Future[Any]:  # type: ignore[override]
        """Do the work at once, because the clock would run ahead of a thread."""
        return super().run_in_executor(InlineExecutor(), work, *args)

    def _process_events(self, event_list: list[object]) -> None:
        """Do nothing, because there are no descriptors and so no events."""

    def _write_to_self(self) -> None:
        """Do nothing, because nobody sleeps who would have to be woken."""


def run_virtual(
    main: Callable[[], Coroutine[Any, Any, T]], *, new_loop: type[VirtualTimeLoop] = VirtualTimeLoop
) -> T:
    """Run `main()` to its end on a new virtual-time loop; cancel what it left behind."""
    loop = new_loop()
    try:
        asyncio.set_event_loop(loop)
        return loop.run_until_complete(main())
    finally:
        try:
            _cancel_rest(loop)
        finally:
            asyncio.set_event_loop(None)
            loop.close()


def _cancel_rest(loop: VirtualTimeLoop) -> None:
    tasks = asyncio.all_tasks(loop)
    for task in tasks:
        task.cancel()
    loop.run_until_complete(asyncio.gather(*tasks, return_exceptions=True))
    loop.run_until_complete(loop.shutdown_asyncgens())
