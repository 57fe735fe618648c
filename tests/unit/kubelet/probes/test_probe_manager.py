"""Probes and hooks on virtual time, beside a container that answers as the test says."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

import pytest

from h9s._pb import core_pb2
from h9s.kubelet.pods.sync_state import ContainerHealth, HookKind, HookState, PodSyncState, ProbeResult
from h9s.kubelet.probes import manager
from h9s.kubelet.probes.desired_probes import desired_probes
from h9s.kubelet.probes.handlers import ProbedContainer
from h9s.kubelet.probes.http import ProbeError
from h9s.kubelet.probes.manager import ProbeManager
from h9s.kubelet.runtime.interface import RuntimeFailureError, RuntimeUnavailableError
from h9s.kubelet.runtime.observed import ObservedContainer, ObservedPod, ObservedSandbox, PodIdentity, State
from h9s.testing.virtual_loop import run_virtual
from tests.unit.kubelet.world import EPOCH, FakeRecorder, assigned_pod


class LoopClock:
    """The virtual loop's time."""

    def monotonic(self) -> float:
        return asyncio.get_running_loop().time()

    def wall(self) -> float:
        return EPOCH + self.monotonic()


class Bench:
    """One running container, its probes, and when they were asked."""

    def __init__(self, container: core_pb2.Container, monkeypatch: pytest.MonkeyPatch) -> None:
        self.pod = assigned_pod(container)
        self.container = container
        self.run = ObservedContainer("id-0", "main", 0, State.RUNNING, "box", started_at=EPOCH)
        self.recorder = FakeRecorder()
        self.changes: list[tuple[float, ContainerHealth]] = []
        self.asked: list[float] = []
        self.is_well: Callable[[float], bool] = lambda now: True
        self.clock = LoopClock()
        self.probe_manager = ProbeManager(
            self,  # type: ignore[arg-type]
            clock=self.clock,
            recorder=self.recorder,
            wake=self._wake,
        )
        monkeypatch.setattr(manager, "run_probe", self._run_probe)
        monkeypatch.setattr(manager, "run_hook", self._run_hook)
        self.hook: Callable[[], Coroutine[Any, Any, None]] = lambda: asyncio.sleep(5)

    def _wake(self) -> None:
        if "id-0" in self.probe_manager.health:
            self.changes.append((round(self.clock.monotonic(), 6), self.probe_manager.health["id-0"]))
            self.follow()

    async def _run_probe(self, *args: object, **kwargs: object) -> None:
        self.asked.append(round(self.clock.monotonic(), 6))
        if not self.is_well(self.clock.monotonic()):
            raise ProbeError("not well")

    async def _run_hook(self, *args: object) -> None:
        await self.hook()

    async def observe(self, pod_uid: str) -> ObservedPod:
        return self.observed()

    def observed(self) -> ObservedPod:
        box = ObservedSandbox("box", 0, ready=True, address="10.0.0.2")
        return ObservedPod(PodIdentity("uid-1", "default", "web"), (box,), (self.run,))

    def follow(self) -> None:
        self.probe_manager.take_reported_results(self.pod, self.observed())
        sync_state = PodSyncState().with_probe_results(self.probe_manager.health, self.probe_manager.hooks)
        self.probe_manager.follow(self.pod, desired_probes(self.pod, self.observed(), sync_state))

    def play(self, seconds: float, meanwhile: Callable[[], None] = lambda: None) -> None:
        async def main() -> None:
            async with self.probe_manager:
                self.follow()
                meanwhile()
                await asyncio.sleep(seconds)

        run_virtual(main)


def container(*probes: str, **numbers: int) -> core_pb2.Container:
    made = core_pb2.Container(name="main", image="app:1")
    for name in probes:
        probe = getattr(made, f"{name}_probe")
        probe.tcp_socket.port.int_value = 80
        for key, value in numbers.items():
            setattr(probe, key, value)
    return made


