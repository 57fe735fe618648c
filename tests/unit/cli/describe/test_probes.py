from __future__ import annotations

import pytest

from h9s._pb import probes_pb2
from h9s.cli.describe.containers import probe_text
from h9s.diagnosis.readiness import action_text
from tests.builders.pods import reported_pod
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster


def http(**fields: object) -> probes_pb2.HTTPGetAction:
    action = probes_pb2.HTTPGetAction(**fields)  # type: ignore[arg-type]
    action.port.string_value = "web"
    return action


def tcp() -> probes_pb2.TCPSocketAction:
    action = probes_pb2.TCPSocketAction()
    action.port.int_value = 6379
    return action


@pytest.mark.parametrize(
    ("probe", "text"),
    [
        (probes_pb2.Probe(exec=probes_pb2.ExecAction(command=["cat", "/x"])), "exec [cat /x]"),
        (probes_pb2.Probe(http_get=http(path="/live")), "http-get http://:web/live"),
        (probes_pb2.Probe(http_get=http(scheme="HTTPS", host="h")), "http-get https://h:web/"),
        (probes_pb2.Probe(tcp_socket=tcp()), "tcp-socket :6379"),
        (probes_pb2.Probe(grpc=probes_pb2.GRPCAction(port=9, service="s")), "grpc <pod>:9 s"),
    ],
)
def test_probes_with_default_settings(probe: probes_pb2.Probe, text: str) -> None:
    assert probe_text(probe) == f"{text} delay=0s timeout=1s period=10s #success=1 #failure=3"


def test_probes_with_own_settings() -> None:
    probe = probes_pb2.Probe(
        tcp_socket=tcp(), initial_delay_seconds=5, timeout_seconds=2, period_seconds=3, failure_threshold=30
    )
    assert probe_text(probe).endswith("delay=5s timeout=2s period=3s #success=1 #failure=30")


def test_a_hook_may_sleep() -> None:
    assert action_text(probes_pb2.LifecycleHandler(sleep=probes_pb2.SleepAction(seconds=7))) == "sleep 7s"


def test_a_pod_shows_its_probes_and_init_containers(cluster: FakeCluster, howbectl: Howbectl) -> None:
    described = reported_pod("web")
    container = described.spec.containers[0]
    container.readiness_probe.tcp_socket.CopyFrom(tcp())
    container.lifecycle.pre_stop.exec.command.extend(["nginx", "-s", "quit"])
    described.spec.init_containers.add(name="setup", image="busybox:1")
    described.status.init_container_statuses.add(name="setup").state.terminated.reason = "Completed"
    cluster.put(described)
    text = howbectl("describe pod web").stdout
    assert "Readiness:" in text
    assert "tcp-socket :6379 delay=0s" in text
    assert "exec [nginx -s quit]" in text
    assert text.index("Init Containers:") < text.index("setup:") < text.index("\nContainers:")
