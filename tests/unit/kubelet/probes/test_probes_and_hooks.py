"""What probes and hooks find decides what becomes of their containers."""

from __future__ import annotations

import pytest

from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.api.details import Check, Details
from h9s.kubelet.pods.sync_state import HookKind, ProbeResult
from h9s.kubelet.runtime.observed import State
from tests.unit.kubelet.world import NodeWithPod, assigned_pod


def container(*probes, name="main", hooks=(), **fields):
    made = core_pb2.Container(name=name, image="app:1", **fields)
    for probe in probes:
        getattr(made, f"{probe}_probe").tcp_socket.port.int_value = 80
    for hook in hooks:
        getattr(made.lifecycle, hook).sleep.seconds = 1
    return made


@pytest.fixture
def open_world():
    worlds = []

    def make(*containers, **fields):
        world = NodeWithPod(assigned_pod(*containers, **fields))
        worlds.append(world)
        world.settle()
        return world

    yield make
    for world in worlds:
        world.close()


def is_ready(world):
    ready = conditions.get(world.status.conditions, "Ready")
    assert ready is not None
    return ready.status == "True"


def test_a_readiness_probe_gates_readiness_and_stops_nothing(open_world):
    world = open_world(container("readiness"))
    assert (world.container().ready, world.container().started) == (False, True)
    assert not is_ready(world)
    assert world.status.phase == "Running"
    world.find(readiness=ProbeResult.SUCCESS)
    world.settle()
    assert is_ready(world)
    world.find(readiness=ProbeResult.FAILURE)
    world.settle()
    assert not is_ready(world)
    assert world.run_of().attempt == 0


def test_a_startup_probe_holds_the_others_back(open_world):
    world = open_world(container("startup", "liveness", "readiness"))
    assert world.probe_manager.asked() == {("main", "Startup")}
    assert (world.container().ready, world.container().started) == (False, False)
    world.find(startup=ProbeResult.SUCCESS)
    world.settle()
    assert world.probe_manager.asked() == {("main", "Liveness"), ("main", "Readiness")}
    assert (world.container().ready, world.container().started) == (False, True)


@pytest.mark.parametrize("probe", ["liveness", "startup"])
def test_a_failed_probe_restarts_its_container_and_counts_as_a_crash(open_world, probe):
    world = open_world(container(probe))
    for attempt, wait in ((1, None), (2, 10.0)):
        world.find(**{probe: ProbeResult.FAILURE})
        result = world.settle()
        if wait is not None:
            assert world.container().state.waiting.reason == "CrashLoopBackOff"
            assert result.wake_in == wait
            world.settle_for(wait)
        assert (world.run_of().attempt, world.run_of().state) == (attempt, State.RUNNING)
    assert (
        "Normal",
        "Killing",
        f"Stopping container main: its {probe} probe failed",
    ) in world.recorder.events
    assert Details(container="main", check=Check[probe.upper()]) in world.recorder.details


def test_a_container_that_may_not_restart_fails_with_its_probe(open_world):
    world = open_world(container("liveness"), policy="Never")
    world.find(liveness=ProbeResult.FAILURE)
    world.settle()
    assert world.status.phase == "Failed"


def test_a_probe_may_have_a_grace_period_of_its_own(open_world):
    made = container("liveness")
    made.liveness_probe.termination_grace_period_seconds = 3
    world = open_world(made)
    world.runtime.stubborn = {"main"}
    world.find(liveness=ProbeResult.FAILURE)
    assert world.settle().wake_in == 3
    assert world.probe_manager.asked() == set()
    world.settle_for(3)
    assert world.run_of().attempt == 1


def test_a_new_run_has_everything_before_it_again(open_world):
    world = open_world(container("readiness", "startup"))
    world.find(startup=ProbeResult.SUCCESS, readiness=ProbeResult.SUCCESS)
    world.settle()
    assert is_ready(world)
    world.runtime.exit(world.run_of().id, 1)
    world.settle()
    assert not is_ready(world)
    assert world.probe_manager.asked() == {("main", "Startup")}


def test_a_restarted_howbelet_does_not_doubt_what_was_found(open_world):
    world = open_world(container("readiness", "startup", "liveness"))
    world.find(startup=ProbeResult.SUCCESS, readiness=ProbeResult.SUCCESS)
    world.settle()
    world.deliver()
    world.reports.history.clear()
    world.worker = world.new_worker()
    world.settle()
    assert world.reports.history == []
    assert world.probe_manager.asked() == {("main", "Liveness"), ("main", "Readiness")}