def test_a_probe_runs_every_period_after_its_initial_delay(monkeypatch):
    bench = Bench(container("liveness", initial_delay_seconds=7, period_seconds=5), monkeypatch)
    bench.play(20)
    assert bench.asked == [7, 12, 17]
    assert bench.changes == [(7, ContainerHealth(liveness=ProbeResult.SUCCESS))]


def test_a_start_time_in_the_future_does_not_delay_probes(monkeypatch):
    bench = Bench(container("readiness", initial_delay_seconds=5), monkeypatch)
    bench.run = ObservedContainer("id-0", "main", 0, State.RUNNING, "box", started_at=EPOCH + 3600)
    bench.play(12)
    assert bench.asked == [5]


def test_readiness_is_noticed_soon(monkeypatch):
    bench = Bench(container("readiness"), monkeypatch)
    bench.is_well = lambda now: now > 1
    bench.play(12)
    assert bench.changes == [(1.5, ContainerHealth(readiness=ProbeResult.SUCCESS))]


def test_the_liveness_probe_runs_only_between_start_and_end(monkeypatch):
    bench = Bench(container("startup", "liveness", period_seconds=2, failure_threshold=2), monkeypatch)
    bench.is_well = lambda now: 1 <= now < 7
    bench.play(60)
    assert [health for _, health in bench.changes] == [
        ContainerHealth(startup=ProbeResult.SUCCESS),
        ContainerHealth(startup=ProbeResult.SUCCESS, liveness=ProbeResult.SUCCESS),
        ContainerHealth(startup=ProbeResult.SUCCESS, liveness=ProbeResult.FAILURE),
    ]
    failed_at = bench.changes[-1][0]
    assert max(bench.asked) == failed_at < 12


def test_only_counted_failures_cause_events(monkeypatch):
    bench = Bench(container("readiness", period_seconds=10), monkeypatch)
    bench.is_well = lambda now: False
    bench.play(25)
    assert bench.recorder.events == [("Warning", "Unhealthy", "Readiness probe failed: not well")] * 3
    assert len(bench.asked) > 5


def test_failures_while_a_container_is_stopped_cause_no_events(monkeypatch):
    bench = Bench(container("readiness", period_seconds=10), monkeypatch)
    bench.is_well = lambda now: now < 15

    def delete() -> None:
        bench.pod.metadata.deletion_timestamp.seconds = 1
        bench.follow()

    bench.play(60, delete)
    assert bench.recorder.events == []
    assert bench.changes[-1] == (40, ContainerHealth(readiness=ProbeResult.FAILURE))


def test_a_failure_of_a_container_that_has_ended_meanwhile_does_not_count(monkeypatch):
    bench = Bench(container("liveness", period_seconds=5), monkeypatch)

    def end(now: float) -> bool:
        if now < 10:
            return True
        bench.run = ObservedContainer("id-0", "main", 0, State.EXITED, "box", started_at=EPOCH)
        return False

    bench.is_well = end
    bench.play(60)
    assert max(bench.asked) > 10
    assert bench.recorder.events == []
    assert bench.changes == [(0, ContainerHealth(liveness=ProbeResult.SUCCESS))]


def test_probes_continue_with_the_results_of_the_previous_howbelet(monkeypatch):
    bench = Bench(container("startup", "readiness"), monkeypatch)
    status = bench.pod.status.container_statuses.add(
        name="main", container_id="fake://id-0", ready=True, started=True
    )
    status.state.running.SetInParent()
    bench.is_well = lambda now: False
    bench.play(25)
    assert bench.asked == [0, 10, 20]
    assert bench.changes == [
        (20, ContainerHealth(startup=ProbeResult.SUCCESS, readiness=ProbeResult.FAILURE))
    ]


