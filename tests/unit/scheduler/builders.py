"""Nodes and pods for the scheduler, and what it decided of them."""

from __future__ import annotations

import copy

from h9s._pb import core_pb2
from h9s.placement.state import SchedulingCycle, SchedulingState
from tests.builders.nodes import node
from tests.builders.pods import pod


def node_offering(name: str = "n1", *, cpu: str = "4", ready: bool = True, **spec) -> core_pb2.Node:
    """Return a stored node that offers so many cores, and 8 GiB of memory."""
    allocatable = {"cpu": cpu, "memory": "8Gi"}
    return node(name, ready=str(ready), allocatable=allocatable, spec=spec, resource_version="1")


def pod_requesting(name: str, *, cpu: str = "1", node: str = "", phase: str = "Pending") -> core_pb2.Pod:
    """Return a stored pod that requests so many cores."""
    main = core_pb2.Container(resources=core_pb2.ResourceRequirements(requests={"cpu": cpu}))
    return pod(name, node=node, containers=[main], phase=phase, uid=f"uid-{name}")


def changed(obj, edit):
    new = copy.deepcopy(obj)
    edit(new)
    return new


def bound(decided: SchedulingCycle) -> dict[str, str]:
    return {pod.metadata.name: node.metadata.name for pod, node, _ in decided.bindings}


def failed(decided: SchedulingCycle) -> list[str]:
    return [pod.metadata.name for pod, _ in decided.unschedulable]


def make_state(*objects) -> SchedulingState:
    state = SchedulingState()
    for obj in objects:
        if isinstance(obj, core_pb2.Node):
            state.observe_node(None, obj)
        else:
            state.observe_pod(None, obj)
    return state


def related(name: str, *, near: str = "", apart: str = "", node: str = "") -> core_pb2.Pod:
    """A pod that must be near to, or apart from, those of an app."""
    pod = pod_requesting(name, node=node)
    pod.metadata.labels["app"] = name
    affinity = pod.spec.affinity
    for app, terms in (
        (near, affinity.pod_affinity.required_during_scheduling_ignored_during_execution),
        (apart, affinity.pod_anti_affinity.required_during_scheduling_ignored_during_execution),
    ):
        if app:
            term = terms.add(topology_key="kubernetes.io/hostname")
            term.label_selector.match_labels["app"] = app
    return pod


def labelled_node(name: str) -> core_pb2.Node:
    node = node_offering(name)
    node.metadata.labels["kubernetes.io/hostname"] = name
    return node


def ranked(pod: core_pb2.Pod, priority: int) -> core_pb2.Pod:
    """As admission leaves it; ready if it has a node."""
    pod.spec.priority, pod.spec.preemption_policy = priority, "PreemptLowerPriority"
    pod.spec.priority_class_name = f"class-{priority}" if priority else ""
    if pod.spec.node_name:
        pod.status.conditions.add(type="Ready", status="True")
    return pod
