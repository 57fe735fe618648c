"""`cluster status` beside the apiservers: what runs on which machine, and what does not."""

from __future__ import annotations

import yaml

from h9s._pb import cluster_pb2, coordination_pb2, core_pb2
from h9s.cli.cluster_status import component_rows, components_of
from h9s.client.cluster.cluster_view import ClusterView
from h9s.diagnosis.alerts import problem_of
from h9s.diagnosis.snapshot import Snapshot
from tests.builders.metadata import START
from tests.builders.nodes import reported_node
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster

SILENT = "no report from howbe-proxy for 10 s: names do not work"


def _lease(name: str, holder: str, *, age: int = 0, component: str = "") -> coordination_pb2.Lease:
    lease = coordination_pb2.Lease()
    lease.metadata.name, lease.metadata.namespace = name, "h9s-system"
    if component:
        lease.metadata.labels["h9s.io/component"] = component
    lease.spec.holder_identity = holder
    lease.spec.lease_duration_seconds = 40 if component else 3
    lease.spec.renew_time.seconds = START - age
    return lease


def _machine(name: str, *, proxy: str = "True", ingress: str = "", ready: str = "True") -> core_pb2.Node:
    result = reported_node(name, ready=ready)
    if proxy:
        message = "" if proxy == "True" else SILENT
        result.status.conditions.add(type="ServiceProxyReady", status=proxy, message=message)
    if ingress:
        result.status.conditions.add(type="IngressControllerReady", status=ingress)
    return result


def _states(*args: object) -> list[tuple[str, str, str]]:
    nodes = [one for one in args if isinstance(one, core_pb2.Node)]
    leases = [one for one in args if isinstance(one, coordination_pb2.Lease)]
    return [(one.name, one.machine, one.state) for one in components_of(nodes, leases, now=START)]


def test_one_scheduler_leads_and_others_are_standby() -> None:
    found = _states(
        _lease("howbe-scheduler", "a"),
        _lease("howbe-scheduler-1", "a", component="howbe-scheduler"),
        _lease("howbe-scheduler-2", "b", component="howbe-scheduler"),
        _lease("howbe-scheduler-3", "c", age=60, component="howbe-scheduler"),
    )
    assert found == [
        ("howbe-scheduler", "a", "leader"),
        ("howbe-scheduler", "b", "standby"),
        ("howbe-scheduler", "c", "silent"),
    ]


def test_a_killed_scheduler_is_missing_before_its_lease_expires() -> None:
    found = _states(
        _lease("howbe-scheduler", "a", age=6),
        _lease("howbe-scheduler-1", "a", age=8, component="howbe-scheduler"),
    )
    assert found == [("howbe-scheduler", "a", "silent"), ("howbe-scheduler", "-", "missing")]


def test_schedulers_of_older_versions_have_no_own_lease() -> None:
    assert _states(_lease("howbe-scheduler", "a")) == [("howbe-scheduler", "a", "leader")]


def test_components_of_nodes() -> None:
    found = _states(
        _machine("n1", ingress="Unknown"), _machine("n2", proxy=""), _machine("n3", ready="False")
    )
    assert found == [
        ("howbelet", "n1", "ready"),
        ("howbe-proxy", "n1", "ready"),
        ("howbe-ingress", "n1", "silent"),
        ("howbelet", "n2", "ready"),
        ("howbe-proxy", "n2", "missing"),
        ("howbelet", "n3", "silent"),
        ("howbe-proxy", "n3", "unknown"),
    ]


def test_a_restarting_howbelet_is_silent() -> None:
    machine = _machine("n1")
    machine.status.conditions[0].reason = "HowbeletRestarting"
    assert ("howbelet", "n1", "silent") in _states(machine)


def test_only_unhealthy_components_of_a_large_cluster_are_listed() -> None:
    nodes = [_machine(f"n{number}", proxy="Unknown" if number == 7 else "True") for number in range(100)]
    found = components_of(nodes, [], now=START)
    assert component_rows(found, everything=False)[1:] == [["howbe-proxy", "n7", "silent", SILENT]]
    assert len(component_rows(found, everything=True)) == 201


def test_a_silent_proxy_is_shown_by_status_and_get(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.statuses = {"a:1": cluster_pb2.ClusterStatusResponse(replica_id="r1", role="leader")}
    cluster.put(_machine("n1", proxy="Unknown"))
    assert ["howbe-proxy", "n1", "silent", *SILENT.split()] in [
        line.split() for line in howbectl("cluster status --server a:1").lines
    ]
    shown = yaml.safe_load(howbectl("cluster status --server a:1 -o yaml").stdout)["components"]
    assert {"name": "howbe-proxy", "machine": "n1", "state": "silent", "message": SILENT} in shown
    assert howbectl("get nodes").lines[1].split()[1] == "Ready,ServiceProxyNotReady"


def test_a_replica_has_its_own_address_although_it_also_answers_at_a_virtual_one() -> None:
    status = cluster_pb2.ClusterStatusResponse(replica_id="h1", role="leader", leader_id="h1")
    status.replicas.add(id="h1", api_address="10.0.0.1:7400", voter=True)
    view = ClusterView({"10.0.0.9:7400": status, "10.0.0.1:7400": status}).without_duplicates()
    assert list(view.answers) == ["10.0.0.1:7400"]
    assert view.stale_addresses == ()


def test_a_component_that_fails_and_a_node_under_pressure_say_why() -> None:
    machine = _machine("n1")
    machine.status.conditions.add(type="IngressControllerReady", status="False", message="port 80 is taken")
    machine.status.conditions.add(type="DiskPressure", status="True", message="1Gi is free")
    machine.status.conditions.add(type="MemoryPressure", status="False", message="enough")
    found = {one.name: (one.state, one.message) for one in components_of([machine], [], now=START)}
    assert found["howbe-ingress"] == ("failing", "port 80 is taken")
    assert found["howbelet"] == ("ready", "DiskPressure: 1Gi is free")
    problem = problem_of(machine, Snapshot(START))
    assert problem is not None
    assert problem.cause == "port 80 is taken; 1Gi is free"
    assert not problem_of(_machine("n2", ingress="True"), Snapshot(START))
