"""What `port-forward` says before there is any connection."""

from __future__ import annotations

import socket
from collections.abc import Callable

import pytest

from h9s._pb import services_pb2
from h9s.cli.commands.port_forward import forwarder as port_forwarding
from h9s.cli.commands.port_forward.forwarder import ForwardedPort, describe_listener, listen
from h9s.errors import CommandError, UsageError
from tests.builders.pods import reported_pod
from tests.builders.workloads import deployment
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster


def _service(**selector: str) -> services_pb2.Service:
    result = services_pb2.Service()
    result.metadata.name, result.metadata.namespace = "web", "default"
    result.spec.selector.update(selector)
    result.spec.ports.add(port=80)
    return result


def _ends(cluster: FakeCluster, phase: str = "Succeeded") -> Callable[[], None]:
    def end() -> None:
        cluster.put(reported_pod("web", phase=phase, labels={"app": "web"}))

    return end


def test_forwarding_ends_with_the_pod(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web"))
    cluster.while_watched(_ends(cluster))
    result = howbectl("port-forward web :80 --address 127.0.0.1")
    (line,) = result.lines
    assert line.startswith("Forwarding from 127.0.0.1:")
    assert line.endswith(" -> 80")
    assert result.stderr == 'error: lost connection to pod: pod "web" has ended (Succeeded)\n'
    assert result.exit_code == 1


def test_forwarding_ends_when_the_pod_is_deleted(cluster: FakeCluster, howbectl: Howbectl) -> None:
    running = reported_pod("web")
    cluster.put(running)
    cluster.while_watched(lambda: cluster.remove(running))
    assert howbectl("port-forward pod/web :80").stderr == (
        'error: lost connection to pod: pod "web" is gone\n'
    )


def test_port_forward_waits_for_a_running_pod(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web", phase="Pending"))
    cluster.while_watched(lambda: cluster.put(reported_pod("web")), _ends(cluster))
    result = howbectl("port-forward web :80")
    assert result.stdout.startswith("Forwarding from ")


@pytest.mark.parametrize("target", ["deploy/web", "svc/web"])
def test_one_of_the_selected_pods_is_used(cluster: FakeCluster, howbectl: Howbectl, target: str) -> None:
    cluster.put(deployment("web"))
    cluster.put(_service(app="web"))
    cluster.put(reported_pod("a-waits", labels={"app": "web"}, phase="Pending"))
    cluster.put(reported_pod("b-not-ready", labels={"app": "web"}, ready=False))
    cluster.put(reported_pod("web", labels={"app": "web"}))
    cluster.while_watched(_ends(cluster, "Failed"))
    result = howbectl(f"port-forward {target} :80")
    assert 'pod "web" has ended (Failed)' in result.stderr


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("port-forward nobody 80", 'Error from server (NotFound): pods "nobody" not found'),
        ("port-forward done 80", 'error: pod "done" is not running: its status is Succeeded'),
        ("port-forward svc/alone 80", 'error: service "alone" has no selector, and so no pods of its own'),
        ("port-forward ns/default 80", "error: namespaces have no pods"),
        ("port-forward web http", "error: pod \"web\" has no TCP port named 'http'; the names are: none"),
        (
            "port-forward late 80 --pod-running-timeout 1ms",
            "error: timed out waiting for a running pod of pod/late",
        ),
    ],
)
def test_what_cannot_be_is_said(cluster: FakeCluster, howbectl: Howbectl, line: str, message: str) -> None:
    cluster.put(reported_pod("web"))
    cluster.put(reported_pod("done", phase="Succeeded"))
    cluster.put(reported_pod("late", phase="Pending"))
    alone = _service()
    alone.metadata.name = "alone"
    cluster.put(alone)
    result = howbectl(line)
    assert result.stderr == f"{message}\n"
    assert result.exit_code


def test_a_free_port_is_the_same_on_every_address() -> None:
    listeners = listen([ForwardedPort(0, 80), ForwardedPort(0, 81)], ["127.0.0.1", "127.0.0.2"])
    try:
        lines = [describe_listener(*each) for each in listeners]
    finally:
        for each, _ in listeners:
            each.close()
    first, second = {pair.local for _, pair in listeners[:2]}, {pair.local for _, pair in listeners[2:]}
    assert len(first) == len(second) == 1
    assert lines[:2] == [f"Forwarding from 127.0.0.{host}:{min(first)} -> 80" for host in (1, 2)]
    assert lines[2] == f"Forwarding from 127.0.0.1:{min(second)} -> 81"


def test_a_port_in_use_is_an_error() -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        with pytest.raises(CommandError, match=f"cannot listen on 127.0.0.1:{port}: address already in use"):
            listen([ForwardedPort(0, 79), ForwardedPort(port, 80)], ["127.0.0.1"])


def test_a_port_in_use_on_one_localhost_address_is_a_warning(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(port_forwarding, "_LOOPBACK", ("127.0.0.1", "127.0.0.2"))
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        ((listener, pair),) = listen([ForwardedPort(port, 80)], ["localhost"])
    with listener:
        assert describe_listener(listener, pair) == f"Forwarding from 127.0.0.2:{port} -> 80"
    assert capsys.readouterr().err == f"warning: another program already uses 127.0.0.1:{port}\n"


def test_a_repeated_address_is_used_once() -> None:
    listeners = listen([ForwardedPort(0, 80)], ["127.0.0.1", "localhost", "127.0.0.1"])
    try:
        hosts = [each.getsockname()[0] for each, _ in listeners]
    finally:
        for each, _ in listeners:
            each.close()
    assert hosts in (["127.0.0.1"], ["127.0.0.1", "::1"])


def test_an_empty_address_is_refused() -> None:
    with pytest.raises(UsageError, match="must not be empty"):
        listen([ForwardedPort(0, 80)], ["127.0.0.1", ""])


def test_exec_and_logs_accept_services(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(_service(app="web"))
    cluster.put(reported_pod("web-1", labels={"app": "web"}))
    cluster.logs["web-1", "app"] = [[b"hello\n"]]
    assert howbectl("logs svc/web").stdout == "hello\n"
