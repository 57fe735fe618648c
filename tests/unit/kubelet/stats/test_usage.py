"""What containers use, from two moments."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from h9s.clock import LoopClock
from h9s.kubelet.docker.engine_answers import container_sample
from h9s.kubelet.runtime.interface import ContainerSample
from h9s.kubelet.runtime.observed import ObservedContainer, ObservedPod, PodIdentity, State
from h9s.kubelet.runtime.process_usage import Process, parse_stat, processes, stats
from h9s.kubelet.stats.usage import HostCounters, Measurement, UsageMeter, choose_base, cpu_millis
from h9s.testing.fake_runtime import FakeRuntime
from h9s.testing.virtual_loop import run_virtual

MEBIBYTE = 2**20


def moment(at: float) -> Measurement:
    return Measurement(at, 0, {})


def test_the_base_is_near_the_best_window():
    assert choose_base([], 100) is None
    assert choose_base([moment(99.5)], 100) is None
    assert choose_base([moment(10)], 100) is None
    assert choose_base([moment(50), moment(83), moment(97)], 100) == moment(83)


@given(st.lists(st.floats(0, 100)), st.floats(0, 200))
def test_a_base_is_never_too_young_or_too_old(times, now):
    base = choose_base(map(moment, times), now)
    assert base is None or 1 <= now - base.at <= 60


def test_a_rate_is_in_thousandths_of_a_core():
    assert cpu_millis(1_000_000_000, 2_500_000_000, 3.0) == 500
    assert cpu_millis(9_000_000_000, 500_000_000, 1.0) == 500


class Node:
    """A meter over a runtime with the container `main` of pod `web`."""

    def __init__(self, tmp_path: Path) -> None:
        tmp_path.joinpath("stat").write_text("cpu  100 0 50 900 10 0 5 0 0 0\ncpu0 1 1 1\n")
        tmp_path.joinpath("meminfo").write_text("MemTotal: 1000 kB\nMemFree: 1 kB\nMemAvailable: 600 kB\n")
        clock = LoopClock(asyncio.get_running_loop())
        self.runtime = FakeRuntime(clock=clock)
        self.started_at = clock.wall()
        self.meter = UsageMeter(
            self.runtime, self.observed, node_name="n1", clock=clock, machine=HostCounters(tmp_path)
        )

    def observed(self) -> list[ObservedPod]:
        container = ObservedContainer("c1", "main", 0, State.RUNNING, started_at=self.started_at)
        return [ObservedPod(PodIdentity("uid", "default", "web"), containers=(container,))]

    def spend(self, seconds: float) -> None:
        before = self.runtime.samples.get("c1", ContainerSample(0, 0))
        spent = before.cpu_nanos + int(seconds * 1e9)
        self.runtime.samples["c1"] = ContainerSample(spent, 64 * MEBIBYTE)


def test_only_the_first_usage_request_waits_for_a_second_measurement(tmp_path):
    async def work() -> None:
        node = Node(tmp_path)
        node.spend(1.0)
        loop = asyncio.get_running_loop()
        loop.call_later(0.5, node.spend, 0.25)
        started = loop.time()
        response = await node.meter.usage()
        assert loop.time() - started == pytest.approx(1.0)
        (container,) = response.pods[0].containers
        assert (container.name, container.cpu_millis, container.window_ms) == ("main", 250, 1000)
        assert container.memory_bytes == 64 * MEBIBYTE
        await asyncio.sleep(10)
        node.spend(5.0)
        started = loop.time()
        response = await node.meter.usage()
        assert loop.time() == started
        assert response.pods[0].containers[0].cpu_millis == pytest.approx(500, abs=50)
        assert response.nodes[0].memory_bytes == 400 * 1024
        measured, (container,) = response.nodes[0], response.pods[0].containers
        assert (measured.measured_at_ms, measured.window_ms) == (
            container.measured_at_ms,
            container.window_ms,
        )

    run_virtual(work)


def test_a_namespace_can_be_chosen_and_what_is_unknown_is_left_out(tmp_path):
    async def work() -> None:
        node = Node(tmp_path)
        assert not (await node.meter.usage()).pods
        node.spend(1.0)
        assert not (await node.meter.usage("other")).pods
        assert (await node.meter.usage("default")).pods[0].name == "web"

    run_virtual(work)


def test_docker_reports_usage_in_two_formats():
    cpu = {"cpu_usage": {"total_usage": 7}}
    first = {"cpu_stats": cpu, "memory_stats": {"usage": 100, "stats": {"total_inactive_file": 30}}}
    second = {"cpu_stats": cpu, "memory_stats": {"usage": 100, "stats": {"inactive_file": 40}}}
    assert container_sample(first) == ContainerSample(7, 70)
    assert container_sample(second) == ContainerSample(7, 60)
    assert container_sample({"cpu_stats": cpu, "memory_stats": {}}) is None


def test_processes_belong_to_a_container_by_descent_or_by_group():
    table = [
        Process(10, 1, 10, 100, 5),
        Process(11, 10, 10, 50, 5),
        Process(12, 11, 99, 20, 5),
        Process(13, 1, 10, 1, 5),
        Process(14, 1, 14, 1000, 1000),
    ]
    found = stats({"c": 10, "gone": 77}, table)
    assert set(found) == {"c"}
    assert found["c"].cpu_nanos == 171 * (10**9 // os.sysconf("SC_CLK_TCK"))
    assert found["c"].working_set_bytes == 20 * os.sysconf("SC_PAGE_SIZE")
    assert found["c"].threads == 4


def test_a_process_may_have_any_name():
    words = " ".join(
        ["S", "1", "10", *["0"] * 8, "1", "2", "3", "4", "0", "0", "7", "0", "0", "0", "42", "0"]
    )
    assert parse_stat(f"10 (a ) (b) {words}") == Process(10, 1, 10, 10, 42, 7)


def test_this_process_is_among_all():
    assert os.getpid() in {process.pid for process in processes()}
    assert HostCounters().cpu_nanos() > 0
    assert HostCounters().memory_bytes() > 0
