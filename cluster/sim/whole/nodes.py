"""A simulated node: its size, its containers, and its howbelet."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import NoReturn

from h9s._pb.placement_pb2 import Taint
from h9s.client import Client
from h9s.clock import Clock
from h9s.kubelet.howbelet import Howbelet
from h9s.kubelet.runtime.observed import PodIdentity, State
from h9s.kubelet.settings.howbelet import HowbeletSettings, WorkerSettings
from h9s.testing.fake_runtime import FakeRuntime
from h9s.testing.virtual_loop import InlineExecutor


@dataclass(frozen=True)
class NodeSpec:
    """A machine's capacity, of which its howbelet reserves the usual part."""

    name: str
    cpu_millis: int = 4000
    memory_mib: int = 8192
    labels: Mapping[str, str] = field(default_factory=dict)
    taints: tuple[Taint, ...] = ()


class SimRuntime(FakeRuntime):
    """Containers take up to two seconds to start, and to stop."""

    def __init__(self, clock: Clock, rng: random.Random, on_start: Callable[[PodIdentity], None]) -> None:
        super().__init__(clock=clock)
        self._rng, self._on_start = rng, on_start
        #: The least and the most time from the stop signal to the end.
        self.stop_seconds = (0.05, 2.0)

    async def start_container(self, container_id: str) -> None:
        await asyncio.sleep(self._rng.uniform(0.05, 2.0))
        await super().start_container(container_id)
        self._on_start(self._container(container_id)[0])

    async def terminate_container(self, container_id: str) -> None:
        self._container(container_id)
        asyncio.get_running_loop().call_later(
            self._rng.uniform(*self.stop_seconds),
            lambda: self.exit(container_id) if container_id in self._containers else None,
        )

    def running_pods(self) -> set[PodIdentity]:
        """Those with a running container."""
        return {pod for pod, container in self._containers.values() if container.state is State.RUNNING}

    def lose_power(self) -> None:
        """Everything ends, and is found dead afterwards."""
        for container in self.running():
            self.exit(container.id, 255)
        for sandbox in list(self._sandboxes):
            self.lose_sandbox(sandbox, leave_dead=True)


@dataclass(frozen=True)
class PowerButton:
    """Asks a howbelet for an orderly shutdown, and tells when it has ended its pods."""

    pressed: asyncio.Event = field(default_factory=asyncio.Event)
    done: asyncio.Event = field(default_factory=asyncio.Event)


async def run_howbelet(
    node: NodeSpec, client: Client, runtime: SimRuntime, folder: Path, address: str, button: PowerButton
) -> NoReturn:
    """Run until cancelled. It touches nothing of the real machine but `folder`."""
    settings = HowbeletSettings(
        node_name=node.name,
        address=address,
        port=1,
        worker=WorkerSettings(host_ip="127.0.0.1"),
        local_path_directory=str(folder / "local-path"),
        node_labels=node.labels,
        node_taints=node.taints,
        mounts=False,
    )
    # With this mark it does not ask the real network for the cluster's DNS.
    mark = folder / "cluster-dns"
    mark.parent.mkdir(exist_ok=True)
    mark.touch()
    howbelet = Howbelet(
        client, runtime, clock=client.clock, data_dir=folder, settings=settings, disk=InlineExecutor()
    )
    info = replace(await runtime.prepare(), cpu_millis=node.cpu_millis, memory_bytes=node.memory_mib << 20)
    async with asyncio.TaskGroup() as group:
        group.create_task(_shut_down(howbelet, button))
        await howbelet.run(info)
    raise AssertionError("a howbelet does not end")


async def _shut_down(howbelet: Howbelet, button: PowerButton) -> None:
    await button.pressed.wait()
    await howbelet.shut_down()
    button.done.set()
