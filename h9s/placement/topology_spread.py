"""The plugin for topology spread constraints, which limit how unevenly pods are spread over domains.

A *domain* is the set of nodes that have the same value for the constraint's topology key, such as one zone.
A required constraint excludes nodes. Any other constraint only raises the cost of nodes in fuller domains.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from h9s.placement.filters import Reason, matches_node_affinity, tolerates_taints
from h9s.placement.node import ObservedNode
from h9s.placement.pod_counts import DomainCounts, PodCounts
from h9s.placement.pod_info import PodInfo, SpreadConstraint
from h9s.placement.pod_requirements import PodRequirements

#: What a node in the fullest domain costs more than one in the emptiest. 1 is the cost of a fully loaded
#: node.
_FULLEST_DOMAIN_COST = 2.0
_UNMET = "didn't match pod topology spread constraints"


def pre_filter(pod: PodInfo, requirements: PodRequirements, pods: PodCounts) -> TopologySpreadState | None:
    """Return the plugin's state for a pod, or None if the pod has no constraint."""
    states = [_state(each, pod, requirements, pods) for each in pod.spread_constraints]
    return TopologySpreadState(states) if states else None


def _state(
    constraint: SpreadConstraint, pod: PodInfo, requirements: PodRequirements, pods: PodCounts
) -> ConstraintState:
    selector = constraint.selector
    required_keys = tuple(each.topology_key for each in pod.spread_constraints if each.is_required)

    def includes(node: ObservedNode) -> bool:
        if not all(key in node.labels for key in required_keys):
            return False
        if constraint.honors_node_affinity and not matches_node_affinity(requirements, node):
            return False
        return not constraint.honors_taints or tolerates_taints(requirements, node)

    def selects(other: PodInfo) -> bool:
        is_counted = not other.is_terminating and other.namespace == pod.namespace
        return is_counted and selector is not None and selector.matches(other.labels)

    # The topology is cached by this key, which has everything that `includes` depends on.
    included = (
        required_keys,
        constraint.honors_node_affinity and (requirements.node_selector, requirements.node_terms),
        constraint.honors_taints and requirements.tolerations,
    )
    topology = pods.topology(constraint.topology_key, included, includes)
    counts = pods.count((pod.namespace, selector), topology, selector, selects)
    return ConstraintState(constraint, counts, selector is not None and selector.matches(pod.labels))


class ConstraintState(NamedTuple):
    """One constraint for one pod."""

    constraint: SpreadConstraint
    counts: DomainCounts
    selects_itself: bool

    def allows(self, node: ObservedNode) -> bool:
        """Return whether the node can take the pod."""
        constraint = self.constraint
        return not constraint.is_required or (
            constraint.topology_key in node.labels and self._skew(node) <= constraint.max_skew
        )

    def reason(self, node: ObservedNode) -> Reason:
        """Return why the node cannot take the pod."""
        constraint, counts, _ = self
        if constraint.topology_key not in node.labels:
            detail = f"{_UNMET}: there is no label {constraint.topology_key}"
            return Reason(
                "topologySpread",
                f"node(s) {_UNMET} (missing required label)",
                detail,
                subject="(missing required label)",
            )
        others = f"the emptiest domain {counts.least}"
        if counts.topology.size < constraint.min_domains:
            others = f"only {counts.topology.size} of {constraint.min_domains} domains (minDomains) exist"
        detail = (
            f"{_UNMET}: {counts.describe(node)} with {constraint.selector or 'any labels'} and {others}, so "
            f"the skew would be {self._skew(node)} (maxSkew is {constraint.max_skew})"
        )
        return Reason("topologySpread", f"node(s) {_UNMET}", detail)

    def _skew(self, node: ObservedNode) -> int:
        """Return how many more pods than the emptiest domain the node's domain would have with this pod.
        While there are fewer domains than minDomains, the emptiest counts as having none."""
        constraint, counts, selects_itself = self
        return (
            counts.at(node)
            + selects_itself
            - (counts.least if counts.topology.size >= constraint.min_domains else 0)
        )


class TopologySpreadState(NamedTuple):
    """The `CycleState` of topology spread constraints."""

    constraints: Sequence[ConstraintState]
    rejection: str = ""

    @property
    def counts(self) -> Sequence[DomainCounts]:
        return [each.counts for each in self.constraints]

    def allows(self, node: ObservedNode) -> bool:
        return all(each.allows(node) for each in self.constraints)

    def reasons(self, node: ObservedNode) -> Sequence[Reason]:
        return [each.reason(node) for each in self.constraints if not each.allows(node)]

    def score(self, nodes: Sequence[ObservedNode]) -> Sequence[float]:
        """Return each node's cost by the constraints that are not required. It is 0 in the emptiest domains,
        and a node in no domain costs as much as one in the fullest."""
        costs = [0.0] * len(nodes)
        for constraint, counts, _ in self.constraints:
            if constraint.is_required:
                continue
            found = [counts.at(node) if constraint.topology_key in node.labels else None for node in nodes]
            known = [count for count in found if count is not None]
            least = min(known, default=0)
            most = max(known, default=0)
            for index, count in enumerate(found):
                if count is None:
                    costs[index] += _FULLEST_DOMAIN_COST
                elif most > least:
                    costs[index] += _FULLEST_DOMAIN_COST * (count - least) / (most - least)
        return costs
