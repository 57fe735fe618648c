"""Combines requests that arrive while another one is in progress."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Generic, TypeVar

K = TypeVar("K")
V = TypeVar("V")


class RequestCoalescer(Generic[K, V]):
    """Loads values in batches, one batch at a time. Keys that are requested meanwhile wait for the next
    batch, so that no value is older than its request.

    `load` returns for each key of a batch its value, or the error that its callers get. If `load` itself
    fails, all callers of the batch get its error. It belongs to one event loop.
    """

    def __init__(
        self, load: Callable[[frozenset[K]], Awaitable[Mapping[K, V | Exception]]], *, name: str
    ) -> None:
        self._load = load
        self._name = name
        self._waiting: list[tuple[K, asyncio.Future[V]]] = []
        self._task: asyncio.Task[None] | None = None

    async def get(self, key: K) -> V:
        """Return the key's value. Raises what `load` does."""
        future: asyncio.Future[V] = asyncio.get_running_loop().create_future()
        self._waiting.append((key, future))
        if self._task is None:
            self._task = asyncio.create_task(self._run(), name=self._name)
        return await future

    async def _run(self) -> None:
        try:
            while self._waiting:
                batch, self._waiting = self._waiting, []
                if open_requests := [(key, future) for key, future in batch if not future.done()]:
                    await self._load_batch(open_requests)
        finally:
            self._task = None
            for _, future in self._waiting:
                future.cancel()
            self._waiting = []

    async def _load_batch(self, batch: list[tuple[K, asyncio.Future[V]]]) -> None:
        keys = frozenset(key for key, _ in batch)
        values: Mapping[K, V | Exception]
        try:
            values = await self._load(keys)
        except Exception as error:  # noqa: BLE001  the callers handle it
            values = dict.fromkeys(keys, error)
        except BaseException:
            for _, future in batch:
                future.cancel()
            raise
        for key, future in batch:
            value = values[key]
            if future.done():
                continue
            if isinstance(value, Exception):
                future.set_exception(value)
            else:
                future.set_result(value)
