"""Chooses the node with the lowest score among those that a pod fits, or says why it fits none."""

from __future__ import annotations

import bisect
from collections import Counter, OrderedDict
from collections.abc import Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from h9s.placement import pod_affinity, topology_spread
from h9s.placement.cluster import Cluster, ObservedPod
from h9s.placement.filters import Reason, has_capacity, passes_static_filters, rejections
from h9s.placement.node_affinity import named_nodes
from h9s.placement.plugin import CycleState
from h9s.placement.pod_counts import DomainCounts
from h9s.placement.pod_requirements import PodRequirements
from h9s.placement.replica_spread import spread_cost
from h9s.placement.score import Score, score
from h9s.syntax.caches import cached_property

#: How many rankings are kept at most.
_MAX_RANKINGS = 256
#: How many nodes all rankings together may have.
_MAX_RANKED = 200_000
#: An owner with pods on more nodes than this gets a ranking of its own. With fewer, it is quicker to skip
#: those nodes in a shared ranking.
_FEW_NODES = 128
_NO_PODS: Mapping[str, int] = {}


class NodeRejection(NamedTuple):
    """A node that cannot take a pod, with at least one reason."""

    node: str
    reasons: tuple[Reason, ...]


@dataclass(frozen=True)
class Unschedulable:
    """The reasons why no node can take a pod: one rejection per node, in order of their names."""

    rejections: tuple[NodeRejection, ...]
    #: The reason, where it does not depend on the node.
    cause: str = ""

    @property
    def is_regardless_of_other_pods(self) -> bool:
        """Whether every node would refuse the pod even if no other pod wanted to run there."""
        return all(any(each.is_regardless_of_other_pods for each in it.reasons) for it in self.rejections)

    def summary(self) -> str:
        """Return a line such as `0/3 nodes are available: 1 node(s) were unschedulable, 2 Insufficient cpu.`

        A node counts only under the first filter that rejected it: missing cpu does not matter on a node that
        is cordoned. Of resources, it counts under each that is short.
        """
        return self._summary

    @cached_property
    def _summary(self) -> str:
        if not self.rejections:
            return "0/0 nodes are available: no node has joined yet."
        if self.cause:
            return f"0/{len(self.rejections)} nodes are available: {self.cause}."
        counts = Counter(reason.summary for reason in self.counted())
        reasons = ", ".join(sorted(f"{count} {summary}" for summary, count in counts.items()))
        return f"0/{len(self.rejections)} nodes are available: {reasons}."

    def counted(self) -> Iterator[Reason]:
        """Return the reasons that a summary counts."""
        for _, reasons in self.rejections:
            yield reasons[0]
            yield from (each for each in reasons[1:] if each.filter == reasons[0].filter == "resources")

    def explanation(self, *, limit: int = 5) -> str:
        """Return the summary, and the details of up to `limit` nodes."""
        if self.cause:
            return self.summary()
        shown = "; ".join(Unschedulable(self.rejections[:limit]).details())
        more = f"; and {len(self.rejections) - limit} more nodes" if len(self.rejections) > limit else ""
        return f"{self.summary()} {shown}{more}".strip()

    def details(self) -> tuple[str, ...]:
        """Return one line per node with every reason, such as `n1: Insufficient cpu: requested 2, free 0.5 of
        4`."""
        return tuple(f"{each.node}: {'; '.join(map(str, each.reasons))}" for each in self.rejections)


class _Ranking:
    """The nodes that have room for pods with the same requirements, kept so that no pod looks at all nodes.

    Nodes that the plugins (pod affinity and topology spread, for example) cannot tell apart form a group,
    which is sorted by score. The best node is therefore near the start of one of the groups. A node's score
    and group change only with its own pods, so `update` moves only the nodes that have changed.

    `owner` is "" for a ranking that pods of any owner share. Otherwise, the nodes of a group also have
    equally many pods of that owner.
    """

    def __init__(self, requirements: PodRequirements, counts: Sequence[DomainCounts], owner: str) -> None:
        self.groups: dict[Hashable, list[Score]] = {}
        self._requirements, self._counts, self._owner = requirements, counts, owner
        #: By node: the key of its group, and its score.
        self._places: dict[str, tuple[Hashable, Score]] = {}
        #: The cluster's revision at the last `update`, or 0 before the first.
        self._revision = 0

    def update(self, cluster: Cluster, suitable: Collection[str]) -> int:
        """Move the nodes that have changed, and return their number."""
        names = suitable
        if self._revision:
            names = [name for name in cluster.changed_since(self._revision) if name in suitable]
        self._revision = cluster.revision
        replicas = cluster.pods_per_owner.get(self._owner, _NO_PODS)
        for name in names:
            if place := self._places.pop(name, None):
                group = self.groups[place[0]]
                del group[bisect.bisect_left(group, place[1])]
                if not group:
                    del self.groups[place[0]]
            if has_capacity(self._requirements, node := cluster.node(name)):
                signature = (replicas.get(name, 0), *[each.signature(name) for each in self._counts])
                place = self._places[name] = signature, score(self._requirements, node)
                bisect.insort(self.groups.setdefault(signature, []), place[1])
        return len(names)


