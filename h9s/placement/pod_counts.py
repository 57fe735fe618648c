"""Counts pods by topology domain, for the plugins that look at other pods.

A *domain* is the set of nodes that have the same value of a label, such as one zone. A count is made when it
is first asked for, and then follows each pod that comes or goes.

Two things keep the matching cheap. Pods that share one PodInfo, here called *replicas*, are matched together.
And each selector is indexed by one label that it requires, so that pods without that label are not tried.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from typing import Generic, NamedTuple, TypeAlias, TypeVar

from h9s.api.labels import Operator, Selector
from h9s.api.objects import Key
from h9s.placement.node import ObservedNode
from h9s.placement.pod_info import PodAffinityTerm, PodInfo

T = TypeVar("T", bound=Hashable)
#: A label's key and value. In the indexes, every pod also has the label None, under which the selectors are
#: kept that require no particular label.
_Label: TypeAlias = tuple[str, str] | None
#: How many counts are kept. Nothing tells when a count is no longer needed, so all are dropped above this.
_MAX_COUNTS = 1024


class Topology(NamedTuple):
    """The domain of each node that counts, and how many domains there are."""

    key: str
    domain_of: Mapping[str, str]
    size: int


class DomainCounts:
    """The number of pods of some sort in each domain."""

    def __init__(self, topology: Topology, selects: Callable[[PodInfo], bool]) -> None:
        self.topology, self.selects = topology, selects
        self.total = 0
        self._domain_of = topology.domain_of
        self._is_per_node = topology.size == len(topology.domain_of)
        self._counts: dict[str | None, int] = {}
        #: How many domains have each count.
        self._histogram = Counter({0: topology.size})
        #: The count of the emptiest domain.
        self.least = 0

    def at(self, node: ObservedNode) -> int:
        """Return the number in the node's domain; 0 if it is in none."""
        return self._counts.get(node.labels.get(self.topology.key), 0)

    def signature(self, node_name: str) -> Hashable:
        """Return a value that is equal only for nodes with equal counts, and that changes only when the
        node's own pods do. It is the count if each node is a domain of its own, and otherwise the domain's
        name."""
        domain = self._domain_of.get(node_name)
        return self._counts.get(domain, 0) if self._is_per_node and domain is not None else domain

    def change(self, node_name: str, step: int) -> None:
        """Count a pod that comes to the node (`step` is 1) or leaves it (-1)."""
        if (domain := self._domain_of.get(node_name)) is None:
            return
        after = self._counts[domain] = self._counts.get(domain, 0) + step
        self.total += step
        self._histogram[after - step] -= 1
        self._histogram[after] += 1
        # A count changes by one. So if no domain has the old minimum any more, this one has the new.
        if after < self.least or not self._histogram[self.least]:
            self.least = after

    def describe(self, node: ObservedNode) -> str:
        """Describe the count of the node's domain, as in `zone=a has 2 pod(s)`."""
        return f"{self.topology.key}={node.labels[self.topology.key]} has {self.at(node)} pod(s)"


class _LabelIndex(Generic[T]):
    """An index of values by label. A value that was added several times stays until it was removed as
    often."""

    def __init__(self) -> None:
        self._values: dict[_Label, dict[T, int]] = {}

    def change(self, label: _Label, value: T, step: int) -> None:
        values = self._values.setdefault(label, {})
        values[value] = values.get(value, 0) + step
        if not values[value]:
            del values[value]
        if not values:
            del self._values[label]

    def find(self, *labels: _Label) -> list[T]:
        return [value for label in labels for value in self._values.get(label, ())]


class _Replicas:
    """Pods that share one PodInfo, with their nodes, and the counts that they are in."""

    def __init__(self, info: PodInfo, counts: list[DomainCounts]) -> None:
        self.info, self.counts = info, counts
        self.nodes: dict[Key, str] = {}


