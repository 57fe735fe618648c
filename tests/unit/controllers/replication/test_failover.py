"""What keeps the pods of a replicated volume from its second copy, and what does not."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from h9s._pb.core_pb2 import Node, Pod
from h9s.api.volumes import replication
from h9s.controllers.replication import failover
from h9s.controllers.replication.observed import ObservedVolume
from h9s.controllers.replication.summary import summary
from h9s.placement.taints import PRESSURE_TAINTS
from tests.builders.nodes import node
from tests.builders.pods import pod
from tests.builders.replicated_volumes import connected_record, resyncing_record, stale_record

HOSTNAME = "kubernetes.io/hostname"
APART = {
    "pod_anti_affinity": {
        "required_during_scheduling_ignored_during_execution": [
            {"label_selector": {"match_labels": {"app": "db"}}, "topology_key": HOSTNAME}
        ]
    }
}


def machine(name: str, pressure: str = "", *, ready: str = "True", **spec: Any) -> Node:
    taints = [PRESSURE_TAINTS[pressure]._asdict()] if pressure else []
    made = node(name, ready=ready, allocatable={"memory": "2Gi"}, spec={"taints": taints, **spec})
    made.metadata.labels[HOSTNAME] = name
    made.metadata.annotations[replication.NODE_OFFER] = replication.Offer(free_bytes=2**33).annotation()
    return made


def member(name: str, on: str, memory: str = "", **spec: Any) -> Pod:
    """Return a pod that a StatefulSet has created, and that the scheduler has put on a node."""
    made = pod(name, node=on, spec=spec, labels={"app": "db"})
    made.metadata.owner_references.add(kind="StatefulSet", name="db", uid="db", controller=True)
    made.spec.containers[0].resources.requests.update({"memory": memory} if memory else {})
    made.spec.preemption_policy = "PreemptLowerPriority"
    return made


def volume(second: Node, *users: Pod, **more: Any) -> ObservedVolume:
    nodes = {"n1": machine("n1"), "n2": second}
    return ObservedVolume(connected_record(), nodes, users or (member("db", "n1"),), **more)


def without_handler() -> Node:
    made = machine("n2")
    made.metadata.annotations[replication.NODE_OFFER] = replication.Offer(fence_problem="noexec").annotation()
    return made


@pytest.mark.parametrize(
    ("observed", "cause"),
    [
        (volume(machine("n2", unschedulable=True)), "cordoned"),
        (volume(machine("n2", "MemoryPressure")), "memory-pressure"),
        (volume(machine("n2", "PIDPressure")), "pid-pressure"),
        (volume(machine("n2"), member("db", "n1", node_selector={HOSTNAME: "n1"})), "nodeSelector"),
        (volume(machine("n2"), local_nodes=frozenset({"n1"})), "local volume or folder on n1"),
        (volume(without_handler()), "noexec"),
        (volume(machine("n2"), member("db", "n1", "1Gi"), neighbors=(member("big", "n2", "2Gi"),)), "memory"),
        (volume(machine("n2"), member("a", "n1", "1Gi"), member("b", "n1", "1500Mi")), "pod b cannot run"),
        (volume(machine("n2"), member("db", "n1", affinity=APART), neighbors=(member("b", "n2"),)), "anti"),
        (volume(machine("n2"), neighbors=(member("b", "n2", affinity=APART),)), "anti-affinity"),
    ],
)
def test_a_volume_that_could_not_fail_over_says_why(observed, cause):
    phase, message, cannot_fail_over = summary(observed)
    assert (phase, cannot_fail_over) == (replication.REPLICATED, True)
    assert message.startswith("it could not fail over to n2: ")
    assert cause in message


@pytest.mark.parametrize(
    "observed",
    [
        volume(machine("n2", "DiskPressure")),
        volume(machine("n2", "MemoryPressure"), member("db", "n1", "1Gi")),
        volume(
            machine("n2"), member("db", "n1", "1Gi"), neighbors=(member("big", "n2", "2Gi", priority=-1),)
        ),
        replace(volume(machine("n2", unschedulable=True)), pods=()),
    ],
    ids=["disk pressure", "requests tolerate memory pressure", "preemption makes room", "no pods"],
)
def test_what_would_not_stop_a_failover_raises_no_alarm(observed):
    assert summary(observed) == (replication.REPLICATED, "", False)


@pytest.mark.parametrize(
    ("first", "second", "is_tolerated"),
    [
        (machine("n1", ready="Unknown"), machine("n2", "DiskPressure"), True),
        (machine("n1", unschedulable=True), machine("n2", "DiskPressure"), True),
        (machine("n1", "DiskPressure"), machine("n2", "DiskPressure"), True),
        (machine("n1"), machine("n2", "DiskPressure"), False),
        (machine("n1", "DiskPressure"), machine("n2"), False),
        (machine("n1", ready="Unknown"), machine("n2", "PIDPressure"), False),
    ],
)
def test_a_pod_tolerates_disk_pressure_only_if_it_has_no_other_node(first, second, is_tolerated):
    waiting = member("db", "")
    observed = ObservedVolume(connected_record(), {"n1": first, "n2": second}, (waiting,))
    assert failover.is_kept_out_by_disk_pressure(observed, waiting) == is_tolerated
    assert not failover.is_kept_out_by_disk_pressure(observed, failover.tolerating_disk_pressure(waiting))


def test_neither_a_stale_copy_nor_one_that_other_pods_rule_out_is_another_node():
    nodes, waiting = {"n1": machine("n1", "DiskPressure"), "n2": machine("n2")}, member("new", "")
    assert failover.is_kept_out_by_disk_pressure(ObservedVolume(stale_record(), nodes), waiting)
    in_use = ObservedVolume(connected_record(), nodes, (member("old", "n1"),))
    assert failover.is_kept_out_by_disk_pressure(in_use, waiting)


@pytest.mark.parametrize("record", [connected_record(), resyncing_record()], ids=["current", "stale"])
def test_a_copy_on_a_node_that_is_not_ready_is_not_catching_up(record):
    observed = replace(volume(machine("n2", ready="Unknown")), record=record)
    assert summary(observed).message == "only the copy on n1 is up to date: n2 is away"
