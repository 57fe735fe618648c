"""Writes the journal on a thread, so that a disk which takes half a second does not delay a leader's
heartbeats.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from queue import SimpleQueue
from typing import Protocol


class DiskWork(Protocol):
    """Slow work in steps."""

    def advance(self) -> bool:
        """Do the next step, and return whether there is another one. This must not raise. If a step fails,
        the work keeps the error and returns False; its owner raises the error later, on the event loop."""
        ...


class DiskWorker(Protocol):
    """Does one piece of work at a time."""

    def start(self, work: DiskWork) -> None:
        """Start the work beside the event loop. The previous work must have ended."""
        ...

    def notify(self, done: Callable[[], None]) -> None:
        """Call `done` on the event loop when the current work has ended."""
        ...

    def join(self) -> None:
        """Wait until the current work has ended."""
        ...

    def close(self) -> None:
        """Accept no more work. On a real disk, the current work is finished first."""
        ...


class DiskThread:
    """A `DiskWorker` with a thread of its own, which is created when the first work starts."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        #: None in the queue ends the thread.
        self._queue: SimpleQueue[DiskWork | None] = SimpleQueue()
        #: Held while there is work.
        self._busy = threading.Lock()
        self._done: Callable[[], None] | None = None
        self._thread: threading.Thread | None = None

    def start(self, work: DiskWork) -> None:
        if self._thread is None:
            self._thread = threading.Thread(target=self._run, name="journal", daemon=True)
            self._thread.start()
        self._busy.acquire()
        self._done = None
        self._queue.put(work)

    def notify(self, done: Callable[[], None]) -> None:
        self._done = done
        # The thread reads `_done` after it has released the lock. So if the work ends right now, `done` is
        # not missed, but both this code and the thread may call it.
        if not self._busy.locked():
            self._loop.call_soon(done)

    def join(self) -> None:
        with self._busy:
            pass

    def close(self) -> None:
        if self._thread is not None:
            self._queue.put(None)
            self._thread.join()
            self._thread = None

    def _run(self) -> None:
        while (work := self._queue.get()) is not None:
            while work.advance():
                pass
            self._busy.release()
            if (done := self._done) is not None:
                self._loop.call_soon_threadsafe(done)
