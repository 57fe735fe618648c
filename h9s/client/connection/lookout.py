"""Lets one watch of a client find out for the others that their server hangs.

Bookmarks show that a server works, but each one wakes both sides. So only one of a client's watches on a
server, the lookout, gets them often. When its stream ends, the others open theirs anew, and the first of them
becomes the next lookout.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from h9s.concurrency.time_limit import time_limit

#: How often the other watches get a bookmark, so that they can always resume from the recent history.
RARE_BOOKMARKS_MS = 30_000


class Lookout:
    """One stream of the watch that gets frequent bookmarks, on which other watches rely."""

    def __init__(self) -> None:
        self.has_ended = False
        #: The time limits of the watches that are waiting for a response. The dict is an ordered set.
        self._limits: dict[asyncio.Timeout, None] = {}

    @asynccontextmanager
    async def time_limit(self, seconds: float) -> AsyncIterator[None]:
        """Raise TimeoutError in the block after `seconds`, or as soon as the lookout has ended."""
        async with time_limit(0 if self.has_ended else seconds) as limit:
            self._limits[limit] = None
            try:
                yield
            finally:
                del self._limits[limit]

    def end(self) -> None:
        """Interrupt all watches that rely on this one."""
        self.has_ended = True
        for limit in self._limits:
            if not limit.expired():
                limit.reschedule(0)
