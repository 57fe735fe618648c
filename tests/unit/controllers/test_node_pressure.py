"""The taints of a node under pressure, and which pods still go there."""

from __future__ import annotations

from h9s._pb import core_pb2
from h9s.controllers.node_pressure import decide
from h9s.placement.filters import rejections
from h9s.placement.node import observed_node
from h9s.placement.pod_requirements import requirements_of
from tests.builders.nodes import node


def reporting(node: core_pb2.Node, **states: bool) -> core_pb2.Node:
    """The node after the controller has seen these conditions."""
    del node.status.conditions[:]
    for name, state in {"Ready": True, **states}.items():
        node.status.conditions.add(type=name, status=str(state))
    for operation in decide(node).operations:
        node = core_pb2.Node.FromString(operation.object.value)
    assert not decide(node).operations
    return node


def pressure_node(**allocatable: str) -> core_pb2.Node:
    return node(allocatable={"cpu": "1", **allocatable})


def keys(node: core_pb2.Node) -> list[str]:
    return [taint.key.removeprefix("node.kubernetes.io/") for taint in node.spec.taints]


def refusals(node: core_pb2.Node, **requests: str) -> list[str]:
    pod = core_pb2.Pod()
    pod.spec.containers.add().resources.requests.update(requests)
    return [reason.detail for reason in rejections(requirements_of(pod), observed_node(node))]


def test_taints_follow_the_conditions_and_others_stay():
    node = pressure_node()
    node.spec.taints.add(key="mine", effect="NoSchedule")
    node = reporting(node, MemoryPressure=True, DiskPressure=True, PIDPressure=False)
    assert keys(node) == ["mine", "disk-pressure", "memory-pressure"]
    node = reporting(node, MemoryPressure=False, DiskPressure=True, PIDPressure=True)
    assert keys(node) == ["mine", "disk-pressure", "pid-pressure"]


def test_memory_pressure_keeps_only_best_effort_pods_away():
    assert refusals(reporting(pressure_node(), MemoryPressure=True))
    assert not refusals(reporting(pressure_node(), MemoryPressure=True), cpu="10m")
    assert refusals(reporting(pressure_node(), DiskPressure=True), cpu="10m")


def test_ephemeral_storage_is_scheduled_where_the_node_measures_it():
    request = {"ephemeral-storage": "20Gi"}
    assert refusals(reporting(pressure_node(**{"ephemeral-storage": "15Gi"})), **request) == [
        "Insufficient ephemeral-storage: requested 20Gi, free 15Gi of 15Gi"
    ]
    assert not refusals(reporting(pressure_node(**request)), **request)
    assert not refusals(reporting(pressure_node()), **request)
