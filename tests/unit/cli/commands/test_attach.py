"""Joining a container's own program."""

from __future__ import annotations

from h9s._pb import api_pb2, core_pb2, services_pb2
from tests.builders.pods import reported_pod
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster, FakeExec

Response = api_pb2.ExecResponse


def test_output_and_exit_code_are_passed_on(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web"))
    cluster.exec_call = FakeExec(Response(stdout=b"out\n"), Response(stderr=b"err\n"), Response(exit_code=3))
    result = howbectl("attach web")
    assert (result.exit_code, result.stdout) == (3, "out\n")
    assert result.stderr == "err\nprogram terminated with exit code 3\n"
    start = cluster.exec_call.start
    assert start is not None
    assert (start.pod, start.container, list(start.command), start.stdin) == ("web", "app", [], False)
    assert not start.logs


def test_attach_without_stdin_if_the_container_has_none(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web"))
    cluster.exec_call = FakeExec(Response(exit_code=0))
    result = howbectl("attach -it web")
    assert result.exit_code == 0
    assert "Container app has no standard input" in result.stderr
    assert "Unable to use a TTY: container app has none" in result.stderr


def _starts(cluster: FakeCluster, name: str, phase: str = "Running") -> None:
    running = cluster.stored(core_pb2.Pod, name)
    running.status.phase = phase
    cluster.put(running)


def test_run_attaches_and_removes_the_pod(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.exec_call = FakeExec(Response(stdout=b"hello\n"), Response(exit_code=0))
    cluster.while_watched(lambda: _starts(cluster, "once"))
    result = howbectl("run once --image=busybox --attach --rm --port=80 --expose -- echo hello")
    assert result.lines == ["hello", 'service "once" deleted', 'pod "once" deleted']
    assert cluster.stored(core_pb2.Pod, "once") is None
    assert cluster.stored(services_pb2.Service, "once") is None
    assert cluster.exec_call.start is not None
    assert cluster.exec_call.start.logs


def test_run_passes_input_and_keeps_the_pod_without_rm(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.exec_call = FakeExec(Response(exit_code=2))
    cluster.while_watched(lambda: _starts(cluster, "once", "Failed"))
    result = howbectl("run once --image=busybox -i --restart=Never -q -- sh")
    assert (result.exit_code, result.stdout, result.stderr) == (2, "", "")
    (container,) = cluster.stored(core_pb2.Pod, "once").spec.containers
    assert (container.stdin, container.stdin_once, container.tty) == (True, True, False)


def test_a_pod_that_does_not_start_is_removed(cluster: FakeCluster, howbectl: Howbectl) -> None:
    result = howbectl("run once --image=busybox --attach --rm --pod-running-timeout=1ms")
    assert result.stderr == 'error: timed out waiting for pod "once" to run: its status is Pending\n'
    assert cluster.stored(core_pb2.Pod, "once") is None


def test_a_pod_deleted_before_it_runs_is_an_error(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.while_watched(lambda: cluster.remove(cluster.stored(core_pb2.Pod, "once")))
    result = howbectl("run once --image=busybox --attach --rm")
    assert result.stderr == 'error: pod "once" was deleted\n'


def test_conflicting_options_are_refused(howbectl: Howbectl) -> None:
    assert howbectl("run x --image=y --rm").stderr.startswith("error: --rm requires -i or --attach")
    assert howbectl("run x --image=y -i -o yaml").stderr.startswith(
        "error: -i and --attach cannot be used with"
    )
