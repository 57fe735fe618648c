"""Chooses pods of lower priority whose end makes room for a pod that fits nowhere.

As in Kubernetes, all of them are taken from a node in thought, and then as many as possible are put back:
first those that a disruption budget protects, then the most important. The best node breaks the fewest
budgets, and then has the least important and the fewest victims. So a budget is broken only if nothing else
helps.
"""

from __future__ import annotations

import functools
import math
import operator
from collections import Counter
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from typing import NamedTuple, TypeAlias

from h9s._pb import core_pb2, policy_pb2
from h9s.api.labels import Selector
from h9s.api.objects import Key, key_of
from h9s.api.scheduling.priorities import PREEMPT_LOWER
from h9s.api.workloads import pods
from h9s.placement.cluster import Cluster, ObservedPod
from h9s.placement.node import ObservedNode
from h9s.placement.plugin import CycleState
from h9s.placement.pod_requirements import EPHEMERAL_STORAGE, PodRequirements

#: The search ends when so many nodes would do, if one of them breaks no budget.
_ENOUGH_CANDIDATES = 100
#: A pod that ends within this time is waited for, whatever its priority: a victim would take as long.
_USUAL_GRACE_SECONDS = 30
_NO_PODS: Mapping[str, int] = {}
#: How many disruptions a budget allows, by its namespace and name.
_Allowances: TypeAlias = Callable[[str, str], int]


class Victim(NamedTuple):
    """A pod that has to go, and the name of a budget that does not allow that, if there is one."""

    pod: core_pb2.Pod
    broken_budget: str = ""


class Nomination(NamedTuple):
    """The node that a pod waits for. Without victims: enough pods are leaving it already."""

    node: str
    victims: tuple[Victim, ...] = ()
    #: The healthy pods that the victims' budgets need. If one of them changes, the decision is outdated.
    staying: tuple[core_pb2.Pod, ...] = ()


class _Harm(NamedTuple):
    """Lower is better. `replicas`: of the pod itself, on the node."""

    broken_budgets: int
    highest_priority: float
    victims: int
    sum_of_priorities: int
    replicas: int
    node: str


class _Occupants(NamedTuple):
    """The pods of a node that will go, and those that may, the most important first. Of the latter: the
    lowest priority, and the most cpu and memory that one has."""

    leaving: Sequence[Key]
    preemptible: Sequence[Key]
    lowest_priority: int
    largest: Sequence[int]