def test_probe_results_do_not_carry_over_to_the_next_run(monkeypatch):
    bench = Bench(container("readiness"), monkeypatch)
    bench.play(1)
    assert bench.probe_manager.health == {"id-0": ContainerHealth(readiness=ProbeResult.SUCCESS)}
    bench.run = ObservedContainer("id-1", "main", 1, State.RUNNING, "box", started_at=EPOCH)
    bench.probe_manager.take_reported_results(bench.pod, bench.observed())
    assert bench.probe_manager.health == {"id-1": ContainerHealth()}


@pytest.mark.parametrize("fails", [True, False])
def test_a_hook_succeeds_or_fails(monkeypatch, fails):
    async def hook() -> None:
        await asyncio.sleep(3)
        if fails:
            raise ProbeError("no")

    bench = Bench(container(), monkeypatch)
    bench.hook = hook
    target = ProbedContainer(bench.container, "id-0", "10.0.0.2")
    bench.play(10, lambda: bench.probe_manager.start_hook(bench.pod, target, HookKind.PRE_STOP))
    state = HookState.FAILED if fails else HookState.DONE
    assert bench.probe_manager.hooks == {("id-0", HookKind.PRE_STOP): state}
    assert bench.recorder.reasons() == (["FailedPreStopHook"] if fails else [])


def test_a_hook_runs_again_if_the_runtime_went_away_meanwhile(monkeypatch):
    attempts = iter([RuntimeUnavailableError("away"), RuntimeUnavailableError("away"), None])

    async def hook() -> None:
        if (error := next(attempts)) is not None:
            raise error

    bench = Bench(container(), monkeypatch)
    bench.hook = hook
    target = ProbedContainer(bench.container, "id-0", "10.0.0.2")
    bench.play(10, lambda: bench.probe_manager.start_hook(bench.pod, target, HookKind.POST_START))
    assert bench.probe_manager.hooks == {("id-0", HookKind.POST_START): HookState.DONE}
    assert next(attempts, "none left") == "none left"


def test_a_cancelled_hook_reports_nothing(monkeypatch):
    bench = Bench(container(), monkeypatch)
    target = ProbedContainer(bench.container, "id-0", "10.0.0.2")

    def meanwhile() -> None:
        bench.probe_manager.start_hook(bench.pod, target, HookKind.PRE_STOP)
        bench.probe_manager.cancel_hook("id-0", HookKind.PRE_STOP)

    bench.play(10, meanwhile)
    assert bench.changes == []


def test_an_unavailable_engine_does_not_count_as_a_failed_probe(monkeypatch):
    bench = Bench(container("liveness", period_seconds=5), monkeypatch)

    def away(now: float) -> bool:
        if 5 <= now < 300:
            raise RuntimeUnavailableError("the engine is away")
        return True

    bench.is_well = away
    bench.play(400)
    assert bench.changes == [(0, ContainerHealth(liveness=ProbeResult.SUCCESS))]
    assert bench.recorder.events == []
    assert max(bench.asked) == 400 - 5


def test_an_engine_error_does_not_count_as_a_failed_probe(monkeypatch):
    bench = Bench(container("liveness", period_seconds=5), monkeypatch)
    bench.is_well = lambda now: False

    async def observe(_uid: str) -> ObservedPod:
        raise RuntimeFailureError("server error")

    monkeypatch.setattr(bench, "observe", observe)
    bench.play(60)
    assert max(bench.asked) == 60 - 5
    assert bench.changes == []


def test_an_unexpected_error_does_not_count_as_a_failed_probe(monkeypatch):
    bench = Bench(container("liveness"), monkeypatch)

    def broken(now: float) -> bool:
        raise ZeroDivisionError

    bench.is_well = broken
    with pytest.raises(ExceptionGroup):
        bench.play(10)


def test_without_probes_in_the_spec_none_run(monkeypatch):
    bench = Bench(container(), monkeypatch)
    assert desired_probes(bench.pod, bench.observed(), PodSyncState()) == {}
