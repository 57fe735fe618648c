"""The last hour's usage of a node and its containers, in virtual time."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Any

import pytest

from h9s._pb import api_pb2
from h9s.clock import LoopClock
from h9s.kubelet.runtime.interface import ContainerSample, RuntimeUnavailableError
from h9s.kubelet.runtime.observed import ObservedContainer, ObservedPod, PodIdentity, State
from h9s.kubelet.stats.usage import HostCounters
from h9s.kubelet.stats.usage_history import INTERVAL, RETENTION, UsageHistory
from h9s.testing.virtual_loop import run_virtual

QUARTER_CORE = 250_000


class Node:
    """Is the runtime too: each container uses a quarter of a core and 64 MiB."""

    def __init__(self, proc: Path) -> None:
        proc.joinpath("stat").write_text("cpu  100 0 50 900 10 0 5 0 0 0\n")
        proc.joinpath("meminfo").write_text("MemTotal: 1000 kB\nMemAvailable: 600 kB\n")
        self.proc = proc
        self.clock = LoopClock(asyncio.get_running_loop())
        self.pods: list[ObservedPod] = []
        self.samples = 0
        self.problem = ""
        runtime: Any = self
        self.history = UsageHistory(runtime, lambda: self.pods, clock=self.clock, machine=HostCounters(proc))

    def start(self, run: str = "c1", *, ago: float = 0.0) -> None:
        container = ObservedContainer(run, "main", 0, State.RUNNING, started_at=self.clock.wall() - ago)
        self.pods = [ObservedPod(PodIdentity("uid", "default", "web"), containers=(container,))]

    async def sample(self, ids: Sequence[str]) -> dict[str, ContainerSample]:
        self.samples += 1
        if self.problem == "fails":
            raise RuntimeUnavailableError("no engine")
        if self.problem == "hangs":
            await asyncio.Event().wait()
        age = self.clock.wall() - (self.pods[0].running[0].started_at or 0)
        return dict.fromkeys(ids, ContainerSample(int(age * 0.25e9), 64 * 2**20))

    async def series(self, namespace: str = "default") -> api_pb2.UsageSeries:
        answer = await self.history.read(api_pb2.UsageHistoryRequest(pod_uids=["uid"], namespace=namespace))
        return answer.pods[0].containers["main"] if answer.pods else api_pb2.UsageSeries()


def on_node(proc: Path, work: Callable[[Node], Awaitable[None]]) -> None:
    async def main() -> None:
        node = Node(proc)
        recording = asyncio.create_task(node.history.run())
        await asyncio.sleep(1)
        await work(node)
        assert not recording.done()
        recording.cancel()

    run_virtual(main)


def test_a_new_container_has_a_point_after_a_second(tmp_path: Path) -> None:
    async def work(node: Node) -> None:
        node.start()
        assert not (await node.series()).times
        await asyncio.sleep(1.5)
        series = await node.series()
        assert series.cpu_micros == pytest.approx([QUARTER_CORE], abs=1)
        assert series.memory_kibibytes == [64 * 1024]
        assert series.times == pytest.approx([node.clock.wall()], abs=1.5)

    on_node(tmp_path, work)


def test_only_the_last_hour_is_kept_however_often_it_is_read(tmp_path: Path) -> None:
    async def work(node: Node) -> None:
        node.start()
        for _ in range(2 * RETENTION // 10):
            await asyncio.sleep(10)
            series = await node.series()
        own = (await node.history.read(api_pb2.UsageHistoryRequest())).node
        for each in (series, own):
            assert len(each.times) == pytest.approx(RETENTION / INTERVAL, abs=2)
            assert list(each.times) == sorted(set(each.times))
        assert own.memory_kibibytes[-1] == 400

    on_node(tmp_path, work)


def test_a_restart_continues_the_series_without_a_spike(tmp_path: Path) -> None:
    async def work(node: Node) -> None:
        node.start()
        await asyncio.sleep(50)
        node.start("c2")
        await asyncio.sleep(50)
        assert (await node.series()).cpu_micros == pytest.approx([QUARTER_CORE] * 7, abs=1)

    on_node(tmp_path, work)


def test_a_container_that_ran_before_the_howbelet_needs_two_readings(tmp_path: Path) -> None:
    async def work(node: Node) -> None:
        node.start(ago=1000)
        assert not (await node.series()).times
        await asyncio.sleep(INTERVAL + 1)
        assert len((await node.series()).times) == 1

    on_node(tmp_path, work)


@pytest.mark.parametrize("problem", ["fails", "hangs"])
def test_a_runtime_that_does_not_answer_leaves_a_gap(tmp_path: Path, problem: str) -> None:
    async def work(node: Node) -> None:
        node.start()
        await asyncio.sleep(35)
        node.problem = problem
        await asyncio.sleep(100)
        assert len((await node.series()).times) == 2
        node.problem = ""
        await asyncio.sleep(45)
        series = await node.series()
        assert series.times[2] - series.times[1] > 100
        assert series.cpu_micros[2] == pytest.approx(QUARTER_CORE, abs=1)

    on_node(tmp_path, work)


def test_counters_that_cannot_be_understood_do_not_end_the_howbelet(tmp_path: Path) -> None:
    async def work(node: Node) -> None:
        node.proc.joinpath("meminfo").write_text("MemTotal: 1000 kB\n")
        await asyncio.sleep(2 * INTERVAL)
        node.proc.joinpath("meminfo").write_text("MemTotal: 1000 kB\nMemAvailable: 900 kB\n")
        await asyncio.sleep(INTERVAL)
        assert (await node.history.read(api_pb2.UsageHistoryRequest())).node.memory_kibibytes == [100]

    on_node(tmp_path, work)


def test_points_outlast_the_container_but_not_the_pod(tmp_path: Path) -> None:
    async def work(node: Node) -> None:
        node.start()
        await asyncio.sleep(35)
        ended = [ObservedPod(node.pods[0].identity)]
        node.pods, samples = ended, node.samples
        await asyncio.sleep(35)
        assert len((await node.series()).times) == 2
        assert not (await node.series("other")).times
        node.pods = []
        await asyncio.sleep(INTERVAL)
        node.pods = ended
        assert not (await node.series()).times
        assert node.samples == samples, "a node without running containers does not ask its runtime"

    on_node(tmp_path, work)


def test_the_node_has_the_cpu_time_of_its_machine(tmp_path: Path) -> None:
    async def work(node: Node) -> None:
        node.proc.joinpath("stat").write_text(f"cpu  {100 + 200 * INTERVAL} 0 50 900 10 0 5 0 0 0\n")
        await asyncio.sleep(INTERVAL + 6)
        assert (await node.history.read(api_pb2.UsageHistoryRequest())).node.cpu_micros == [2_000_000, 0]

    on_node(tmp_path, work)
