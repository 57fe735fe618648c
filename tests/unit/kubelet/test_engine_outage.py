"""A howbelet whose container runtime is stopped, frozen or busy."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from h9s._pb import core_pb2, probes_pb2
from h9s.api import conditions
from h9s.api.cluster.components import RUNTIME_READY, RUNTIME_UNAVAILABLE
from h9s.api.workloads import pods
from h9s.clock import SystemClock
from h9s.kubelet.docker import engine, health
from h9s.kubelet.docker.client import DockerClient
from h9s.kubelet.docker.processes import Process, find_processes
from h9s.kubelet.probes import manager
from h9s.kubelet.probes.handlers import ProbedContainer, ProbeTimeoutError, run_probe
from h9s.kubelet.replication.users import VolumeUsers
from h9s.kubelet.runtime.interface import RuntimeUnavailableError
from tests.unit.client.virtual import until, virtual
from tests.unit.kubelet.virtual_node import Node
from tests.unit.kubelet.world import assigned_pod


class Probes:
    """All probes time out while `are_failing`."""

    def __init__(self, monkeypatch):
        self.are_failing = False
        monkeypatch.setattr(manager, "run_probe", self._run)

    async def _run(self, *_, **__):
        if self.are_failing:
            raise ProbeTimeoutError("no answer")


async def run_probed(node, field, *, by_command=False):
    container = core_pb2.Container(name="main", image="app:1")
    probe = getattr(container, field)
    probe.period_seconds = probe.failure_threshold = 1
    (probe.exec if by_command else probe.tcp_socket).SetInParent()
    node.put(assigned_pod(container))
    await until(lambda: is_ready(node), seconds=3)


def hinder(node, how):
    """Returns a function that ends it. Only a busy runtime answers pings."""
    runtime, over = node.runtime, asyncio.Event()

    def late(operation):
        async def call(*arguments, **options):
            await over.wait()
            return await operation(*arguments, **options)

        return call

    for name in {
        "stopped": (),
        "busy": ("observe", "observe_all"),
        "frozen": ("observe", "observe_all", "ping"),
    }[how]:
        setattr(runtime, name, late(getattr(runtime, name)))
    runtime.available = how != "stopped"

    def end():
        runtime.available = True
        over.set()

    return end


def is_ready(node):
    return pods.is_ready(node.pod("web"))


def reason(node):
    return next(each.reason for each in node.pod("web").status.conditions if each.type == "Ready")


@pytest.mark.parametrize("how", ["stopped", "frozen", "busy"])
@virtual
async def test_network_probes_decide_without_the_runtime(tmp_path, monkeypatch, how):
    probes = Probes(monkeypatch)
    async with Node(tmp_path) as node:
        await run_probed(node, "readiness_probe")
        end = hinder(node, how)
        await asyncio.sleep(60)
        assert (is_ready(node), node.api.last_heartbeats) == (True, [])
        told = conditions.get(node.node().status.conditions, RUNTIME_READY)
        assert (told.status if told else None) == (None if how == "busy" else "False")
        probes.are_failing = True
        await until(lambda: not is_ready(node), seconds=6)
        await until(lambda: reason(node) == RUNTIME_UNAVAILABLE, seconds=20)
        probes.are_failing = False
        await until(lambda: is_ready(node), seconds=3)
        end()
        await asyncio.sleep(15)
        assert node.running() == {"main-uid-1-0"}
        assert all(each.status == "True" for each in node.node().status.conditions)


@virtual
async def test_a_busy_runtime_does_not_stop_the_heartbeats_of_an_empty_node(tmp_path):
    async with Node(tmp_path) as node:
        hinder(node, "busy")
        await asyncio.sleep(100)
        assert node.api.heartbeats
        assert not node.api.last_heartbeats


@pytest.mark.parametrize("how", ["stopped", "frozen"])
@virtual
async def test_a_command_that_times_out_with_the_engine_restarts_nothing(tmp_path, monkeypatch, how):
    probes = Probes(monkeypatch)
    async with Node(tmp_path) as node:
        await run_probed(node, "liveness_probe", by_command=True)
        end, probes.are_failing = hinder(node, how), True
        await asyncio.sleep(30)
        probes.are_failing = False
        await asyncio.sleep(5)
        end()
        await asyncio.sleep(15)
        assert node.running() == {"main-uid-1-0"}
        probes.are_failing = True
        await until(lambda: "main-uid-1-0" not in node.running(), seconds=3)


@virtual
async def test_a_howbelet_that_starts_without_the_runtime_probes_the_pods(tmp_path, monkeypatch):
    probes = Probes(monkeypatch)
    async with Node(tmp_path) as node:
        await run_probed(node, "readiness_probe")
        await node.stop()
        await node.start()
        hinder(node, "stopped")
        await asyncio.sleep(60)
        assert (is_ready(node), node.api.last_heartbeats) == (True, [("n1", "stopping")])
        probes.are_failing = True
        await until(lambda: not is_ready(node), seconds=3)


@virtual
async def test_a_deleted_pod_that_has_failed_is_confirmed_only_when_it_has_no_process(tmp_path, monkeypatch):
    probes = Probes(monkeypatch)
    async with Node(tmp_path) as node:
        await run_probed(node, "liveness_probe")
        node.runtime.stubborn.add("main")
        hinder(node, "frozen")
        probes.are_failing = True
        await until(lambda: reason(node) == RUNTIME_UNAVAILABLE, seconds=21)
        node.delete("web", grace=10)
        await asyncio.sleep(9)
        assert node.running()
        assert node.pod("web") is not None
        await until(lambda: node.pod("web") is None, seconds=4)
        assert not node.running()


@pytest.mark.parametrize(("seconds", "error"), [(0.1, ProbeTimeoutError), (13, RuntimeUnavailableError)])
@virtual
async def test_a_command_has_not_timed_out_if_the_engine_froze_under_it(seconds, error):
    async def output():
        yield await asyncio.Event().wait()

    session = AsyncMock(output=output, kill=lambda: asyncio.sleep(seconds))
    runtime = SimpleNamespace(exec=AsyncMock(return_value=session))
    probe = probes_pb2.Probe(exec=probes_pb2.ExecAction(command=["true"]))
    with pytest.raises(error):
        await run_probe(
            runtime,
            ProbedContainer(container=core_pb2.Container(), container_id="c", address=""),
            probe,
            timeout_seconds=4,
        )


@pytest.mark.parametrize("how", ["stopped", "frozen"])
@virtual
async def test_the_pods_of_a_deposed_volume_are_killed_without_the_engine(tmp_path, monkeypatch, how):
    Probes(monkeypatch)
    async with Node(tmp_path) as node:
        await run_probed(node, "readiness_probe")
        hinder(node, how)
        monkeypatch.setattr(node.runtime, "stop", stop := AsyncMock())
        await asyncio.wait_for(VolumeUsers(node.howbelet.context, {}).kill(["uid-1"]), 2)
        stop.assert_awaited_once_with("uid-1", {"main-uid-1-0"}, kill=True)


def docker_engine(monkeypatch, *walks):
    """Also returns the walks through the processes that are left."""
    left = [[Process(pid, 1, "a") for pid in pids] for pids in walks]
    monkeypatch.setattr(engine, "find_processes", lambda *_, **__: left.pop(0))
    unused: Any = None
    made = engine.DockerEngine(unused, unused, reconnect=unused, memory_file=None, connects_pods=False)
    made.sees_processes = True
    return made, left


async def test_all_pods_share_one_walk_through_the_processes(monkeypatch):
    made, left = docker_engine(monkeypatch, [10])
    ended = await asyncio.gather(*map(made.ended, (["a"], ["b"], [])))
    assert ended == [set(), {"b"}, set()]
    assert not left


async def test_a_kill_reaches_late_children_and_does_not_wait_for_a_frozen_process(monkeypatch):
    made, _ = docker_engine(monkeypatch, [10], [10, 11], [10, 11])
    sent = []
    monkeypatch.setattr(engine, "_send", lambda *arguments: sent.append(arguments))
    assert not await made.stop("uid-1", ["a"], kill=True)
    assert sent == [(10, "SIGKILL"), (11, "SIGKILL")]


TIMEOUT = "Health check exceeded timeout (5s)"


@pytest.mark.parametrize(
    ("output", "starts", "now", "verdict"),
    [
        (TIMEOUT, [0, 6], 11, "unhealthy"),
        pytest.param(TIMEOUT, [0, 6], 30, "unknown", id="frozen"),
        pytest.param(TIMEOUT, [0, 10, 20], 25, "unknown", id="busy"),
        pytest.param(TIMEOUT, [0, 6, 12], 30, "unhealthy", id="inspected late"),
        ("timed out starting health check for container 1", [0, 1], 1, "unknown"),
        ("connection error: dial unix:///run/containerd/containerd.sock: timeout", [0, 1], 1, "unknown"),
        ('OCI runtime exec failed: exec: "curl": executable file not found in $PATH', [0, 1], 1, "unhealthy"),
    ],
)
def test_a_health_check_that_the_engine_could_not_run_has_not_failed(output, starts, now, verdict):
    log = [
        {"ExitCode": -1, "Output": output, "Start": f"1970-01-01T02:00:{start:02}.123456789+02:00"}
        for start in starts
    ]
    state = {"Health": {"Status": "unhealthy", "FailingStreak": len(log), "Log": log}}
    config = {"Healthcheck": {"Retries": 2, "Timeout": 5 * 10**9, "Interval": 10**9}}
    assert health.verdict({"State": state, "Config": config}, now=now)[0] == verdict
    if output == TIMEOUT:
        assert health.verdict({"State": state, "Config": config}, now=now, held_up_until=now)[0] == "unknown"


def test_processes_are_found_by_their_container_or_by_the_message_file_of_their_pod(tmp_path):
    known, unknown, foreign = "a" * 64, "b" * 64, "c" * 64
    for pid, group, state, threads, mount in (
        (10, known, "S", 1, ""),
        (11, known, "Z", 1, ""),
        (12, known, "Z", 2, ""),
        (13, unknown, "S", 1, "/var/lib/h9s/messages/uid-1.main.0//deleted"),
        (14, foreign, "S", 1, "/var/lib/h9s/volumes/uid-1/data"),
        (15, "h9s", "S", 1, "/var/lib/h9s/messages/uid-1.main.0"),
    ):
        (folder := tmp_path / str(pid)).mkdir()
        (folder / "cgroup").write_text(f"0::/h9spods.slice/docker-{group}.scope\n")
        (folder / "status").write_text(f"State:\t{state} (some)\nPPid:\t2\nThreads:\t{threads}\n")
        (folder / "mountinfo").write_text(f"1 2 8:1 {mount} /mnt rw\n")
    assert {each.pid for each in find_processes([known], proc=tmp_path)} == {10, 12}
    assert {each.pid for each in find_processes([known], pod_uid="uid-1", proc=tmp_path)} == {10, 12, 13}


@pytest.mark.parametrize(
    ("parts", "is_missed"),
    [(["Engine", "containerd"], False), (["Engine"], True), (["Podman Engine"], False)],
)
async def test_an_engine_without_containerd_leaves_it_out_of_its_version(monkeypatch, parts, is_missed):
    async def answer(*_):
        return {"ApiVersion": "1.41", "Components": [{"Name": name} for name in parts]}

    client = DockerClient("unix:///nowhere", clock=SystemClock())
    monkeypatch.setattr(client, "_exchange", answer)
    await client.connect()
    assert client.misses_containerd is is_missed
