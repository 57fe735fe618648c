"""Pods that share GPUs fit beside each other, and not beside a pod that needs its own."""

from __future__ import annotations

import pytest

from h9s._pb import core_pb2
from tests.unit.scheduler.builders import bound, failed, make_state, node_offering, pod_requesting

GPU = "nvidia.com/gpu"


def gpu_node(gpus: int = 1, *, sharing: str = "true") -> core_pb2.Node:
    node = node_offering()
    node.status.allocatable[GPU] = str(gpus)
    if sharing:
        node.metadata.annotations["h9s.io/unlimited-gpu-sharing"] = sharing
    return node


def gpu_pod(name: str, *, shares: bool = True, gpus: int = 1, node: str = "") -> core_pb2.Pod:
    pod = pod_requesting(name, cpu="100m", node=node)
    pod.spec.containers[0].resources.requests[GPU] = str(gpus)
    pod.spec.priority = 0
    if shares:
        pod.metadata.annotations["h9s.io/share-gpus"] = "true"
    return pod


def test_pods_that_share_fit_on_one_gpu_but_get_no_more_than_there_are():
    cycle = make_state(gpu_node(), *map(gpu_pod, "abc"), gpu_pod("two", gpus=2)).schedule()
    assert (list(bound(cycle)), failed(cycle)) == (["a", "b", "c"], ["two"])


@pytest.mark.parametrize("first_shares", [True, False])
def test_a_pod_that_needs_its_own_gpu_does_not_meet_one_that_shares(first_shares):
    pods = gpu_pod("a", shares=first_shares), gpu_pod("b", shares=not first_shares)
    assert failed(make_state(gpu_node(), *pods).schedule()) == ["b"]
    assert failed(make_state(gpu_node(2), *pods, gpu_pod("c")).schedule()) == []


@pytest.mark.parametrize("sharing", ["false", ""], ids=["with a number", "of an earlier release"])
def test_other_nodes_count_every_pod(sharing):
    assert failed(make_state(gpu_node(2, sharing=sharing), *map(gpu_pod, "abc")).schedule()) == ["c"]


def test_a_pod_that_shares_preempts_only_a_pod_that_does_not():
    urgent = gpu_pod("urgent", gpus=2)
    urgent.spec.priority, urgent.spec.priority_class_name = 100, "urgent"
    urgent.spec.preemption_policy = "PreemptLowerPriority"
    running = gpu_pod("own", shares=False, node="n1"), gpu_pod("a", node="n1"), gpu_pod("b", node="n1")
    (nomination,) = make_state(gpu_node(2), *running, urgent).schedule().nominations.values()
    assert [each.pod.metadata.name for each in nomination.victims] == ["own"]
