"""Keeps the conversions between messages and JSON from holding up the event loop."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TypeVar, TypeVarTuple

from h9s.apiserver.worker_processes import Workers

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")

#: So much takes a few milliseconds.
INLINE_BYTES = 12 * 1024
#: Each job takes as long as so many more bytes would.
_JOB_BYTES = 1536
_WORKER_SECONDS = 10.0


class JsonWork:
    """Runs large jobs in worker processes, and small ones at once, but only a few in one turn of the loop:
    a commit can have a hundred objects."""

    def __init__(self, workers: Workers) -> None:
        self._workers = workers
        self._bytes_this_turn = 0

    async def run(
        self, queue: str, size: int, function: Callable[[*Arguments], T], *arguments: *Arguments
    ) -> T:
        """Call a function whose time grows with `size`, in bytes. `queue`: see `WorkerProcesses.run`."""
        if size > INLINE_BYTES:
            return await self._workers.run(function, *arguments, seconds=_WORKER_SECONDS, queue=queue)
        while self._bytes_this_turn > INLINE_BYTES:  # noqa: ASYNC110  the next turn resets it
            await asyncio.sleep(0)
        if not self._bytes_this_turn:
            asyncio.get_running_loop().call_soon(self._next_turn)
        self._bytes_this_turn += size + _JOB_BYTES
        return function(*arguments)

    def _next_turn(self) -> None:
        self._bytes_this_turn = 0
