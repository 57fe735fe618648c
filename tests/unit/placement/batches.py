"""Places pods that are given as plain values, one after the other."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Generic, TypeVar

from h9s.api.workloads.pods import Resources
from h9s.placement.cluster import Cluster, ObservedPod
from h9s.placement.node import ObservedNode
from h9s.placement.pod_info import PodInfo
from h9s.placement.pod_requirements import PodRequirements
from h9s.placement.schedule import NodeChooser, Unschedulable
from h9s.placement.volume_binding import VolumeBinding

K = TypeVar("K")
PLAIN = PodInfo("default", {})


@dataclass(frozen=True)
class ScheduleResult(Generic[K]):
    nodes: dict[K, str]
    unschedulable: dict[K, Unschedulable]


def cluster_of(nodes: Iterable[ObservedNode]) -> Cluster:
    cluster = Cluster()
    for node in nodes:
        cluster.set_node(node.name, node)
    return cluster


def schedule_pods(
    pods: Iterable[tuple[K, PodRequirements | ObservedPod]],
    nodes: Iterable[ObservedNode] | Cluster,
    volumes: VolumeBinding[K] | None = None,
) -> ScheduleResult[K]:
    """Also checks each choice against a comparison of all nodes."""
    cluster = nodes if isinstance(nodes, Cluster) else cluster_of(nodes)
    chooser = NodeChooser(cluster)
    result: ScheduleResult[K] = ScheduleResult({}, {})
    for key, given in pods:
        pod = given if isinstance(given, ObservedPod) else ObservedPod(given, PLAIN)
        states = chooser.pre_filter(pod, volumes.pre_filter(key) if volumes else None)
        costs = {
            one.name: one.cost for one in chooser.scores(pod, states, chooser.suitable(pod.requirements))
        }
        if (name := chooser.best(pod, states)) is None:
            assert not costs
            result.unschedulable[key] = chooser.explain(pod, states)
            continue
        assert costs[name] == min(costs.values())
        result.nodes[key] = name
        if volumes:
            volumes.reserve(key, cluster.node(name))
        cluster.add(("new", str(key)), pod, name)
    return result


def placement_node(name: str = "n1", **fields) -> ObservedNode:
    """Return a node as placement sees it. By default, it has 4 cores and 8 GiB of memory."""
    fields.setdefault("allocatable", Resources(4000, 8 * 2**30))
    return ObservedNode(name, **fields)