class PodCounts:
    """The pods on all nodes, and their counts by domain. Call `forget` when nodes or `namespaces` have
    changed."""

    def __init__(self, nodes: Mapping[str, ObservedNode]) -> None:
        #: The labels of each namespace, by its name.
        self.namespaces: dict[str, Mapping[str, str]] = {}
        self._nodes = nodes
        #: By the identity of their PodInfo.
        self._replicas: dict[int, _Replicas] = {}
        self._replicas_by_label = _LabelIndex[_Replicas]()
        #: The affinity terms of these pods that affect where later pods go, by a label that their selector
        #: requires. Each comes with its weight, which is None for required anti-affinity.
        self._terms = _LabelIndex[tuple[int | None, PodAffinityTerm]]()
        self._topologies: dict[Hashable, Topology] = {}
        self._counts: dict[Hashable, DomainCounts] = {}
        self._counts_by_label = _LabelIndex[DomainCounts]()

    def forget(self, *, only_if_many: bool = False) -> None:
        """Drop all cached counts, or with `only_if_many` only if there are more than `_MAX_COUNTS`. Counts
        that were returned earlier are then no longer updated."""
        if len(self._counts) > (_MAX_COUNTS if only_if_many else 0):
            self._topologies.clear()
            self._counts.clear()
            self._counts_by_label = _LabelIndex()
            for replicas in self._replicas.values():
                replicas.counts.clear()

    def add(self, key: Key, info: PodInfo, node_name: str) -> None:
        """Count a pod that comes to a node."""
        replicas = self._replicas.get(id(info))
        if replicas is None:
            known = self._counts_by_label.find(None, *info.labels.items())
            replicas = self._replicas[id(info)] = _Replicas(info, [one for one in known if one.selects(info)])
            self._index(replicas, 1)
        replicas.nodes[key] = node_name
        for counts in replicas.counts:
            counts.change(node_name, 1)

    def remove(self, key: Key, info: PodInfo) -> None:
        """Stop counting the pod that was added with this very `info`."""
        replicas = self._replicas[id(info)]
        node_name = replicas.nodes.pop(key)
        for counts in replicas.counts:
            counts.change(node_name, -1)
        if not replicas.nodes:
            self._index(self._replicas.pop(id(info)), -1)

    def counts_with(self, info: PodInfo) -> Sequence[DomainCounts]:
        """Return the counts that include a pod which was added."""
        return self._replicas[id(info)].counts

    def selected(self, namespace: str, selector: Selector) -> Iterator[Key]:
        """Yield the pods of the namespace that match."""
        for replicas in self._replicas_by_label.find(_required_label(selector)):
            if replicas.info.namespace == namespace and selector.matches(replicas.info.labels):
                yield from replicas.nodes

    def terms_about(self, pod: PodInfo) -> Iterable[tuple[int | None, PodAffinityTerm]]:
        """Return those `terms_for_others` of the added pods that select this one."""
        found = self._terms.find(None, *pod.labels.items())
        return [each for each in found if each[1].matches(pod, self.namespaces)]

    def topology(
        self, key: str, name: Hashable = None, includes: Callable[[ObservedNode], bool] | None = None
    ) -> Topology:
        """Return the domains of a node label. Only the nodes for which `includes` holds count. The result is
        cached by `name`, which must be equal only for functions that include the same nodes."""
        if (topology := self._topologies.get((key, name))) is None:
            nodes = filter(includes, self._nodes.values())
            domain_of = {node.name: node.labels[key] for node in nodes if key in node.labels}
            topology = self._topologies[key, name] = Topology(key, domain_of, len({*domain_of.values()}))
        return topology

    def count(
        self, name: Hashable, topology: Topology, among: Selector | None, selects: Callable[[PodInfo], bool]
    ) -> DomainCounts:
        """Count the pods for which `selects` holds; the result is cached by `name`, which must be equal only
        for functions that select the same pods. `among` is a selector that all of them match, if one is
        known."""
        if (counts := self._counts.get((name, id(topology)))) is None:
            counts = self._counts[name, id(topology)] = DomainCounts(topology, selects)
            label = _required_label(among)
            self._counts_by_label.change(label, counts, 1)
            for replicas in self._replicas_by_label.find(label):
                if selects(replicas.info):
                    replicas.counts.append(counts)
                    for node_name in replicas.nodes.values():
                        counts.change(node_name, 1)
        return counts

    def _index(self, replicas: _Replicas, step: int) -> None:
        for label in (None, *replicas.info.labels.items()):
            self._replicas_by_label.change(label, replicas, step)
        for weight, term in replicas.info.terms_for_others:
            self._terms.change(_required_label(term.selector), (weight, term), step)


def _required_label(selector: Selector | None) -> _Label:
    """Return one label that every pod has which the selector matches, or None if there is no such label."""
    if selector is None:
        return None
    for each in selector.requirements:
        if each.operator is Operator.IN and len(each.values) == 1:
            return each.key, each.values[0]
    return None
