"""The scheduler's state: nodes with the pods assigned to them, and the pending pods.

No I/O: it is updated with each change, in order, and decides the next round. As in Kubernetes a pod is
assumed to be on its node from the moment that this is decided, so that no two rounds give away the same
resources. It stays assumed until it is seen with a node or deleted, or its binding has failed.
"""

from __future__ import annotations

import itertools
from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from h9s._pb import core_pb2
from h9s.api import pods
from h9s.api.conditions import GATED_MESSAGE
from h9s.api.objects import Key, key_of
from h9s.placement.assigned_pods import AssignedPods, affects_other_pods
from h9s.placement.node import ObservedNode, observed_node
from h9s.placement.plugin import Plugin
from h9s.placement.pod_info import depends_on_pods
from h9s.placement.pod_requirements import PodRequirements, held_by, requirements_of
from h9s.placement.replica_spread import ReplicaSpread, spread_owner_of
from h9s.placement.schedule import ScheduleResult, Unschedulable, schedule_pods
from h9s.placement.storage_cache import CLASSES as STORAGE_CLASSES
from h9s.placement.storage_cache import StorageCache, is_relevant
from h9s.placement.volume_binding import ClaimBinding, PodClaims, VolumeBinding, claims_of_pod

#: The kinds that scheduling depends on.
CLASSES = (core_pb2.Namespace, core_pb2.Node, core_pb2.Pod, *STORAGE_CLASSES)
#: `spec.schedulerName` of the pods that are scheduled here.
SCHEDULER_NAMES = ("", "default-scheduler")
#: How many pods one round schedules at most: meanwhile the process does nothing else, and has a lease to
#: renew.
MAX_PODS_PER_ROUND = 500


class Binding(NamedTuple):
    """A pod as it was when it was scheduled, its node, and what its claims are bound to."""

    pod: core_pb2.Pod
    node: core_pb2.Node
    claim_bindings: tuple[ClaimBinding, ...] = ()


class SchedulingCycle(NamedTuple):
    """The decisions of one round. `gated`: pods with scheduling gates whose condition does not say so."""

    bindings: list[Binding]
    unschedulable: list[tuple[core_pb2.Pod, Unschedulable]]
    gated: list[core_pb2.Pod]


@dataclass(frozen=True)
class _PendingPod:
    """A pod without a node. Those with a lower `sequence` are scheduled first."""

    pod: core_pb2.Pod
    requirements: PodRequirements
    sequence: int
    claims: PodClaims | None = None
    #: Whether it depends on other pods where it can go.
    depends_on_pods: bool = False
    owner: str = ""
    #: What its condition is to say while it fits nowhere.
    message: str = ""


@dataclass(frozen=True)
class _AssignedPod:
    """What a pod takes of its node, bound or assumed."""

    node: str
    requirements: PodRequirements
    claims: PodClaims | None = None
    owner: str = ""


