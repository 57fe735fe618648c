"""Chooses pods of lower priority whose end makes room for a pod that fits nowhere.

The invariants: every victim has a lower priority than the pod, and the pod fits once the victims and the pods
that are leaving anyway have gone. A disruption budget is broken only if the trial of every node breaks one,
or finds no room.

The search has four steps:

1. Estimate the least harm that each node could have (`_least_harm`). This is cheap, and never too high.
2. Try the nodes in that order (`_victims`). As in Kubernetes, a trial takes away all pods that may go, and
   then puts back as many as possible: first those that a budget protects, then the most important.
3. Stop when the next estimate is worse than the best trial, since no later node can be better. `_Harm`
   defines what is better. Also stop when `_ENOUGH_CANDIDATES` nodes would do, and the best breaks no budget.
4. Name the pods on whose health the victims' budgets rely (`_staying`), so that the commit can check them.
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
#: The `highest_priority` of an empty set of victims. It is lower, and so better, than that of any victim.
_NO_PRIORITY = -math.inf
_NO_PODS: Mapping[str, int] = {}
#: Returns how many disruptions a budget allows, given its namespace and name.
_Allowances: TypeAlias = Callable[[str, str], int]


class Victim(NamedTuple):
    """A pod that has to go, and the name of a budget that does not allow that, if there is one."""

    pod: core_pb2.Pod
    broken_budget: str = ""


class Nomination(NamedTuple):
    """The node that a pod waits for. It has no victims if enough pods are leaving that node already."""

    node: str
    victims: tuple[Victim, ...] = ()
    #: The healthy pods that the victims' budgets need. If one of them changes, the decision is outdated.
    staying: tuple[core_pb2.Pod, ...] = ()


class _Harm(NamedTuple):
    """The cost of making room on a node. Lower is better, and each field only breaks ties of those above."""

    broken_budgets: int
    highest_priority: float
    victims: int
    sum_of_priorities: int
    #: How many pods of the same owner the node has already.
    replicas: int
    node: str


class _Candidate(NamedTuple):
    """A node on which the pod fits without these victims."""

    harm: _Harm
    victims: tuple[Victim, ...]


class _Occupants(NamedTuple):
    """The pods of a node that could make room for a pod of a certain priority."""

    #: The pods that go in any case.
    leaving: Sequence[Key]
    #: The pods that may become victims, the most important first.
    preemptible: Sequence[Key]
    #: The lowest priority among the preemptible pods.
    lowest_priority: int
    #: The largest request of cpu, and that of memory, among the preemptible pods.
    largest_requests: Sequence[int]


class _Budget(NamedTuple):
    """What preemption needs to know of a disruption budget."""

    selector: Selector
    status: policy_pb2.PodDisruptionBudgetStatus


class Preemption:
    """The search for victims, on collections that the caller keeps current.

    `assigned` has the cluster's pods, without nominated ones. `condemned` has the victims whose deletion has
    not been seen yet.
    """

    def __init__(
        self, cluster: Cluster, assigned: Mapping[Key, core_pb2.Pod], condemned: Container[Key]
    ) -> None:
        self._cluster, self._assigned, self._condemned = cluster, assigned, condemned
        #: The budgets by namespace and name.
        self._budgets: dict[str, dict[str, _Budget]] = {}
        #: A cache of each node's occupants, with the node's revision and the priority that they are valid
        #: for.
        self._occupants: dict[str, tuple[tuple[int, int], _Occupants]] = {}
        #: How many pods and nodes all searches together have looked at.
        self.work = 0

    def observe_budget(self, budget: policy_pb2.PodDisruptionBudget, *, exists: bool) -> None:
        """Take note of a budget that has been created, changed or deleted."""
        namespace, name = key_of(budget)
        budgets = self._budgets.pop(namespace, {})
        budgets.pop(name, None)
        if exists and budget.spec.HasField("selector"):
            budgets[name] = _Budget(Selector.from_label_selector(budget.spec.selector), budget.status)
        if budgets:
            self._budgets[namespace] = budgets

    def forget(self, node_name: str) -> None:
        """Drop what is cached about a node that is gone, or whose pods changed without a new revision."""
        self._occupants.pop(node_name, None)

    def nominate(
        self, pod: ObservedPod, states: Sequence[CycleState], node_names: Iterable[str]
    ) -> Nomination | None:
        """Return the best of these nodes with its victims, or None if no victims would help.

        The nodes must pass the pod's static filters. `states` has what each plugin of the scheduler has
        worked out for this pod, and tells whether the plugin allows the pod on a node.
        """
        nodes = [self._cluster.node(name) for name in node_names]
        self.work += len(nodes)
        # Nodes that are not ready are skipped, because no howbelet would end the victims there.
        estimates = [self._least_harm(pod, node) for node in nodes if not node.not_ready]

        allowed = functools.cache(self._allowed_disruptions)
        best: _Candidate | None = None
        candidates = 0
        for estimate in sorted(filter(None, estimates)):
            if best is not None and _is_good_enough(best.harm, estimate, candidates):
                break
            keys = self._victims(pod, states, self._cluster.node(estimate.node), allowed)
            if keys is None:
                continue
            candidates += 1
            candidate = self._weigh(keys, estimate, allowed)
            if best is None or candidate.harm < best.harm:
                best = candidate

        if best is None:
            return None
        return Nomination(best.harm.node, best.victims, self._staying(best.victims))

    def spared(self, pod: core_pb2.Pod, node_name: str) -> int:
        """Return how many pods of the node cannot be victims of this one, although their priority is
        lower."""
        if not may_preempt(pod):
            return 0
        count = 0
        for key in self._cluster.pods_on(node_name):
            other = self._assigned.get(key)
            if other is not None and other.spec.priority < pod.spec.priority and not _can_be_victim(other):
                count += 1
        return count

    # -- the estimate

    def _least_harm(self, pod: ObservedPod, node: ObservedNode) -> _Harm | None:
        """Return a lower bound of the harm on this node, or None if it has too few pods that may go.

        The bound assumes the best: that no budget breaks, and that each victim is as unimportant as the least
        important pod and as large as the largest.
        """
        leaving, preemptible, lowest_priority, largest_requests = self._occupants_of(node.name, pod.priority)
        replicas = self._cluster.pods_per_owner.get(pod.owner, _NO_PODS).get(node.name, 0)
        if leaving:
            # The pods that are leaving may free enough.
            return _Harm(0, _NO_PRIORITY, 0, 0, replicas, node.name)
        # The pod does not fit now, so it takes at least one victim, and enough to cover cpu and memory.
        victims = 1
        for wanted, free, largest in zip(pod.requirements.requests, node.free, largest_requests, strict=True):
            if wanted and wanted > free:
                missing = wanted - free
                freed_by_each = largest or 1
                rounded_up = (missing + freed_by_each - 1) // freed_by_each
                victims = max(victims, rounded_up)
        if victims > len(preemptible):
            return None
        return _Harm(0, lowest_priority, victims, victims * lowest_priority, replicas, node.name)

    def _occupants_of(self, name: str, priority: int) -> _Occupants:
        """Return the pods of a node that could make room for a pod of this priority. The result is cached."""
        version = self._cluster.revisions[name], priority
        cached = self._occupants.get(name)
        if cached is not None and cached[0] == version:
            return cached[1]
        found = self._find_occupants(name, priority)
        self._occupants[name] = version, found
        return found

    def _find_occupants(self, name: str, priority: int) -> _Occupants:
        held = self._cluster.pods_on(name)
        self.work += len(held)
        leaving, ranked = [], []
        for key, other in held.items():
            pod = self._assigned.get(key)
            if pod is None:
                # A nominated pod only has room reserved here.
                continue
            if other.info.is_terminating:
                # Without a grace period it waits for finalizers, perhaps for ever.
                grace = pod.metadata.deletion_grace_period_seconds
                if grace and (other.priority < priority or grace <= _USUAL_GRACE_SECONDS):
                    leaving.append(key)
            elif key in self._condemned:
                leaving.append(key)
            elif other.priority < priority and _can_be_victim(pod):
                # Of two pods with the same priority, the older one is more important.
                ranked.append((-other.priority, pod.metadata.creation_timestamp.seconds, key))
        if not ranked:
            return _Occupants(leaving, (), lowest_priority=0, largest_requests=(0, 0))
        preemptible = [key for _, _, key in sorted(ranked)]
        cpu, memory = zip(*[held[key].requirements.requests for key in preemptible], strict=True)
        return _Occupants(leaving, preemptible, held[preemptible[-1]].priority, (max(cpu), max(memory)))

    # -- the trial

    def _victims(
        self, pod: ObservedPod, states: Sequence[CycleState], node: ObservedNode, allowed: _Allowances
    ) -> list[Key] | None:
        """Return the pods that have to leave this node, or None if even all that may go are not enough."""
        leaving, preemptible, _, _ = self._occupants_of(node.name, pod.priority)
        trial = _Trial(self._cluster, node, pod.requirements, states)
        try:
            # Nobody is preempted for room that becomes free by itself.
            self.work += len(leaving)
            trial.take(leaving)
            if trial.fits():
                return []

            # Take away all pods that may go.
            self.work += len(preemptible)
            trial.take(preemptible)
            if not trial.fits():
                return None

            # Put them back one by one. Those that come first have the best chance to stay, so the pods that a
            # budget protects come first. If a budget allows some disruptions, its least important pods are
            # the unprotected ones.
            protected = self._broken_budgets(reversed(preemptible), allowed)
            protected_first = sorted(preemptible, key=lambda key: key not in protected)
            victims = []
            for key in protected_first:
                is_back = trial.put_back(key)
                if not is_back:
                    victims.append(key)
            return victims
        finally:
            trial.end()

    def _weigh(self, keys: Sequence[Key], estimate: _Harm, allowed: _Allowances) -> _Candidate:
        """Return these victims with their real harm, on the node of the estimate."""
        broken = self._broken_budgets(keys, allowed)
        victims = tuple(Victim(self._assigned[key], broken.get(key, "")) for key in keys)
        priorities = [victim.pod.spec.priority for victim in victims]
        highest = max(priorities, default=_NO_PRIORITY)
        harm = _Harm(len(broken), highest, len(victims), sum(priorities), estimate.replicas, estimate.node)
        return _Candidate(harm, victims)

    # -- disruption budgets

    def _broken_budgets(self, keys: Iterable[Key], allowed: _Allowances) -> dict[Key, str]:
        """Return the pods that would break a budget if all went in this order, each with the budget's
        name."""
        broken, spent = {}, Counter[Key]()
        for key in keys:
            namespace = key[0]
            for name in self._charged_budgets(key):
                spent[namespace, name] += 1
                if spent[namespace, name] > allowed(namespace, name):
                    broken[key] = name
        return broken

    def _charged_budgets(self, key: Key) -> Sequence[str]:
        """Return the names of the budgets that lose a healthy pod if this one goes."""
        namespace = key[0]
        if namespace not in self._budgets or not self._is_healthy(key):
            return ()
        labels = self._cluster.pods_on(self._cluster.node_of[key])[key].info.labels
        return [name for name, budget in self._budgets[namespace].items() if budget.selector.matches(labels)]

    def _staying(self, victims: Sequence[Victim]) -> tuple[core_pb2.Pod, ...]:
        """Return the healthy pods without which the victims would break a budget that they now keep."""
        kept_budgets = set[Key]()
        for victim in victims:
            if not victim.broken_budget:
                key = key_of(victim.pod)
                kept_budgets.update((key[0], name) for name in self._charged_budgets(key))
        leaving = {key_of(victim.pod) for victim in victims}
        staying = set[Key]()
        for namespace, name in kept_budgets:
            selector, status = self._budgets[namespace][name]
            healthy = set(filter(self._is_healthy, self._cluster.counts.selected(namespace, selector)))
            staying.update(sorted(healthy - leaving)[: status.desired_healthy])
        return tuple(self._assigned[key] for key in sorted(staying)[: pods.MAX_GUARDED_BY_DISRUPTION])

    def _allowed_disruptions(self, namespace: str, name: str) -> int:
        """Return how many more healthy pods a budget can lose.

        The healthy pods are counted here, since the budget's status does not know the latest victims.
        """
        selector, status = self._budgets[namespace][name]
        if status.disruptions_allowed <= 0:
            return 0
        healthy = sum(map(self._is_healthy, self._cluster.counts.selected(namespace, selector)))
        self.work += healthy
        return min(status.disruptions_allowed, healthy - status.desired_healthy)

    def _is_healthy(self, key: Key) -> bool:
        """Return whether the pod is ready, on a node that is ready, and not about to go."""
        pod = self._assigned.get(key)
        if pod is None or key in self._condemned:
            return False
        if not pods.is_active(pod) or not pods.is_ready(pod):
            return False
        # A pod of a lost node is still marked as ready until the controller manager has seen the loss, so the
        # node is checked too. `empty_nodes` has all nodes, as if they had no pods.
        node = self._cluster.empty_nodes.get(pod.spec.node_name)
        return node is not None and not node.not_ready


def _is_good_enough(best: _Harm, next_estimate: _Harm, candidates: int) -> bool:
    """Return whether the search can end: no later node can be better, or enough have been compared."""
    return best < next_estimate or (candidates >= _ENOUGH_CANDIDATES and not best.broken_budgets)


def may_preempt(pod: core_pb2.Pod) -> bool:
    """Return whether other pods may be ended to make room for this one.

    A pod with a priority above 0 may do so only if it names a PriorityClass. In releases without
    PriorityClasses, users could write any number into a pod.
    """
    spec = pod.spec
    return spec.preemption_policy == PREEMPT_LOWER and (spec.priority <= 0 or bool(spec.priority_class_name))


def _can_be_victim(pod: core_pb2.Pod) -> bool:
    """Return whether ending the pod would make room for good. It would not for two sorts of pods.

    A pod without a priority was created by a release without PriorityClasses. Its replacement may get a
    higher priority, and would preempt the next pod.

    A pinned pod was created with its node by its controller. Its replacement would be on the same node at
    once.
    """
    return pod.spec.HasField("priority") and not pods.is_pinned(pod)


class _Trial:
    """A node as it would be without some of its pods, and with the new one.

    Its room is one list of numbers, so that taking a pod away is one addition. The list has, in this order:
    the places for pods, cpu, memory, each extended resource that the new pod wants, and each of its host
    ports. The new pod has room if no number is negative.

    Affinity and spreading depend on counts that the plugins own. A trial changes those counts in place, so
    the caller must call `end`.
    """

    def __init__(
        self, cluster: Cluster, node: ObservedNode, wanted: PodRequirements, states: Sequence[CycleState]
    ) -> None:
        self._cluster, self._node, self._wanted, self._states = cluster, node, wanted, states
        self._held = cluster.pods_on(node.name)
        self._counts = {counts for state in states for counts in state.counts or ()}
        self._taken: set[Key] = set()
        #: The extended resources that count. Ephemeral storage does not, on a node that does not measure it.
        self._extended = [
            name for name, _ in wanted.extended if name != EPHEMERAL_STORAGE or name in node.extended
        ]
        self._room = self._room_beside_new_pod()

    def _room_beside_new_pod(self) -> list[float]:
        """Return what would be left if the new pod joined all the pods of the node."""
        node, wanted = self._node, self._wanted
        room: list[float] = [node.max_pods - node.pod_count - 1]
        for free, requested in zip(node.free, wanted.requests, strict=True):
            # A resource that the pod does not request is no obstacle, even if it is overcommitted.
            room.append(free - requested if requested else math.inf)
        asked = dict(wanted.extended)
        room += [node.free_for(wanted, name) - asked[name] for name in self._extended]
        for port in wanted.host_ports:
            conflicts = sum(map(port.conflicts, node.host_ports))
            room.append(-conflicts)
        return room

    def fits(self) -> bool:
        """Return whether the new pod has room, and all plugins allow it."""
        return min(self._room) >= 0 and all(state.allows(self._node) for state in self._states)

    def take(self, keys: Iterable[Key]) -> None:
        """Take these pods off the node."""
        for key in keys:
            self._taken.add(key)
            self._room = list(map(operator.add, self._room, self._room_of(key)))
            self._change_counts(key, -1)

    def put_back(self, key: Key) -> bool:
        """Put a pod back if the new one still fits then, and return whether it does."""
        room = list(map(operator.sub, self._room, self._room_of(key)))
        if min(room) < 0:
            return False
        matters_to_plugins = self._change_counts(key, 1)
        if matters_to_plugins and not self.fits():
            self._change_counts(key, -1)
            return False
        self._taken.remove(key)
        self._room = room
        return True

    def end(self) -> None:
        """Give the plugins their counts back."""
        for key in self._taken:
            self._change_counts(key, 1)

    def _room_of(self, key: Key) -> list[int]:
        """Return the room that one of the node's pods takes."""
        held = self._held[key].requirements
        room = [1, *held.requests]
        if self._extended:
            extended = dict(held.extended)
            for name in self._extended:
                is_shared = self._node.lets_share(held, name) and self._node.lets_share(self._wanted, name)
                room.append(0 if is_shared else extended.get(name, 0))
        if self._wanted.host_ports:
            room += [sum(map(port.conflicts, held.host_ports)) for port in self._wanted.host_ports]
        return room

    def _change_counts(self, key: Key, step: int) -> bool:
        """Add `step` to each of the plugins' counts that includes the pod, and return whether there is
        any."""
        if not self._counts:
            return False
        found = self._counts.intersection(self._cluster.counts.counts_with(self._held[key].info))
        for counts in found:
            counts.change(self._node.name, step)
        return bool(found)
