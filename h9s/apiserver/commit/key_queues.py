"""FIFO queues of commits that write the same key.

Of all transactions that were built from one state and write the same key, only one is applied; the others
must be built again. If all of them did that at once, a hundred writers would cost the leader thousands of
attempts, and its event loop would do nothing else. Every create in a namespace with a quota, for example,
writes that quota. So commits that have collided on a key are built one after the other.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterable


class KeyQueues:
    """One queue per contended key. The first of a queue runs until it calls `dequeue`; the others wait."""

    def __init__(self) -> None:
        self._queues: dict[str, deque[Callable[[], None]]] = {}

    def __bool__(self) -> bool:
        """Return whether any key has a queue."""
        return bool(self._queues)

    def first_queued(self, keys: Iterable[str]) -> str:
        """Return the first of `keys` that has a queue; "" if none has."""
        return next((key for key in keys if key in self._queues), "")

    def enqueue(self, key: str, start: Callable[[], None]) -> None:
        """Call `start` from the event loop once everything that was queued before has left."""
        queue = self._queues.setdefault(key, deque())
        queue.append(start)
        if len(queue) == 1:
            asyncio.get_running_loop().call_soon(start)

    def dequeue(self, key: str) -> None:
        """Remove the first commit of the key's queue, which is done, and start the next one."""
        queue = self._queues[key]
        queue.popleft()
        if queue:
            asyncio.get_running_loop().call_soon(queue[0])
        else:
            del self._queues[key]
