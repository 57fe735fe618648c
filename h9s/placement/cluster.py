"""The nodes, with the pods that are assigned to them."""

from __future__ import annotations

from collections import Counter, OrderedDict
from collections.abc import Iterator, Mapping
from typing import NamedTuple, TypeVar

from h9s._pb import core_pb2
from h9s.api.objects import Key
from h9s.placement.node import ObservedNode
from h9s.placement.pod_counts import PodCounts
from h9s.placement.pod_info import PodInfo, read_pod_info
from h9s.placement.pod_requirements import PodRequirements, held_by
from h9s.placement.replica_spread import spread_owner_of
from h9s.placement.volume_binding import PodClaims, claims_of_pod

T = TypeVar("T")


class ObservedPod(NamedTuple):
    """A pod as the scheduler sees it: what it takes of a node, and what it means to other pods."""

    requirements: PodRequirements
    info: PodInfo
    #: The uid of the controller with whose other pods it is spread, or "" for none.
    owner: str = ""
    priority: int = 0
    #: This is None if the pod has no claims.
    claims: PodClaims | None = None


def observed_pod(pod: core_pb2.Pod) -> ObservedPod:
    """Return the scheduler's view of a pod. This never fails."""
    return ObservedPod(
        held_by(pod), read_pod_info(pod), spread_owner_of(pod), pod.spec.priority, claims_of_pod(pod)
    )


class Cluster:
    """The nodes with their pods. Change it only through its methods. A pod may be on a node that does not
    exist."""

    def __init__(self) -> None:
        #: The nodes as if they had no pods.
        self.empty_nodes: dict[str, ObservedNode] = {}
        #: How often `empty_nodes` has changed.
        self.generation = 0
        self.node_of: dict[Key, str] = {}
        self.counts = PodCounts(self.empty_nodes)
        #: By owner: the number of its pods on each node.
        self.pods_per_owner: dict[str, Counter[str]] = {}
        #: The number of pods that have each priority.
        self.priorities = Counter[int]()
        #: A number that rises whenever a pod comes or goes, or a node is stored.
        self.revision = 0
        #: By node: the `revision` of its last change. The node that has changed last comes last.
        self.revisions = OrderedDict[str, int]()
        #: A cache of `node`: the nodes with their pods added.
        self._nodes: dict[str, ObservedNode] = {}
        self._pods: dict[str, dict[Key, ObservedPod]] = {}

    def node(self, name: str) -> ObservedNode:
        """Return the node with its pods."""
        if (node := self._nodes.get(name)) is None:
            held = (pod.requirements for pod in self.pods_on(name).values())
            node = self._nodes[name] = self.empty_nodes[name].with_pods(held)
        return node

    def pods_on(self, name: str) -> Mapping[Key, ObservedPod]:
        """Return the pods of a node."""
        return self._pods.get(name, {})

    def changed_since(self, revision: int) -> Iterator[str]:
        """Yield the nodes that were stored, or whose pods have changed, after this `revision`."""
        for name in reversed(self.revisions):
            if self.revisions[name] <= revision:
                return
            yield name

    def set_node(self, name: str, empty: ObservedNode | None) -> None:
        """Store a new or changed node, without its pods. If `empty` is None, the node is gone."""
        if empty is None:
            del self.empty_nodes[name], self.revisions[name]
        else:
            self.empty_nodes[name] = empty
            self._touch(name)
        self._nodes.pop(name, None)
        self.generation += 1
        self.counts.forget()

    def add(self, key: Key, pod: ObservedPod, name: str) -> None:
        """Put a pod on the node `name`. The pod must not be on any node yet."""
        self.node_of[key] = name
        self._pods.setdefault(name, {})[key] = pod
        self.counts.add(key, pod.info, name)
        self.priorities[pod.priority] += 1
        if pod.owner:
            if pod.owner not in self.pods_per_owner:
                self.pods_per_owner[pod.owner] = Counter()
            self.pods_per_owner[pod.owner][name] += 1
        if name in self._nodes:
            self._nodes[name] = self._nodes[name].with_pod(pod.requirements)
        self._touch(name)

    def remove(self, key: Key) -> ObservedPod | None:
        """Take the pod from its node, and return it; None if it had none."""
        if (name := self.node_of.pop(key, None)) is None:
            return None
        pod = self._pods[name].pop(key)
        if not self._pods[name]:
            del self._pods[name]
        self.counts.remove(key, pod.info)
        _decrease(self.priorities, pod.priority)
        if pod.owner:
            _decrease(self.pods_per_owner[pod.owner], name)
            if not self.pods_per_owner[pod.owner]:
                del self.pods_per_owner[pod.owner]
        self._nodes.pop(name, None)
        self._touch(name)
        return pod

    def _touch(self, name: str) -> None:
        self.revision += 1
        if name in self.empty_nodes:
            self.revisions[name] = self.revision
            self.revisions.move_to_end(name)


def _decrease(counter: Counter[T], key: T) -> None:
    counter[key] -= 1
    if not counter[key]:
        del counter[key]