class Preemption:
    """Decides on collections that the caller keeps current. `assigned`: the cluster's pods, without nominated
    ones. `condemned`: victims whose deletion is not seen yet."""

    def __init__(
        self, cluster: Cluster, assigned: Mapping[Key, core_pb2.Pod], condemned: Container[Key]
    ) -> None:
        self._cluster, self._assigned, self._condemned = cluster, assigned, condemned
        #: By namespace and name.
        self._budgets: dict[str, dict[str, tuple[Selector, policy_pb2.PodDisruptionBudgetStatus]]] = {}
        #: By node: for which of its revisions and which priority, and its pods.
        self._occupants: dict[str, tuple[tuple[int, int], _Occupants]] = {}
        #: How many pods and nodes it has looked at, ever.
        self.work = 0

    def observe_budget(self, budget: policy_pb2.PodDisruptionBudget, *, exists: bool) -> None:
        """It has been created, changed or deleted."""
        namespace, name = key_of(budget)
        budgets = self._budgets.pop(namespace, {})
        budgets.pop(name, None)
        if exists and budget.spec.HasField("selector"):
            budgets[name] = Selector.from_label_selector(budget.spec.selector), budget.status
        if budgets:
            self._budgets[namespace] = budgets

    def forget(self, node_name: str) -> None:
        """The node is gone, or one of its pods has changed in a way that the cluster does not see."""
        self._occupants.pop(node_name, None)

    def nominate(
        self, pod: ObservedPod, states: Sequence[CycleState], node_names: Iterable[str]
    ) -> Nomination | None:
        """Return the best of these nodes, which pass the static filters; None if no victims would help."""
        nodes = [self._cluster.node(name) for name in node_names]
        self.work += len(nodes)
        # Nobody would end the victims on a lost node.
        bounds = sorted(filter(None, (self._least_harm(pod, node) for node in nodes if not node.not_ready)))
        allowed = functools.cache(self._allowed_disruptions)
        best: tuple[_Harm, Nomination] | None = None
        candidates = 0
        for bound in bounds:
            if best and (
                best[0] < bound or (candidates >= _ENOUGH_CANDIDATES and not best[0].broken_budgets)
            ):
                break
            keys = self._victims(pod, states, self._cluster.node(bound.node), allowed)
            if keys is None:
                continue
            candidates += 1
            broken = self._broken_budgets(keys, allowed)
            victims = tuple(Victim(self._assigned[key], broken.get(key, "")) for key in keys)
            lost = [each.pod.spec.priority for each in victims]
            harm = _Harm(len(broken), max(lost, default=-math.inf), len(lost), sum(lost), *bound[-2:])
            if best is None or harm < best[0]:
                best = harm, Nomination(bound.node, victims)
        return None if best is None else best[1]._replace(staying=self._staying(best[1].victims))

    def spared(self, pod: core_pb2.Pod, node_name: str) -> int:
        """Return how many pods of the node are no victims of this one, although their priority is lower."""
        others = (self._assigned.get(key) for key in self._cluster.pods_on(node_name) if may_preempt(pod))
        return sum(
            each.spec.priority < pod.spec.priority and not _can_be_victim(each) for each in others if each
        )

    def _least_harm(self, pod: ObservedPod, node: ObservedNode) -> _Harm | None:
        """Return a quick lower bound, with which most nodes need no trial."""
        leaving, preemptible, lowest, largest = self._occupants_of(node.name, pod.priority)
        replicas = self._cluster.pods_per_owner.get(pod.owner, _NO_PODS).get(node.name, 0)
        if leaving:
            return _Harm(0, -math.inf, 0, 0, replicas, node.name)
        count = 1
        for wanted, free, most in zip(pod.requirements.requests, node.free, largest, strict=True):
            if wanted:
                count = max(count, -((free - wanted) // (most or 1)))
        return (
            _Harm(0, lowest, count, count * lowest, replicas, node.name)
            if count <= len(preemptible)
            else None
        )

    def _occupants_of(self, name: str, priority: int) -> _Occupants:
        version = self._cluster.revisions[name], priority
        if (known := self._occupants.get(name)) and known[0] == version:
            return known[1]
        held, leaving, ranked = self._cluster.pods_on(name), [], []
        self.work += len(held)
        for key, other in held.items():
            if (pod := self._assigned.get(key)) is None:
                continue
            if other.info.is_terminating:
                # Without a grace period it waits for finalizers, perhaps for ever.
                grace = pod.metadata.deletion_grace_period_seconds
                if grace and (other.priority < priority or grace <= _USUAL_GRACE_SECONDS):
                    leaving.append(key)
            elif key in self._condemned:
                leaving.append(key)
            elif other.priority < priority and _can_be_victim(pod):
                ranked.append((-other.priority, pod.metadata.creation_timestamp.seconds, key))
        keys = [key for _, _, key in sorted(ranked)]
        sizes = zip((0, 0), *(held[key].requirements.requests for key in keys), strict=True)
        found = _Occupants(leaving, keys, held[keys[-1]].priority if keys else 0, [*map(max, sizes)])
        self._occupants[name] = version, found
        return found

    def _victims(
        self, pod: ObservedPod, states: Sequence[CycleState], node: ObservedNode, allowed: _Allowances
    ) -> list[Key] | None:
        """None if the pod does not fit even without all that may go."""
        leaving, preemptible, _, _ = self._occupants_of(node.name, pod.priority)
        trial = _Trial(self._cluster, node, pod.requirements, states)
        self.work += len(leaving)
        try:
            trial.take(leaving)
            if trial.fits():
                return []
            self.work += len(preemptible)
            trial.take(preemptible)
            if not trial.fits():
                return None
            # What budgets allow is spent on the least important pods.
            protected = self._broken_budgets(reversed(preemptible), allowed)
            return [
                key
                for key in sorted(preemptible, key=lambda key: key not in protected)
                if not trial.spare(key)
            ]
        finally:
            trial.end()

    def _broken_budgets(self, keys: Iterable[Key], allowed: _Allowances) -> dict[Key, str]:
        """Return those of the pods that a budget has no disruption left for, if they go in this order."""
        broken, spent = {}, Counter[Key]()
        for key in keys:
            for name in self._charged_budgets(key):
                spent[key[0], name] += 1
                if spent[key[0], name] > allowed(key[0], name):
                    broken[key] = name
        return broken

    def _charged_budgets(self, key: Key) -> Sequence[str]:
        """Return the names of the budgets that lose a healthy pod if this one goes."""
        if key[0] not in self._budgets or not self._is_healthy(key):
            return ()
        labels = self._cluster.pods_on(self._cluster.node_of[key])[key].info.labels
        return [name for name, (selector, _) in self._budgets[key[0]].items() if selector.matches(labels)]

    def _staying(self, victims: Sequence[Victim]) -> tuple[core_pb2.Pod, ...]:
        leaving = {key_of(victim.pod) for victim in victims}
        within_budget = (key_of(victim.pod) for victim in victims if not victim.broken_budget)
        staying = set[Key]()
        for namespace, name in {
            (key[0], name) for key in within_budget for name in self._charged_budgets(key)
        }:
            selector, status = self._budgets[namespace][name]
            healthy = filter(self._is_healthy, self._cluster.counts.selected(namespace, selector))
            staying.update(sorted(set(healthy) - leaving)[: status.desired_healthy])
        return tuple(self._assigned[key] for key in sorted(staying)[: pods.MAX_GUARDED_BY_DISRUPTION])

    def _allowed_disruptions(self, namespace: str, name: str) -> int:
        """Counted here, since the status does not know the latest victims."""
        selector, status = self._budgets[namespace][name]
        if status.disruptions_allowed <= 0:
            return 0
        healthy = sum(map(self._is_healthy, self._cluster.counts.selected(namespace, selector)))
        self.work += healthy
        return min(status.disruptions_allowed, healthy - status.desired_healthy)

    def _is_healthy(self, key: Key) -> bool:
        pod = self._assigned.get(key)
        if pod is None or key in self._condemned or not (pods.is_active(pod) and pods.is_ready(pod)):
            return False
        # A pod of a lost node is still marked as ready until the controller manager has seen the loss.
        node = self._cluster.empty_nodes.get(pod.spec.node_name)
        return node is not None and not node.not_ready


def may_preempt(pod: core_pb2.Pod) -> bool:
    """Before classes acted, users could write any number and policy: that gives no such right."""
    spec = pod.spec
    return spec.preemption_policy == PREEMPT_LOWER and (spec.priority <= 0 or bool(spec.priority_class_name))


def _can_be_victim(pod: core_pb2.Pod) -> bool:
    # One from before classes acted may have a successor of a higher class, which would preempt the next.
    # That of a pinned one would be there at once, again and again.
    return pod.spec.HasField("priority") and not pods.is_pinned(pod)


class _Trial:
    """A node from which pods are taken in thought. The plugins' counts are changed until `end`."""

    def __init__(
        self, cluster: Cluster, node: ObservedNode, wanted: PodRequirements, states: Sequence[CycleState]
    ) -> None:
        self._cluster, self._node, self._wanted, self._states = cluster, node, wanted, states
        self._held = cluster.pods_on(node.name)
        self._counts = {each for state in states for each in state.counts or ()}
        self._taken: set[Key] = set()
        #: A node of an earlier version does not measure its disk.
        self._extended = [
            name for name, _ in wanted.extended if name != EPHEMERAL_STORAGE or name in node.extended
        ]
        asked = dict(wanted.extended)
        #: What would be left beside the pod, in the order of `_amounts`.
        self._left: list[float] = [
            node.max_pods - node.pod_count - 1,
            *(free - own if own else math.inf for free, own in zip(node.free, wanted.requests, strict=True)),
            *(
                node.extended.get(name, 0) - node.extended_requested.get(name, 0) - asked[name]
                for name in self._extended
            ),
            *(-sum(map(port.conflicts, node.host_ports)) for port in wanted.host_ports),
        ]

    def fits(self) -> bool:
        return min(self._left) >= 0 and all(state.allows(self._node) for state in self._states)

    def take(self, keys: Iterable[Key]) -> None:
        for key in keys:
            self._taken.add(key)
            self._left = [*map(operator.add, self._left, self._amounts(key))]
            self._count(key, -1)

    def spare(self, key: Key) -> bool:
        """Put a pod back if the new one still fits then."""
        left = [*map(operator.sub, self._left, self._amounts(key))]
        if min(left) < 0:
            return False
        if self._count(key, 1) and not self.fits():
            self._count(key, -1)
            return False
        self._taken.remove(key)
        self._left = left
        return True

    def end(self) -> None:
        for key in self._taken:
            self._count(key, 1)

    def _amounts(self, key: Key) -> list[int]:
        held = self._held[key].requirements
        amounts = [1, *held.requests]
        if len(self._left) > len(amounts):
            amounts += (dict(held.extended).get(name, 0) for name in self._extended)
            amounts += (sum(map(port.conflicts, held.host_ports)) for port in self._wanted.host_ports)
        return amounts

    def _count(self, key: Key, step: int) -> bool:
        """Returns whether the pod matters to a plugin."""
        found = self._counts and self._counts.intersection(
            self._cluster.counts.counts_with(self._held[key].info)
        )
        for counts in found:
            counts.change(self._node.name, step)
        return bool(found)
