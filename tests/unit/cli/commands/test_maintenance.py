from __future__ import annotations

import json
import re
from typing import Any

import pytest

from h9s._pb.cluster_pb2 import ClusterStatusResponse
from h9s._pb.cluster_settings_pb2 import ClusterSettings, ClusterSettingsStatus, MachineReport
from h9s._pb.coordination_pb2 import Lease, LeaseSpec
from h9s._pb.core_pb2 import Node
from h9s._pb.maintenance_pb2 import Maintenance, MaintenanceSpec, MaintenanceStatus
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.kinds import MAINTENANCE_LEVEL
from h9s.api.machines.upgrades import NAMESPACE, RESERVATION, UPGRADE
from h9s.machine.upgrade.lease import refusal


@pytest.fixture(autouse=True)
def _installed(cluster):
    cluster.statuses = dict.fromkeys(cluster.servers, ClusterStatusResponse(feature_level=MAINTENANCE_LEVEL))
    cluster.put(
        ClusterSettings(
            metadata=ObjectMeta(name="cluster"),
            status=ClusterSettingsStatus(servers=[MachineReport(name="m1")]),
        )
    )
    cluster.plan.losses.add(nodes=["m1"], voters=3, voters_left=2)


@pytest.mark.parametrize(("answer", "orders"), [("y\n", 1), ("n\n", 0), ("", 0)])
def test_a_drill_shows_the_plan_and_needs_a_yes(howbectl, answer, orders):
    assert "Without m1: 2 of 3 servers" in howbectl("drill m1 --no-wait", stdin=answer).stderr
    assert len(howbectl("get maintenances -o name").lines) == orders


def test_the_plan_has_the_order_of_the_reboots(cluster, howbectl):
    status = ClusterStatusResponse(feature_level=MAINTENANCE_LEVEL, replica_id="m2", leader_id="m1")
    for name in ("m1", "m2", "m3"):
        status.replicas.add(id=name)
    cluster.statuses = dict.fromkeys(cluster.servers, status)
    cluster.put(Node(metadata=ObjectMeta(name="a1")))
    said = howbectl("cluster reboot --dry-run").stderr
    assert re.findall(r"While (\w+) reboots", said) == ["m2", "m3", "m1", "a1"], said


def test_the_plan_of_a_reboot_knows_that_pods_leave_one_at_a_time(cluster, howbectl):
    for name, count in (("single", 1), ("pair", 2)):
        key = {"kind": "Deployment", "name": name}
        cluster.plan.change.findings.add(severity="Notice", reason="Pauses", object=key, message="pauses")
        for _ in range(count):
            cluster.plan.change.pods.add(workload=key, fate="Ends")
    said = howbectl("cluster reboot m1 --dry-run").stderr
    assert said == "While m1 reboots:\n  Notice:   deployment/single pauses\n"
    assert howbectl("get maintenances -o name").lines == []


@pytest.mark.parametrize(
    ("line", "why"),
    [
        ("drill", "name the machine"),
        ("drill m1 --duration 1h", "from 20s to 5m"),
        ("drill m1", "use --yes in scripts"),
        ("drill m1 --dry-run -o json", "prints only text"),
        ("drill m1 --status", "cannot be combined"),
        ("cluster reboot --timeout 0", "from 30s to 24h"),
        ("cluster reboot --cancel", "no record of a reboot"),
    ],
)
def test_mistakes(howbectl, line, why):
    assert why in howbectl(line).stderr


def test_an_order_that_was_refused_during_a_round_does_not_hide_its_result(cluster, howbectl):
    for name, created, phase in (("second", 200, "Refused"), ("first", 100, "Succeeded")):
        order = Maintenance(metadata=ObjectMeta(name=name), spec=MaintenanceSpec(action="Reboot"))
        order.metadata.creation_timestamp.seconds, order.status.phase = created, phase
        cluster.put(order)
    assert howbectl("cluster reboot --status").lines == ["Succeeded: first"]


@pytest.mark.parametrize(
    ("machine", "step", "ago", "advice"),
    [
        ("m1", "Cutting", 0, "drill --status"),
        ("m1", "Rebooting", 0, "reboot --status"),
        ("m2", "Cutting", 0, "fix its network"),
        ("m1", "Cutting", 400, "fix its network"),
    ],
)
def test_why_knows_that_a_machine_is_away_on_purpose(cluster, howbectl, clock, machine, step, ago, advice):
    node = Node(metadata=ObjectMeta(name="m1"))
    node.status.conditions.add(type="Ready", status="Unknown")
    status = MaintenanceStatus(phase="Running", step=step, remaining=[machine])
    status.since.seconds = int(clock.wall()) - ago
    cluster.put(node)
    cluster.put(Maintenance(metadata=ObjectMeta(name="a"), status=status))
    assert advice in howbectl("why node/m1").stdout


def test_the_last_result_is_shown(cluster, howbectl):
    result = {
        "kind": "Service",
        "name": "web",
        "observed": "Stops",
        "away_milliseconds": 60500,
        "difference": "why",
    }
    status: Any = {"phase": "Succeeded", "results": [result]}
    cluster.put(
        Maintenance(metadata=ObjectMeta(name="a"), spec=MaintenanceSpec(action="Drill"), status=status)
    )
    shown = howbectl("drill --status")
    assert (shown.exit_code, shown.lines[1].split()) == (3, ["service/web", "Stops", "60.5s"])
    assert "service/web differed from the plan: why" in shown.lines
    (stored,) = json.loads(howbectl("drill --status -o json").stdout)["status"]["results"]
    assert stored["awayMilliseconds"] == 60500


@pytest.mark.parametrize("name", [UPGRADE, RESERVATION])
def test_the_advised_command_removes_the_lock(cluster, howbectl, name):
    spec = LeaseSpec(holder_identity="m2", lease_duration_seconds=60)
    cluster.put(lease := Lease(metadata=ObjectMeta(name=name, namespace=NAMESPACE), spec=spec))
    (advised,) = re.findall(r"^m2 .*`howbectl (.*)`", refusal(lease, "m1", now=0))
    assert howbectl(advised).exit_code == 0
    assert howbectl("get leases -A -o name").lines == []