def test_only_the_readiness_probe_runs_while_a_container_is_stopped(open_world):
    world = open_world(container("readiness", "liveness"))
    world.runtime.stubborn = {"main"}
    world.delete()
    world.settle()
    assert world.probe_manager.asked() == {("main", "Readiness")}


def test_a_sidecar_has_started_when_its_startup_probe_says_so(open_world):
    world = open_world(init_containers=[container("startup", name="proxy", restart_policy="Always")])
    assert [run.name for run in world.there.running] == ["proxy"]
    world.find("proxy", startup=ProbeResult.SUCCESS)
    world.settle()
    assert {run.name for run in world.there.running} == {"proxy", "main"}


def test_a_container_is_not_running_before_its_post_start_hook_has_ended(open_world):
    world = open_world(container("readiness", hooks=["post_start"]))
    assert world.probe_manager.begun == [("main", HookKind.POST_START)]
    assert world.probe_manager.asked() == set()
    assert world.container().state.waiting.reason == "ContainerCreating"
    assert world.status.phase == "Pending"
    world.cancel_hook(HookKind.POST_START)
    world.settle()
    assert world.container().state.HasField("running")
    assert world.probe_manager.asked() == {("main", "Readiness")}


def test_a_failed_post_start_hook_restarts_the_container(open_world):
    world = open_world(container(hooks=["post_start"]))
    world.cancel_hook(HookKind.POST_START, failed=True)
    world.settle()
    assert world.run_of().attempt == 1
    assert len(world.probe_manager.begun) == 2


def test_a_restarted_howbelet_does_not_repeat_a_post_start_hook(open_world):
    world = open_world(container(hooks=["post_start"]))
    world.cancel_hook(HookKind.POST_START)
    world.settle()
    world.deliver()
    world.worker = world.new_worker()
    world.settle()
    assert world.probe_manager.begun == []
    assert is_ready(world)


def test_the_pre_stop_hook_runs_before_the_stop_signal(open_world):
    world = open_world(container(hooks=["pre_stop"]))
    world.delete(grace=20)
    assert world.settle().wake_in == 20
    assert world.probe_manager.begun == [("main", HookKind.PRE_STOP)]
    assert "terminate_container" not in world.runtime.operations
    world.clock.now += 5
    world.cancel_hook(HookKind.PRE_STOP)
    assert world.settle().finished
    assert world.runtime.operations.count("terminate_container") == 1
    assert world.recorder.reasons().count("Killing") == 1


@pytest.mark.parametrize("failed", [True, False])
def test_the_stop_signal_follows_a_failed_hook_too(open_world, failed):
    world = open_world(container(hooks=["pre_stop"]))
    world.delete()
    world.settle()
    world.cancel_hook(HookKind.PRE_STOP, failed=failed)
    assert world.settle().finished


def test_the_grace_period_begins_with_the_hook(open_world):
    world = open_world(container(hooks=["pre_stop"]))
    world.runtime.stubborn = {"main"}
    world.delete(grace=20)
    world.settle_for(15)
    world.cancel_hook(HookKind.PRE_STOP)
    assert world.settle().wake_in == 5
    assert world.settle_for(5).finished


def test_a_hook_that_uses_up_the_grace_period_is_cancelled_two_seconds_before_the_kill(open_world):
    world = open_world(container(hooks=["pre_stop"]))
    world.runtime.stubborn = {"main"}
    world.delete(grace=20)
    world.settle_for(20)
    assert len(world.probe_manager.cut) == 1
    assert world.runtime.operations.count("terminate_container") == 1
    assert "kill_container" not in world.runtime.operations
    assert world.settle_for(2).finished


def test_without_a_grace_period_there_is_no_hook(open_world):
    world = open_world(container(hooks=["pre_stop"]))
    world.delete(grace=0)
    assert world.settle().finished
    assert world.probe_manager.begun == []


def test_a_hook_also_runs_before_a_restart(open_world):
    world = open_world(container("liveness", hooks=["pre_stop"]))
    world.find(liveness=ProbeResult.FAILURE)
    world.settle()
    assert world.probe_manager.begun == [("main", HookKind.PRE_STOP)]
    world.cancel_hook(HookKind.PRE_STOP)
    world.settle()
    assert world.run_of().attempt == 1
