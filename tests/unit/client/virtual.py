"""Tests of the client on virtual time, against a cluster in memory."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import random
from collections.abc import AsyncIterator, Callable, Coroutine
from typing import Any

from h9s._pb import core_pb2
from h9s.client import BatchingClient, Client, Informer, RetryPolicy
from h9s.client.nodes.proxies import ProxyReporter
from h9s.client.retry import DEFAULT_POLICY
from h9s.clock import LoopClock
from h9s.config import ClientConfig
from h9s.testing.fake_api import FakeApi
from h9s.testing.virtual_loop import run_virtual
from tests import waiting


def virtual(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    """Run an asynchronous test on virtual time."""

    @functools.wraps(test)
    def run(*args: Any, **kwargs: Any) -> None:
        run_virtual(lambda: test(*args, **kwargs))

    return run


def new_client(
    api: FakeApi,
    *,
    cls: type[Client] = Client,
    seed: int = 1,
    retry: RetryPolicy = DEFAULT_POLICY,
    name: str = "test",
    servers: tuple[str, ...] = (),
) -> Client:
    config = ClientConfig(servers=servers or api.servers, ca=b"", certificate=b"", key=b"")
    clock = LoopClock(asyncio.get_running_loop())
    return cls(config, clock=clock, rng=random.Random(seed), retry=retry, name=name, transport=api)


def new_batching_client(api: FakeApi, **kwargs: Any) -> BatchingClient:
    client = new_client(api, cls=BatchingClient, **kwargs)
    assert isinstance(client, BatchingClient)
    return client


#: In virtual time a limit says something about the code, so it is a short one.
until = functools.partial(waiting.until, seconds=30.0)


def names(change):
    return tuple(obj and (obj.metadata.name, dict(obj.metadata.labels)) for obj in change)


class Following:
    """An informer that runs, and what its handler was told."""

    def __init__(self, client, **kwargs):
        self.informer = Informer(client, core_pb2.Pod, **kwargs)
        self.changes: list[object] = []
        self.informer.add_handler(lambda old, new: self.changes.append(names((old, new))))

    async def __aenter__(self):
        self.task = asyncio.create_task(self.informer.run())
        await self.informer.synced.wait()
        return self

    async def __aexit__(self, *_):
        self.task.cancel()
        await asyncio.wait([self.task])


@contextlib.asynccontextmanager
async def reporting(api: FakeApi) -> AsyncIterator[ProxyReporter]:
    reporter = new_client(api).proxies.reporter("n1")
    task = asyncio.create_task(reporter.run())
    yield reporter
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
