"""Requests that are combined into batches."""

import asyncio

import pytest
from hypothesis import given
from hypothesis import strategies as st

from h9s.kubelet.docker.request_coalescer import RequestCoalescer
from h9s.testing.virtual_loop import run_virtual


class Loader:
    """Loads a batch when `finish` is called. Each value is the number of requests before its batch began."""

    def __init__(self):
        self.requests = 0
        self.batches: list[tuple[frozenset[int], asyncio.Future[None]]] = []
        self.running = 0
        self.most_running = 0
        self.broken: set[int] = set()
        self.coalescer = RequestCoalescer(self._load, name="loader")

    async def _load(self, keys):
        before = self.requests
        gate = asyncio.get_running_loop().create_future()
        self.batches.append((keys, gate))
        self.running += 1
        self.most_running = max(self.most_running, self.running)
        try:
            await gate
        finally:
            self.running -= 1
        return {one: ValueError(one) if one in self.broken else (one, before) for one in keys}

    async def get(self, key):
        self.requests += 1
        mine = self.requests
        loaded, began_after = await self.coalescer.get(key)
        assert loaded == key
        assert began_after >= mine, "the batch had begun before the request"

    def finish(self, error=None):
        for _, gate in self.batches:
            if not gate.done():
                if error is None:
                    gate.set_result(None)
                else:
                    gate.set_exception(error)


async def settle():
    for _ in range(5):
        await asyncio.sleep(0)


@given(st.lists(st.one_of(st.integers(0, 3), st.sampled_from(["finish", "settle", "give up"])), max_size=40))
def test_every_batch_begins_after_its_requests_and_one_runs_at_a_time(moves):
    async def play():
        loader = Loader()
        tasks: list[asyncio.Task[None]] = []
        for move in moves:
            if move == "finish":
                loader.finish()
            elif move == "settle":
                await settle()
            elif move == "give up":
                if tasks:
                    tasks[-1].cancel()
            else:
                tasks.append(asyncio.create_task(loader.get(move)))
                await asyncio.sleep(0)
        async with asyncio.timeout(10):
            while not all(task.done() for task in tasks):
                loader.finish()
                await settle()
        assert loader.most_running <= 1
        for task in tasks:
            assert task.cancelled() or task.exception() is None

    run_virtual(play)


async def test_requests_that_arrive_while_a_batch_runs_share_the_next():
    loader = Loader()
    tasks = [asyncio.create_task(loader.get(number)) for number in (1, 2, 3, 3)]
    await settle()
    tasks += [asyncio.create_task(loader.get(number)) for number in (1, 4, 4)]
    await settle()
    loader.finish()
    await settle()
    loader.finish()
    await asyncio.gather(*tasks)
    assert [keys for keys, _ in loader.batches] == [{1, 2, 3}, {1, 4}]


async def test_an_error_of_one_key_does_not_fail_the_others():
    loader = Loader()
    loader.broken.add(2)
    good, bad = asyncio.create_task(loader.get(1)), asyncio.create_task(loader.get(2))
    await settle()
    loader.finish()
    await good
    with pytest.raises(ValueError, match="2"):
        await bad


async def test_a_failed_batch_does_not_fail_the_next():
    loader = Loader()
    first = asyncio.create_task(loader.get(1))
    await settle()
    second = asyncio.create_task(loader.get(1))
    loader.finish(OSError("away"))
    with pytest.raises(OSError, match="away"):
        await first
    await settle()
    loader.finish()
    await second