class NodeChooser:
    """Chooses the node for each pod. Its answers depend only on how the cluster is now, not on earlier
    questions or the order of nodes."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._generation = cluster.generation
        #: The cache of `suitable`, by the static part of the requirements.
        self._suitable: dict[Hashable, Collection[str]] = {}
        #: The cached rankings. The one that was used last comes last.
        self._rankings = OrderedDict[Hashable, _Ranking]()
        #: How many nodes it has looked at, ever.
        self.work = 0

    def pre_filter(self, pod: ObservedPod, *kept: CycleState | None) -> list[CycleState]:
        """Begin to place a pod, and return the states of the plugins that apply to it. `kept` are the states
        of the plugins for volumes and images, which the caller keeps."""
        counts = self._cluster.counts
        counts.forget(only_if_many=True)
        affinity = pod_affinity.pre_filter(pod.info, counts)
        spread = topology_spread.pre_filter(pod.info, pod.requirements, counts)
        return [state for state in (*kept, affinity, spread) if state is not None]

    def suitable(self, requirements: PodRequirements) -> Collection[str]:
        """Return the nodes that pass the static filters."""
        if self._generation != self._cluster.generation:
            self._generation = self._cluster.generation
            self._suitable.clear()
            self._rankings.clear()
        if (found := self._suitable.get(requirements.static_part)) is None:
            if self._are_too_many(self._suitable):
                self._suitable.clear()
            nodes = self._cluster.empty_nodes
            names = [name for name in named_nodes(requirements.node_terms) or nodes if name in nodes]
            self.work += len(names)
            found = dict.fromkeys(name for name in names if passes_static_filters(requirements, nodes[name]))
            self._suitable[requirements.static_part] = found
        return found

    def best(self, pod: ObservedPod, states: Sequence[CycleState]) -> str | None:
        """Return the node for the pod; None if it fits nowhere."""
        # A ranking works only if all plugins decide by pod counts alone. Otherwise, every node is scored.
        if any(state.counts is None for state in states):
            scores = self.scores(pod, states, self.suitable(pod.requirements))
        else:
            scores = self._with_plugins(pod, states, self._candidates(pod, states))
        return min(scores).name if scores else None

    def scores(
        self, pod: ObservedPod, states: Sequence[CycleState], suitable: Collection[str]
    ) -> list[Score]:
        """Return the score of each of these nodes that the pod fits."""
        if any(state.rejection for state in states):
            return []
        self.work += len(suitable)
        nodes = (node for node in map(self._cluster.node, suitable) if has_capacity(pod.requirements, node))
        return self._with_plugins(pod, states, (score(pod.requirements, node) for node in nodes))

    def explain(self, pod: ObservedPod, states: Sequence[CycleState]) -> Unschedulable:
        """Return every constraint that each node fails, for a pod that fits nowhere."""
        names = sorted(self._cluster.empty_nodes)
        self.work += len(names)
        if cause := next((state.rejection for state in states if state.rejection), ""):
            reasons = (Reason("pod", cause, cause),)
            return Unschedulable(tuple(NodeRejection(name, reasons) for name in names), cause)
        found = []
        for node in map(self._cluster.node, names):
            of_plugins = (reason for state in states for reason in state.reasons(node))
            found.append(NodeRejection(node.name, (*rejections(pod.requirements, node), *of_plugins)))
        return Unschedulable(tuple(found))

    def _candidates(self, pod: ObservedPod, states: Sequence[CycleState]) -> Iterator[Score]:
        """Yield a few nodes with room, among which is the best, and one of every group."""
        suitable = self.suitable(pod.requirements)
        replicas = self._cluster.pods_per_owner.get(pod.owner, _NO_PODS)
        owner = pod.owner if len(replicas) > _FEW_NODES else ""
        ranking_key = pod.requirements, tuple(each for state in states for each in state.counts or ()), owner
        ranking = self._rankings.pop(ranking_key, None) or _Ranking(*ranking_key)
        if self._are_too_many(self._rankings):
            self._rankings.popitem(last=False)
        self._rankings[ranking_key] = ranking
        self.work += ranking.update(self._cluster, suitable) + len(ranking.groups)
        # A node costs more for each pod of the same owner (`replicas`) that it has, but a group is sorted
        # without that cost. So a later node can win only if it has fewer such pods than all before it. In an
        # owner's own ranking, a group's nodes have equally many, so the first one is enough.
        for group in ranking.groups.values():
            fewest = None
            for each in group:
                count = replicas.get(each.name, 0)
                if fewest is None or count < fewest:
                    fewest = count
                    yield each
                if owner or not count:
                    break

    def _with_plugins(
        self, pod: ObservedPod, states: Sequence[CycleState], scores: Iterable[Score]
    ) -> list[Score]:
        """Return the scores of the nodes that the plugins allow, with the plugins' costs and that of the
        pod's replicas added."""
        allowed, node = list(scores), self._cluster.node
        for state in states:
            allowed = [each for each in allowed if state.allows(node(each.name))]
        replicas = self._cluster.pods_per_owner.get(pod.owner, _NO_PODS)
        nodes = [node(each.name) for each in allowed]
        return [
            Score(cost + sum(more, spread_cost(replicas.get(name, 0))), pod_count, name)
            for (cost, pod_count, name), *more in zip(
                allowed, *(state.score(nodes) for state in states), strict=True
            )
        ]

    def _are_too_many(self, kept: Collection[Hashable]) -> bool:
        return len(kept) >= _MAX_RANKINGS or len(kept) * len(self._cluster.empty_nodes) > _MAX_RANKED
