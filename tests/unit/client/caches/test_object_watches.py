"""Watches of single objects while the apiservers fail again and again."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncGenerator
from typing import Any, cast

from h9s._pb import config_pb2, meta_pb2
from h9s.client import Client, WatchBatch
from h9s.client.caches.object_watches import ObjectWatches
from h9s.config import ClientConfig
from h9s.errors import UnavailableError
from tests.unit.client.virtual import until, virtual


class BreakingClient:
    """Each of its watches delivers one bookmark and breaks."""

    config = ClientConfig((), b"", b"", b"")

    def __init__(self) -> None:
        self.rng = random.Random(1)
        self.watches_began: list[float] = []

    async def look_up(self, cls: type[Any], name: str, namespace: str = "") -> tuple[Any, int]:
        metadata = meta_pb2.ObjectMeta(name=name, namespace=namespace, resource_version="1")
        return config_pb2.ConfigMap(metadata=metadata), 1

    async def watch(
        self, cls: type[Any], namespace: str, *, name: str, after_revision: int, rare_bookmarks: bool
    ) -> AsyncGenerator[WatchBatch[Any], None]:
        self.watches_began.append(asyncio.get_running_loop().time())
        yield WatchBatch(after_revision + 1, ())
        raise UnavailableError("the watch broke")


@virtual
async def test_a_watch_that_has_worked_is_resumed_at_once_however_often_it_broke():
    client = BreakingClient()
    watches = ObjectWatches(cast(Client, client), node_name="n1", on_change=lambda user: None)
    running = asyncio.create_task(watches.run())
    await watches.get(config_pb2.ConfigMap, "default", "settings", user="u1")
    await until(lambda: len(client.watches_began) > 50)
    assert client.watches_began[50] - client.watches_began[49] < 0.05
    running.cancel()
    await asyncio.wait([running])