class SchedulingState:
    """Updated by the `observe_*` methods; `schedule` decides a round."""

    def __init__(self) -> None:
        self._nodes: dict[str, core_pb2.Node] = {}
        #: Views of the nodes without pods, and with the assigned pods.
        self._empty_observed: dict[str, ObservedNode] = {}
        self._observed: dict[str, ObservedNode] = {}
        self._assigned: dict[Key, _AssignedPod] = {}
        self._assigned_by_node: dict[str, set[Key]] = {}
        #: By owner: the number of its pods on each node.
        self._pods_per_owner: defaultdict[str, Counter[str]] = defaultdict(Counter)
        #: Pods for the next round; pods that fit nowhere, until something changes; and pods that are being
        #: bound.
        self._waiting: dict[Key, _PendingPod] = {}
        self._unschedulable: dict[Key, _PendingPod] = {}
        self._assumed: dict[Key, _PendingPod] = {}
        #: What the claims of assumed pods are being bound to.
        self._claim_bindings: dict[Key, tuple[ClaimBinding, ...]] = {}
        self._storage = StorageCache()
        self._assigned_pods = AssignedPods()
        self._sequence = itertools.count()
        #: Pods with scheduling gates that no round has reported yet.
        self._gated: dict[Key, core_pb2.Pod] = {}

    @property
    def waiting_count(self) -> int:
        """The number of pods that the next round has to deal with."""
        return len(self._waiting) + len(self._gated)

    @property
    def unschedulable_count(self) -> int:
        """The number of pods that fit nowhere, and wait for a change."""
        return len(self._unschedulable)

    @property
    def binding_count(self) -> int:
        """The number of pods that are being bound."""
        return len(self._assumed)

    # -- changes

    def observe(self, old: Any, new: Any) -> None:
        """An object of one of `CLASSES` has been created (`old` is None), changed or deleted."""
        match old if new is None else new:
            case core_pb2.Pod():
                self.observe_pod(old, new)
            case core_pb2.Node():
                self.observe_node(old, new)
            case core_pb2.Namespace():
                self.observe_namespace(old, new)
            case _:
                self.observe_storage(old, new)

    def observe_node(self, old: core_pb2.Node | None, new: core_pb2.Node | None) -> None:
        """A node has been created, changed or deleted."""
        if new is None:
            assert old is not None
            for known in (self._nodes, self._empty_observed, self._observed):
                known.pop(old.metadata.name, None)
            # Topology spread constraints count the remaining domains.
            self._retry_dependent()
            return
        name = new.metadata.name
        self._nodes[name] = new
        empty = observed_node(new)
        if empty != self._empty_observed.get(name):
            self._empty_observed[name] = empty
            self._observed.pop(name, None)
            self._retry_unschedulable()

    def observe_pod(self, old: core_pb2.Pod | None, new: core_pb2.Pod | None) -> None:
        """A pod has been created, changed or deleted."""
        pod = new if new is not None else old
        assert pod is not None
        key = key_of(pod)
        if new is None or (old is not None and old.metadata.uid != new.metadata.uid):
            self._remove(key)
        if new is None:
            return
        if pods.is_terminal(new) or (not new.spec.node_name and new.metadata.HasField("deletion_timestamp")):
            self._remove(key)
        elif new.spec.node_name:
            self._remove_pending(key)
            assigned = _AssignedPod(
                new.spec.node_name, held_by(new), claims_of_pod(new), spread_owner_of(new)
            )
            self._assign(key, assigned)
            self._assigned_pods.add(key, new.spec.node_name, new)
            if old is None or affects_other_pods(old, new):
                self._retry_dependent()
        elif new.spec.scheduler_name not in SCHEDULER_NAMES:
            return
        elif new.spec.scheduling_gates:
            if pods.unscheduled_message(new) != GATED_MESSAGE:
                self._gated[key] = new
        else:
            self._gated.pop(key, None)
            self._enqueue(key, new)

    def observe_storage(self, old: Any, new: Any) -> None:
        """A claim, a volume or a storage class has been created, changed or deleted."""
        self._storage.observe(old, new)
        retried = [
            key
            for key, pending in self._unschedulable.items()
            if pending.claims is not None
            and any(obj is not None and is_relevant(obj, pending.claims) for obj in (old, new))
        ]
        for key in retried:
            self._waiting[key] = self._unschedulable.pop(key)

    def observe_namespace(self, old: core_pb2.Namespace | None, new: core_pb2.Namespace | None) -> None:
        """A namespace has been created, changed or deleted."""
        if self._assigned_pods.observe_namespace(old, new):
            self._retry_dependent()

    # -- rounds

    def schedule(self) -> SchedulingCycle:
        """Decide on the pods that have waited longest, at most `MAX_PODS_PER_ROUND`. Those that get a node
        are assumed; those that fit nowhere wait for a change."""
        queue = sorted(self._waiting.items(), key=lambda item: item[1].sequence)[:MAX_PODS_PER_ROUND]
        for key, _ in queue:
            del self._waiting[key]
        result, volume_binding = self._place(queue)
        bindings, unschedulable = [], []
        for key, pending in queue:
            name = result.nodes.get(key)
            if name is None:
                self._unschedulable[key] = replace(pending, message=result.unschedulable[key].summary())
                unschedulable.append((pending.pod, result.unschedulable[key]))
            else:
                claim_bindings = volume_binding.claim_bindings(key) if volume_binding is not None else ()
                self._assume(key, pending, name, claim_bindings)
                bindings.append(Binding(pending.pod, self._nodes[name], claim_bindings))
        if bindings:
            # Pods that were tried before these may have affinity to them.
            self._retry_dependent()
        gated = list(self._gated.values())
        self._gated.clear()
        return SchedulingCycle(bindings, unschedulable, gated)

    def forget_assumed(self, pod: core_pb2.Pod) -> None:
        """The binding has failed: the pod waits again. Does nothing if the pod has been seen with a node or
        deleted in the meantime."""
        key = key_of(pod)
        pending = self._assumed.get(key)
        if pending is not None and pending.pod.metadata.uid == pod.metadata.uid:
            del self._assumed[key]
            self._claim_bindings.pop(key, None)
            self._unassign(key)
            self._waiting[key] = pending

    def forget_all_assumed(self) -> None:
        """As `forget_assumed`, for all pods that are being bound."""
        for pending in list(self._assumed.values()):
            self.forget_assumed(pending.pod)

    # -- questions

    def try_pod(self, pod: core_pb2.Pod) -> str | Unschedulable:
        """The node that a pod without one would get now, without preemption, or why none. Changes nothing."""
        key = key_of(pod)
        result, _ = self._place([(key, _pending(pod, 0))])
        return result.nodes.get(key) or result.unschedulable[key]

    # -- internals

    def _place(
        self, queue: Sequence[tuple[Key, _PendingPod]]
    ) -> tuple[ScheduleResult[Key], VolumeBinding[Key] | None]:
        nodes, volume_binding = self._current_observed(), self._volume_binding(queue)
        plugins: list[Plugin[Key]] = [] if volume_binding is None else [volume_binding]
        if self._assigned_pods.have_affinity or any(pending.depends_on_pods for _, pending in queue):
            pending_pods = {key: (pending.pod, pending.requirements) for key, pending in queue}
            plugins += self._assigned_pods.plugins(pending_pods, nodes)
        result = schedule_pods(
            [(key, pending.requirements) for key, pending in queue],
            nodes,
            plugins=plugins,
            replica_spread=ReplicaSpread(
                {key: pending.owner for key, pending in queue if pending.owner}, self._pods_per_owner
            ),
        )
        return result, volume_binding

    def _assume(
        self, key: Key, pending: _PendingPod, node_name: str, claim_bindings: tuple[ClaimBinding, ...]
    ) -> None:
        self._assumed[key] = pending
        self._assign(key, _AssignedPod(node_name, pending.requirements, pending.claims, pending.owner))
        self._assigned_pods.add(key, node_name, pending.pod)
        if claim_bindings:
            self._claim_bindings[key] = claim_bindings

    def _volume_binding(self, queue: Sequence[tuple[Key, _PendingPod]]) -> VolumeBinding[Key] | None:
        pod_claims = {key: pending.claims for key, pending in queue if pending.claims is not None}
        if not pod_claims:
            return None
        assumed = (
            (self._assigned[key].node, binding)
            for key, bindings in self._claim_bindings.items()
            for binding in bindings
        )
        return VolumeBinding(
            self._storage.objects, pod_claims, assumed=assumed, nodes_using=self._storage.nodes_using
        )

    def _current_observed(self) -> list[ObservedNode]:
        for name, empty in self._empty_observed.items():
            if name not in self._observed:
                keys = self._assigned_by_node.get(name, ())
                self._observed[name] = empty.with_pods(self._assigned[key].requirements for key in keys)
        return list(self._observed.values())

    def _enqueue(self, key: Key, pod: core_pb2.Pod) -> None:
        queues = (self._assumed, self._unschedulable, self._waiting)
        queue = next((each for each in queues if key in each), self._waiting)
        known = queue.get(key)
        # Any change, also the write of an earlier message, makes the write of the last one fail.
        is_unexplained = queue is self._unschedulable and pods.unscheduled_message(pod) != queue[key].message
        if known is not None and not is_unexplained and not _may_fit_now(known.pod, pod):
            queue[key] = replace(known, pod=pod)
            return
        sequence = next(self._sequence) if known is None else known.sequence
        if queue is self._unschedulable:
            del queue[key]
            queue = self._waiting
        queue[key] = _pending(pod, sequence)

    def _retry_unschedulable(self) -> None:
        self._waiting.update(self._unschedulable)
        self._unschedulable.clear()

    def _retry_dependent(self) -> None:
        """Retry the unschedulable pods that depend on other pods."""
        if not self._unschedulable:
            return
        for key in [key for key, pending in self._unschedulable.items() if pending.depends_on_pods]:
            self._waiting[key] = self._unschedulable.pop(key)

    def _remove(self, key: Key) -> None:
        self._remove_pending(key)
        self._unassign(key)

    def _remove_pending(self, key: Key) -> None:
        self._gated.pop(key, None)
        self._claim_bindings.pop(key, None)
        for queue in (self._waiting, self._unschedulable, self._assumed):
            queue.pop(key, None)

    def _assign(self, key: Key, assigned: _AssignedPod) -> None:
        if self._assigned.get(key) == assigned:
            return
        self._unassign(key)
        self._assigned[key] = assigned
        if assigned.claims is not None:
            self._storage.add_pod(key, assigned.claims, assigned.node)
        if assigned.owner:
            self._pods_per_owner[assigned.owner][assigned.node] += 1
        self._assigned_by_node.setdefault(assigned.node, set()).add(key)
        observed = self._observed.get(assigned.node)
        if observed is not None:
            self._observed[assigned.node] = observed.with_pod(assigned.requirements)

    def _unassign(self, key: Key) -> None:
        """The pod's node has free resources again, which unschedulable pods may need."""
        assigned = self._assigned.pop(key, None)
        if assigned is not None:
            self._assigned_pods.remove(key)
            if assigned.claims is not None:
                self._storage.remove_pod(key, assigned.claims)
            if assigned.owner:
                self._remove_from_owner(assigned.owner, assigned.node)
            self._assigned_by_node[assigned.node].discard(key)
            if not self._assigned_by_node[assigned.node]:
                del self._assigned_by_node[assigned.node]
            self._observed.pop(assigned.node, None)
            self._retry_unschedulable()

    def _remove_from_owner(self, owner: str, node: str) -> None:
        nodes = self._pods_per_owner[owner]
        nodes[node] -= 1
        if not nodes[node]:
            del nodes[node]
        if not nodes:
            del self._pods_per_owner[owner]


def _pending(pod: core_pb2.Pod, sequence: int) -> _PendingPod:
    return _PendingPod(
        pod, requirements_of(pod), sequence, claims_of_pod(pod), depends_on_pods(pod), spread_owner_of(pod)
    )


def _may_fit_now(old: core_pb2.Pod, new: core_pb2.Pod) -> bool:
    """Whether a change of a pending pod may make it fit: of its tolerations, say, or of the labels that the
    anti-affinity of other pods selects."""
    return old.spec != new.spec or old.metadata.labels != new.metadata.labels
