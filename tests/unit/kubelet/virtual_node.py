"""One node and its cluster in memory, on virtual time."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any, Self

from h9s._pb import core_pb2, services_pb2
from h9s.clock import LoopClock
from h9s.kubelet.eviction.decisions import Reading
from h9s.kubelet.howbelet import Howbelet
from h9s.kubelet.runtime.timestamps import timestamp
from h9s.kubelet.settings.howbelet import HowbeletSettings, WorkerSettings
from h9s.testing.fake_api import FakeApi
from h9s.testing.fake_runtime import FakeRuntime
from h9s.testing.virtual_loop import InlineExecutor
from tests.unit.client.virtual import new_batching_client, until

SETTINGS = HowbeletSettings(
    node_name="n1", address="192.0.2.1", port=7460, worker=WorkerSettings(host_ip="192.0.2.1")
)


class Node:
    """One node and its cluster. `start` and `stop` are the howbelet's; the runtime stays."""

    def __init__(self, tmp_path: Path) -> None:
        self.api = FakeApi()
        self.clock = LoopClock(asyncio.get_running_loop())
        self.runtime = FakeRuntime(clock=self.clock)
        self.data_dir = tmp_path
        self.read_gauges: Callable[[], Reading] | None = None
        self._seeds = itertools.count(1)
        self._stack = contextlib.AsyncExitStack()
        self._task: asyncio.Task[None] | None = None

    async def start(self, *, warning: str = "", **settings: Any) -> None:
        """`warning`: of the runtime."""
        # With the same seed, a restarted howbelet would repeat the request ids of the one before.
        client = await self._stack.enter_async_context(new_batching_client(self.api, seed=next(self._seeds)))
        self.howbelet = Howbelet(
            client,
            self.runtime,
            clock=self.clock,
            data_dir=self.data_dir,
            settings=replace(SETTINGS, **settings),
            read_gauges=self.read_gauges,
            disk=InlineExecutor(),
        )
        info = replace(await self.runtime.prepare(), warning=warning)
        self._task = asyncio.create_task(self.howbelet.run(info))

    async def stop(self) -> None:
        assert self._task is not None
        self._task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await self._task
        await self._stack.aclose()

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop()

    def put(self, pod: core_pb2.Pod) -> None:
        pod.metadata.resource_version = ""
        self.api.objects.put(pod)
        self.api.notify()

    def remove(self, pod: core_pb2.Pod) -> None:
        self.api.objects.remove(pod)
        self.api.notify()

    def pod(self, name: str) -> core_pb2.Pod | None:
        stored = self.api.objects.objects.get(("", "Pod", "default", name))
        return core_pb2.Pod.FromString(stored.value.value) if stored else None

    def delete(self, name: str, *, grace: int) -> None:
        """Somebody asks for the pod's deletion."""
        pod = self.pod(name)
        assert pod is not None
        pod.metadata.deletion_timestamp.CopyFrom(timestamp(self.clock.wall() + grace))
        pod.metadata.deletion_grace_period_seconds = grace
        self.put(pod)

    def node(self) -> core_pb2.Node:
        return core_pb2.Node.FromString(self.api.objects.objects["", "Node", "", "n1"].value.value)

    async def lose_node(self) -> None:
        """Delete the Node, and wait until the howbelet has registered another."""
        self.api.objects.remove(self.node())
        seconds = SETTINGS.node_refresh_seconds + 5
        await until(lambda: ("", "Node", "", "n1") in self.api.objects.objects, seconds=seconds)

    def phase(self, name: str) -> str:
        pod = self.pod(name)
        return pod.status.phase if pod else ""

    def running(self) -> set[str]:
        return {run.id for run in self.runtime.running()}

    def go_away(self) -> None:
        for server in self.api.servers:
            self.api.kill(server)

    def come_back(self) -> None:
        for server in self.api.servers:
            self.api.restart(server)


def put_service(node: Node, made: services_pb2.Service) -> None:
    copied = services_pb2.Service()
    copied.CopyFrom(made)
    node.api.objects.put(copied)
    node.api.notify()
