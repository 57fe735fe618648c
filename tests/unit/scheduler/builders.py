"""Nodes and pods for the scheduler, and what it decided of them."""

from __future__ import annotations

import copy

from h9s._pb import core_pb2, meta_pb2
from h9s.placement.state import SchedulingCycle, SchedulingState


def make_node(name: str = "n1", *, cpu: str = "4", ready: bool = True, **spec) -> core_pb2.Node:
    return core_pb2.Node(
        metadata=meta_pb2.ObjectMeta(name=name, resource_version="1"),
        spec=core_pb2.NodeSpec(**spec),
        status=core_pb2.NodeStatus(
            allocatable={"cpu": cpu, "memory": "8Gi"},
            conditions=[meta_pb2.Condition(type="Ready", status="True" if ready else "False")],
        ),
    )


def make_pod(name: str, *, cpu: str = "1", node: str = "", phase: str = "Pending") -> core_pb2.Pod:
    resources = core_pb2.ResourceRequirements(requests={"cpu": cpu})
    return core_pb2.Pod(
        metadata=meta_pb2.ObjectMeta(name=name, namespace="default", uid=f"uid-{name}"),
        spec=core_pb2.PodSpec(containers=[core_pb2.Container(resources=resources)], node_name=node),
        status=core_pb2.PodStatus(phase=phase),
    )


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
    pod = make_pod(name, node=node)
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
    node = make_node(name)
    node.metadata.labels["kubernetes.io/hostname"] = name
    return node


def ranked(pod: core_pb2.Pod, priority: int) -> core_pb2.Pod:
    """As admission leaves it; ready if it has a node."""
    pod.spec.priority, pod.spec.preemption_policy = priority, "PreemptLowerPriority"
    pod.spec.priority_class_name = f"class-{priority}" if priority else ""
    if pod.spec.node_name:
        pod.status.conditions.add(type="Ready", status="True")
    return pod
