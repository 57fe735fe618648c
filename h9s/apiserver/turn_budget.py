"""Limits how much of some work all requests together do in one turn of the event loop."""

from __future__ import annotations

import asyncio
from collections import deque


class TurnBudget:
    """A limit on some work in each turn of the event loop, which all requests share. It is not enough that
    each request pauses by itself, because a hundred requests can run in the same turn.

    Costs are estimates and not measured times, so that the work is divided alike on every machine and in
    virtual time.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._spent = 0
        #: The requests that wait for a later turn, each with its cost.
        self._waiting: deque[tuple[int, asyncio.Future[None]]] = deque()
        self._is_scheduled = False

    async def take(self, cost: int) -> None:
        """Wait for a turn in which no more than the limit is spent yet. Do the work right afterwards."""
        if self._spent <= self._limit:
            self._spent += cost
            self._schedule()
        else:
            granted = asyncio.get_running_loop().create_future()
            self._waiting.append((cost, granted))
            await granted

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_soon(self._next_turn)

    def _next_turn(self) -> None:
        self._spent, self._is_scheduled = 0, False
        next_ones: deque[asyncio.Future[None]] = deque()
        while self._waiting and self._spent <= self._limit:
            cost, granted = self._waiting.popleft()
            if not granted.cancelled():
                self._spent += cost
                next_ones.append(granted)
        # The request that is woken first can use up the rest of the budget. Rotate, so that it is another
        # request in each turn.
        next_ones.rotate(-1)
        for granted in next_ones:
            granted.set_result(None)
        if next_ones:
            self._schedule()
