from __future__ import annotations

import re

import pytest

from h9s._pb import apps_pb2, coordination_pb2, core_pb2, meta_pb2
from h9s.cli.describe.description import Section
from h9s.syntax.names import LAST_APPLIED
from tests.builders.events import event
from tests.builders.metadata import START
from tests.builders.nodes import reported_node
from tests.builders.pods import reported_pod
from tests.builders.workloads import deployment, replica_set_of
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster


def _squeezed(text: str) -> list[str]:
    return [re.sub(r" {2,}", "  ", line.strip()) for line in text.splitlines()]


def test_each_section_is_aligned_separately() -> None:
    section = Section()
    section.add("Name", "web")
    section.add_map("Labels", {"b": "2", "a": "1"})
    inner = section.add_section("Containers").add_section("app")
    inner.add("Image", "web:1")
    inner.add_lines("Command", [])
    section.add_table("Conditions", ["Type", "Status"], [["Ready", "True"]])
    section.add_table("Events", ["Type"], [])
    assert section.lines() == [
        "Name:    web",
        "Labels:  a=1",
        "         b=2",
        "Containers:",
        "  app:",
        "    Image:    web:1",
        "    Command:  <none>",
        "Conditions:",
        "  Type    Status",
        "  ----    ------",
        "  Ready   True",
        "Events:  <none>",
    ]


@pytest.fixture
def failing_pod(cluster: FakeCluster) -> None:
    """Store the pod `web`, whose container keeps crashing."""
    web = reported_pod("web", labels={"app": "web"})
    web.metadata.annotations.update({"note": "two\nlines", LAST_APPLIED: "{}"})
    container = web.spec.containers[0]
    container.command.extend(["sh", "-c", "exit 3"])
    container.ports.add(container_port=80)
    container.env.add(name="MODE", value="fast")
    container.env.add(name="IP").value_from.field_ref.field_path = "status.podIP"
    container.resources.limits["cpu"] = "500m"
    status = web.status.container_statuses[0]
    status.restart_count = 4
    status.state.Clear()
    status.state.waiting.reason = "CrashLoopBackOff"
    status.state.waiting.message = "back-off 40s"
    status.last_state.terminated.exit_code = 3
    status.last_state.terminated.reason = "Error"
    cluster.put(web)


def test_a_failing_pod_is_described_with_its_container(failing_pod, howbectl: Howbectl) -> None:
    stdout = howbectl("describe pod web").stdout
    lines = _squeezed(stdout)
    for line in (
        "Name:  web",
        "Node:  n1",
        "Labels:  app=web",
        "Annotations:  note: two lines",
        "Status:  CrashLoopBackOff",
        "IP:  127.1.0.2",
        "Image:  busybox:1",
        "Ports:  80/TCP",
        "MODE: fast",
        "State:  Waiting: CrashLoopBackOff",
        "back-off 40s",
        "Last State:  Terminated",
        "Exit Code: 3",
        "Restart Count:  4",
    ):
        assert any(line in each for each in lines), line
    assert "(status.podIP)" in stdout


def test_the_last_applied_manifest_is_left_out(failing_pod, howbectl: Howbectl) -> None:
    stdout = howbectl("describe pod web").stdout
    assert "note: two lines" in stdout
    assert LAST_APPLIED not in stdout


