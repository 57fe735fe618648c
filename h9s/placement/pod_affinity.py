"""The plugin for inter-pod affinity and anti-affinity, required and preferred, of the pod and of existing
pods.

A *domain* is the set of nodes that have the same value of a term's topology label, such as one zone.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple, TypeAlias

from h9s.api.stacks.stack_labels import LOCALHOST_GROUP
from h9s.placement.filters import Reason
from h9s.placement.node import ObservedNode
from h9s.placement.pod_counts import DomainCounts, PodCounts
from h9s.placement.pod_info import PodAffinityTerm, PodInfo

#: The cost of a node that meets none of the preferred terms. 1 is the cost of a fully loaded node.
_UNMET_PREFERENCE_COST = 2.0
_AFFINITY, _ANTI_AFFINITY, _EXISTING = "podAffinity", "podAntiAffinity", "existingAntiAffinity"
#: By filter, in the order in which they are reported.
_TEXTS = {
    _AFFINITY: "didn't match pod affinity rules",
    _ANTI_AFFINITY: "didn't match pod anti-affinity rules",
    _EXISTING: "didn't satisfy existing pods anti-affinity rules",
}

#: The name of a filter, one of its terms, and the number of pods in each domain that the term is about.
_Rule: TypeAlias = tuple[str, PodAffinityTerm, DomainCounts]


def pre_filter(pod: PodInfo, pods: PodCounts) -> PodAffinityState | None:
    """Return the plugin's state for a pod, or None if the pod has no term and no other pod has one about
    it."""
    # Each term comes with its weight, which is None for required anti-affinity.
    terms_of_others = pods.terms_about(pod)
    if not (terms_of_others or pod.has_affinity):
        return None

    # The pods of a stack's localhost group leave a machine together. Those on a lost machine stay terminating
    # until it is back, and must not hold their replacements there.
    ignores_terminating = LOCALHOST_GROUP in pod.labels

    def is_wanted(other: PodInfo) -> bool:
        if ignores_terminating and other.is_terminating:
            return False
        # A nominated pod may yet go elsewhere.
        return not other.is_nominated and all(term.matches(other, pods.namespaces) for term in pod.affinity)

    def wanted(term: PodAffinityTerm) -> DomainCounts:
        """Count the pods that match all required affinity terms, in the domains of this term."""
        name = (pod.affinity, ignores_terminating)
        return pods.count(name, pods.topology(term.topology_key), term.selector, is_wanted)

    def selected(term: PodAffinityTerm) -> DomainCounts:
        """Count the pods that the term selects."""
        topology = pods.topology(term.topology_key)
        return pods.count(term, topology, term.selector, lambda other: term.matches(other, pods.namespaces))

    def having(weight: int | None, term: PodAffinityTerm) -> DomainCounts:
        """Count the pods that have this term themselves."""
        topology = pods.topology(term.topology_key)
        own = (weight, term)
        return pods.count(own, topology, None, lambda other: own in other.terms_for_others)

    return PodAffinityState(
        near=[(_AFFINITY, term, wanted(term)) for term in pod.affinity],
        wants_itself=is_wanted(pod),
        apart=[(_ANTI_AFFINITY, term, selected(term)) for term in pod.anti_affinity]
        + [(_EXISTING, term, having(weight, term)) for weight, term in terms_of_others if weight is None],
        preferred=[(weight, selected(term)) for weight, term in pod.preferred]
        + [(weight, having(weight, term)) for weight, term in terms_of_others if weight is not None],
    )


class PodAffinityState(NamedTuple):
    """The `CycleState` of inter-pod affinity and anti-affinity."""

    #: The rules that need a matching pod in the node's domain.
    near: Sequence[_Rule]
    #: Whether the pod matches its own affinity terms.
    wants_itself: bool
    #: The rules that allow no matching pod in the node's domain.
    apart: Sequence[_Rule]
    #: The weight and the counts of each preferred term, both of the pod and of existing pods.
    preferred: Sequence[tuple[int, DomainCounts]]
    #: Why no node at all can take the pod. This plugin never sets it.
    rejection: str = ""

    @property
    def counts(self) -> Sequence[DomainCounts]:
        return [each[2] for each in (*self.near, *self.apart)] + [each[1] for each in self.preferred]

    def allows(self, node: ObservedNode) -> bool:
        return not any(self._failed(node))

    def reasons(self, node: ObservedNode) -> Sequence[Reason]:
        reasons = []
        for name, term, counts in self._failed(node):
            detail = f"there is no label {term.topology_key}"
            if term.topology_key in node.labels:
                which = "that keep away from pods with" if name == _EXISTING else "with"
                detail = f"{counts.describe(node)} {which} {term.selector or 'any labels'}"
            if term.selector is None:
                detail = "a term without labelSelector selects no pod"
            reasons.append(Reason(name, f"node(s) {_TEXTS[name]}", f"{_TEXTS[name]}: {detail}"))
        return sorted(reasons, key=lambda reason: (list(_TEXTS).index(reason.filter), reason.detail))

    def _failed(self, node: ObservedNode) -> Iterator[_Rule]:
        for name, term, counts in self.near:
            # If pods have affinity to each other, the first of them would never find a match. So it may go to
            # any node with the topology label. Matching pods on nodes without that label do not count.
            is_first = self.wants_itself and not any(each.total for _, _, each in self.near)
            if not (counts.at(node) or (is_first and term.topology_key in node.labels)):
                yield name, term, counts
        for name, term, counts in self.apart:
            if counts.at(node):
                yield name, term, counts

    def score(self, nodes: Sequence[ObservedNode]) -> Sequence[float]:
        """Return a cost for each node: 0 for the one that meets the preferences best, and
        `_UNMET_PREFERENCE_COST` for the worst."""
        weights = [sum(weight * counts.at(node) for weight, counts in self.preferred) for node in nodes]
        if not weights or max(weights) == min(weights):
            return [0.0] * len(nodes)
        highest = max(weights)
        width = max(weights) - min(weights)
        return [_UNMET_PREFERENCE_COST * (highest - weight) / width for weight in weights]
