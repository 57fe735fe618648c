"""Keeps the conversions between messages and JSON from holding up the event loop."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar, TypeVarTuple

from h9s.apiserver.turn_budget import TurnBudget
from h9s.programs.worker_processes import Workers

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")

#: A job of this size takes a few milliseconds.
INLINE_BYTES = 12 * 1024
#: The fixed cost of one job, as a number of bytes that is added to its size.
_JOB_BYTES = 1536
_WORKER_SECONDS = 10.0


class JsonWork:
    """Runs large jobs in worker processes, and small ones at once, but only a few in one turn of the loop:
    a commit can have a hundred objects."""

    def __init__(self, workers: Workers) -> None:
        self._workers = workers
        self._budget = TurnBudget(INLINE_BYTES)

    async def run(
        self, queue: str, size: int, function: Callable[[*Arguments], T], *arguments: *Arguments
    ) -> T:
        """Call a function whose time grows with `size`, in bytes. `WorkerProcesses.run` explains `queue`."""
        if size > INLINE_BYTES:
            return await self._workers.run(function, *arguments, seconds=_WORKER_SECONDS, queue=queue)
        await self._budget.take(size + _JOB_BYTES)
        return function(*arguments)