def test_a_pod_has_its_own_events_oldest_first(failing_pod, cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(event("late", reason="BackOff", message="again", seconds_ago=5, type="Warning", count=4))
    cluster.put(event("early", reason="Scheduled", message="to n1", seconds_ago=60))
    cluster.put(event("other", about="another"))
    stdout = howbectl("describe pod web").stdout
    assert stdout.index("Scheduled") < stdout.index("BackOff  ")
    assert "5s (x4 over 3m5s)" in stdout
    assert "another" not in stdout


def test_a_terminating_pod(cluster: FakeCluster, howbectl: Howbectl) -> None:
    leaving = reported_pod("web")
    leaving.metadata.deletion_timestamp.seconds = START + 20
    leaving.metadata.deletion_grace_period_seconds = 30
    cluster.put(leaving)
    assert "Terminating (for 10s, grace period 30s)" in howbectl("describe pod web").stdout


def test_a_deployment_with_its_replica_sets(cluster: FakeCluster, howbectl: Howbectl) -> None:
    web = deployment("web")
    web.status.conditions.add(type="Available", status="True", reason="MinimumReplicasAvailable")
    cluster.put(web)
    cluster.put(replica_set_of(web, revision=1, replicas=1))
    cluster.put(replica_set_of(web, revision=2, replicas=3))
    lines = _squeezed(howbectl("describe deploy/web").stdout)
    for line in (
        "Selector:  app=web",
        "Replicas:  3 desired | 3 updated | 3 total | 3 available | 0 unavailable",
        "Strategy:  RollingUpdate, 25% max unavailable, 25% max surge",
        "Old ReplicaSets:  web-r1 (1/1 replicas created)",
        "New ReplicaSet:  web-r2 (3/3 replicas created)",
        "Events:  <none>",
    ):
        assert line in lines


def test_a_replica_set_counts_its_own_pods(cluster: FakeCluster, howbectl: Howbectl) -> None:
    mine = replica_set_of(deployment("web"), revision=1, replicas=2)
    cluster.put(mine)
    labels = dict(mine.spec.selector.match_labels)
    for name, phase in (("a", "Running"), ("b", "Pending"), ("stranger", "Running")):
        each = reported_pod(name, phase=phase, labels=labels)
        if name != "stranger":
            each.metadata.owner_references.add(kind="ReplicaSet", uid=mine.metadata.uid, controller=True)
        cluster.put(each)
    lines = _squeezed(howbectl("describe rs web-r1").stdout)
    assert "Pods:  1 Running / 1 Waiting / 0 Succeeded / 0 Failed" in lines
    assert "Controlled By:  Deployment/web" in lines


def test_a_node_with_its_pods(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_node("n1"))
    busy = reported_pod("busy")
    busy.spec.containers[0].resources.requests.update({"cpu": "500m", "memory": "1Gi"})
    cluster.put(busy)
    cluster.put(reported_pod("done", phase="Succeeded"))
    cluster.put(reported_pod("elsewhere", node="n2"))
    stdout = howbectl("describe node n1").stdout
    lines = _squeezed(stdout)
    assert "Pods (1):" in lines
    assert "default  busy  500m (25%)  1Gi (25%)  3m12s" in lines
    assert "InternalIP:  10.0.0.5" in lines
    assert "elsewhere" not in stdout


def test_a_kind_without_a_describer_shows_all_fields(cluster: FakeCluster, howbectl: Howbectl) -> None:
    lease = coordination_pb2.Lease()
    lease.metadata.name, lease.metadata.namespace = "scheduler", "h9s-system"
    lease.spec.holder_identity, lease.spec.lease_duration_seconds = "s1", 5
    cluster.put(lease)
    lines = _squeezed(howbectl("describe lease scheduler -n h9s-system").stdout)
    assert "Holder Identity:  s1" in lines
    assert "Lease Duration Seconds:  5" in lines


def test_several_objects_are_separated(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("a", labels={"app": "x"}))
    cluster.put(reported_pod("b", labels={"app": "x"}))
    stdout = howbectl("describe pods -l app=x").stdout
    assert stdout.count("\n\n\nName:") == 1
    nothing = howbectl("describe deploy")
    assert (nothing.exit_code, nothing.stdout) == (0, "")
    assert nothing.stderr == "No resources found in default namespace.\n"


def test_empty_objects_of_every_kind_can_be_described(cluster: FakeCluster, howbectl: Howbectl) -> None:
    for cls in (core_pb2.Pod, core_pb2.Node, apps_pb2.Deployment, apps_pb2.ReplicaSet, core_pb2.Event):
        empty = cls()
        empty.metadata.name = "bare"
        if cls is not core_pb2.Node:
            empty.metadata.namespace = "default"
        cluster.objects.put(empty)
        result = howbectl(f"describe {cls.DESCRIPTOR.name} bare")
        assert result.exit_code == 0
        assert result.lines[0].split() == ["Name:", "bare"]


def test_describe_by_name_prefix(cluster: FakeCluster, howbectl: Howbectl) -> None:
    for name in ("web-zl1", "web-zl2", "web-x"):
        cluster.put(reported_pod(name))
    names = [line.split()[1] for line in howbectl("describe pod web-zl").lines if line.startswith("Name:")]
    assert names == ["web-zl1", "web-zl2"]
    assert howbectl("describe pod db").stderr == 'Error from server (NotFound): pods "db" not found\n'


def test_a_stateful_set_and_its_pod_say_what_a_lost_node_holds(
    cluster: FakeCluster, howbectl: Howbectl
) -> None:
    stateful_set = apps_pb2.StatefulSet(
        metadata=meta_pb2.ObjectMeta(name="db", namespace="default", uid="db")
    )
    stateful_set.spec.selector.match_labels["app"] = "db"
    lost = reported_pod("db-0")
    lost.metadata.labels["app"] = "db"
    lost.metadata.owner_references.add(kind="StatefulSet", name="db", uid="db", controller=True)
    lost.metadata.deletion_timestamp.seconds = START
    lost.status.reason, lost.status.message = "NodeLost", "its volume is on that machine"
    cluster.put(stateful_set)
    cluster.put(lost)
    assert "its volume is on that machine" in howbectl("describe pod db-0").stdout
    described = howbectl("describe statefulset db").stdout
    assert "0 Running / 0 Waiting / 0 Succeeded / 0 Failed / 1 NodeLost" in described
    assert "db-0: its volume is on that machine" in described
