"""The scheduler's state: nodes with the pods assigned to them, and the pending pods.

No I/O: it is updated with each change, in order, and decides the next round. As in Kubernetes a pod is
assumed to be on its node from the moment that this is decided, so that no two rounds give away the same
resources. It stays assumed until it is seen with a node or deleted, or its binding has failed.

A pod that waits for its victims to end holds room on its nominated node in the same way, but gives it up
while pods of higher priority have their turn. So does a pod that waits for an external provisioner.

A *round* is one call of `schedule`, in which each pod of a batch has one *turn*. In a pod's turn, `states`
holds what each plugin has worked out about the pod in advance.
"""

from __future__ import annotations

import itertools
from collections.abc import Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from types import MappingProxyType
from typing import Any, NamedTuple

from h9s._pb import core_pb2, policy_pb2
from h9s._pb.image_pins_pb2 import StandbyImageSet
from h9s._pb.image_pulls_pb2 import ImagePull
from h9s.api.conditions import GATED_MESSAGE
from h9s.api.objects import Key, key_of
from h9s.api.volumes import external
from h9s.api.workloads import pods
from h9s.api.workloads.shutdowns import is_shutting_down
from h9s.placement.cluster import Cluster, ObservedPod, observed_pod
from h9s.placement.image_fit import ImageFit
from h9s.placement.image_locality import PULL_COST, ImageLocality
from h9s.placement.node import observed_node
from h9s.placement.plugin import CycleState
from h9s.placement.preemption import Nomination, Preemption, may_preempt
from h9s.placement.schedule import NodeChooser, Unschedulable
from h9s.placement.volume_binding import ClaimBinding, VolumeBinding
from h9s.placement.volume_cache import CLASSES as STORAGE_CLASSES
from h9s.placement.volume_cache import StorageCache, is_relevant

#: The kinds that scheduling depends on.
CLASSES = (core_pb2.Namespace, core_pb2.Node, core_pb2.Pod, policy_pb2.PodDisruptionBudget, *STORAGE_CLASSES)
#: The same kinds, and those that only help to choose among the nodes that fit.
ALL_CLASSES = (*CLASSES, StandbyImageSet, ImagePull)
#: `spec.schedulerName` of the pods that are scheduled here.
SCHEDULER_NAMES = ("", "default-scheduler")
#: How many pods one round schedules at most: meanwhile the process does nothing else, and has a lease to
#: renew.
MAX_PODS_PER_ROUND = 500
#: For the same reason, a round ends when it has looked at so many nodes and possible victims.
_MAX_WORK_PER_ROUND = 50_000
#: How many victims one pod gets in one round at most, because all are deleted in one transaction.
_MAX_VICTIMS = 32


class Binding(NamedTuple):
    """A pod as it was when it was scheduled, its node, and what its claims are bound to."""

    pod: core_pb2.Pod
    node: core_pb2.Node
    claim_bindings: tuple[ClaimBinding, ...] = ()

    @property
    def awaited_volumes(self) -> str:
        """The pod's message while external provisioners create its volumes, or "" if it needs none."""
        return "; ".join(
            f"waiting for the provisioner {each.external_provisioner} to create the volume of claim "
            f"{each.claim.metadata.name} for node {self.node.metadata.name}"
            for each in self.claim_bindings
            if each.external_provisioner
        )


class SchedulingCycle(NamedTuple):
    """The decisions of one round. `gated` are the pods with scheduling gates whose condition does not say
    so."""

    bindings: list[Binding]
    unschedulable: list[tuple[core_pb2.Pod, Unschedulable]]
    gated: list[core_pb2.Pod]
    #: The nominations of those unschedulable pods for which room is being made.
    nominations: Mapping[Key, Nomination] = MappingProxyType({})
    #: The pods that are only nominated for their node, because they wait for external provisioners.
    provisionings: tuple[Binding, ...] = ()


@dataclass
class _PendingPod:
    """A pod without a node. Of equal priorities, a lower `sequence` is scheduled first."""

    pod: core_pb2.Pod
    observed: ObservedPod
    sequence: int
    #: What its status is to say while it fits nowhere.
    nominated_node: str
    #: Why it last fitted nowhere, or "" if that has not happened.
    message: str = ""

    @property
    def is_explained(self) -> bool:
        """Whether the pod's status already has this message and this nominated node."""
        told = pods.unscheduled_message(self.pod), self.pod.status.nominated_node_name
        return told == (self.message, self.nominated_node)


class SchedulingState:
    """The scheduler's view of the cluster. The `observe_*` methods keep it current, and `schedule` decides a
    round."""

    def __init__(self) -> None:
        self._nodes: dict[str, core_pb2.Node] = {}
        #: The cluster has the assigned pods, which are bound or assumed, and the nominated ones.
        self._cluster = Cluster()
        self._assigned: dict[Key, core_pb2.Pod] = {}
        self._nominated: dict[Key, _PendingPod] = {}
        #: Victims whose deletion has not been seen yet, and for which pod they go.
        self._condemned: dict[Key, Key] = {}
        self._chooser = NodeChooser(self._cluster)
        self._preemption = Preemption(self._cluster, self._assigned, self._condemned)
        #: Pods for the next round; pods that fit nowhere, until something changes; and pods that are being
        #: bound.
        self._waiting: dict[Key, _PendingPod] = {}
        self._unschedulable: dict[Key, _PendingPod] = {}
        self._assumed: dict[Key, _PendingPod] = {}
        #: What the claims of assumed pods are being bound to.
        self._claim_bindings: dict[Key, tuple[ClaimBinding, ...]] = {}
        self._storage = StorageCache()
        self._images = ImageLocality()
        self._image_fit = ImageFit()
        #: Unschedulable pods for which it matters where other pods are.
        self._dependent: set[Key] = set()
        #: Whether the last round has left pods waiting, and has only tried pods that failed again. Retries
        #: are then put off, or the pods behind them in the queue might never have their turn.
        self._is_stuck = False
        #: Whether a retry of the unschedulable pods was put off for that reason.
        self._owes_retry = False
        self._sequence = itertools.count()
        #: Pods with scheduling gates that no round has reported yet.
        self._gated: dict[Key, core_pb2.Pod] = {}

    @property
    def waiting_count(self) -> int:
        """The number of pods that the next round has to deal with."""
        return len(self._waiting) + len(self._gated) + self._owes_retry * len(self._unschedulable)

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
        """Note that an object of one of `ALL_CLASSES` has been created (`old` is None), changed or
        deleted."""
        match old if new is None else new:
            case core_pb2.Pod():
                self.observe_pod(old, new)
            case core_pb2.Node():
                self.observe_node(old, new)
            case core_pb2.Namespace():
                self.observe_namespace(old, new)
            case policy_pb2.PodDisruptionBudget() as budget:
                self._preemption.observe_budget(budget, exists=new is not None)
            case StandbyImageSet():
                self._images.observe(old, new)
            case ImagePull():
                self._images.observe_pull(old, new)
            case _:
                self.observe_storage(old, new)

    def observe_node(self, old: core_pb2.Node | None, new: core_pb2.Node | None) -> None:
        """Note that a node has been created, changed or deleted."""
        if new is None:
            assert old is not None
            name, without_pods = old.metadata.name, None
            self._nodes.pop(name, None)
            self._preemption.forget(name)
        else:
            name, without_pods = new.metadata.name, observed_node(new)
            self._nodes[name] = new
        self._image_fit.observe(name, new)
        if without_pods != self._cluster.empty_nodes.get(name):
            self._cluster.set_node(name, without_pods)
            self._retry_unschedulable()

    def observe_pod(self, old: core_pb2.Pod | None, new: core_pb2.Pod | None) -> None:
        """Note that a pod has been created, changed or deleted."""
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
            self._observe_bound(key, new)
        elif new.spec.scheduler_name not in SCHEDULER_NAMES:
            return
        elif new.spec.scheduling_gates:
            if pods.unscheduled_message(new) != GATED_MESSAGE:
                self._gated[key] = new
        else:
            self._gated.pop(key, None)
            self._enqueue(key, new)

    def observe_storage(self, old: Any, new: Any) -> None:
        """Note that a claim, a volume or a storage class has been created, changed or deleted."""
        self._storage.observe(old, new)
        retried = [
            key
            for key, pending in self._unschedulable.items()
            if pending.observed.claims is not None
            and any(obj is not None and is_relevant(obj, pending.observed.claims) for obj in (old, new))
        ]
        for key in retried:
            self._waiting[key] = self._unschedulable.pop(key)

    def observe_namespace(self, old: core_pb2.Namespace | None, new: core_pb2.Namespace | None) -> None:
        """Note that a namespace has been created, changed or deleted."""
        known = self._cluster.counts.namespaces
        if new is None:
            assert old is not None
            known.pop(old.metadata.name, None)
        elif known.get(new.metadata.name) == dict(new.metadata.labels):
            return
        else:
            known[new.metadata.name] = dict(new.metadata.labels)
        self._cluster.counts.forget()
        self._retry_unschedulable()

    # -- rounds

    def schedule(self) -> SchedulingCycle:
        """Decide on at most `MAX_PODS_PER_ROUND` pods: those of the highest priority, and of these the ones
        that have waited longest. Those that get a node are assumed; the others wait for a change."""
        queue = self._queue()
        nominations: dict[Key, Nomination] = {}
        provisionings: list[Binding] = []
        cycle = SchedulingCycle([], [], list(self._gated.values()), nominations)
        self._gated.clear()
        volumes = self._volume_binding({key: pending.observed for key, pending in queue})
        preempting = set(self._condemned.values())
        explained = dict[Hashable, Unschedulable]()
        work_limit = self._work + _MAX_WORK_PER_ROUND
        # Whether a pod has got a node, or has had its first turn.
        has_advanced = False
        # Whether a pod has given up the room that it held on its nominated node.
        has_freed = False
        for key, pending in queue:
            if self._work > work_limit:
                break
            del self._waiting[key]
            self._release_nominated(key)
            held_node = pending.nominated_node
            states = self._chooser.pre_filter(
                pending.observed, self._image_fit.pre_filter(pending.pod), volumes.pre_filter(key)
            )
            if external.waits_for_volume(pending.pod) and volumes.lacks_selected_node(key):
                name = self._after_refused(pending, states)
            else:
                name = self._choose(pending, states)
            has_advanced |= not pending.message
            if name is not None:
                volumes.reserve(key, self._cluster.node(name))
                binding = Binding(pending.pod, self._nodes[name], volumes.claim_bindings(key))
                if binding.claim_bindings and binding.awaited_volumes:
                    self._await_volumes(key, pending, binding)
                    provisionings.append(binding)
                else:
                    self._assume(key, pending, name, binding.claim_bindings)
                    cycle.bindings.append(binding)
                    has_advanced = True
            else:
                why = self._set_aside(key, pending, states, explained)
                # The deletion of its victims is still being committed, and would fail if the pod's status
                # were written meanwhile. So the pod keeps its room, and is not reported.
                if held_node and key in preempting:
                    self._hold_nominated(key, pending)
                    continue
                cycle.unschedulable.append((pending.pod, why))
                if nomination := self._preempt(key, pending, states):
                    nominations[key] = nomination
            # The pod has freed room if it had a nominated node, and is now neither assigned to that node nor
            # nominated for it.
            has_freed |= held_node not in ("", name or pending.nominated_node)
        self._is_stuck = bool(self._waiting) and not has_advanced
        if has_freed or self._owes_retry:
            self._retry_unschedulable()
        elif cycle.bindings:
            # Pods that were tried before these may have affinity to them.
            self._retry_dependent()
        return cycle._replace(provisionings=tuple(provisionings))

    def forget_victims(self, pod: core_pb2.Pod) -> None:
        """Take back a preemption that has failed. The pod's victims stay, and the pod is decided again."""
        self._pardon([victim for victim, key in self._condemned.items() if key == key_of(pod)])

    def forget_assumed(self, pod: core_pb2.Pod) -> None:
        """Take back a binding or a provisioning that has failed, so that the pod waits again. This does
        nothing if the pod has been seen with a node or deleted in the meantime."""
        key = key_of(pod)
        if key in self._nominated:
            self._retry(key)
        pending = self._assumed.get(key)
        if pending is not None and pending.pod.metadata.uid == pod.metadata.uid:
            del self._assumed[key]
            self._claim_bindings.pop(key, None)
            self._unassign(key)
            self._waiting[key] = pending

    def forget_all_assumed(self) -> None:
        """Do what `forget_assumed` and `forget_victims` do, for all pods."""
        for pending in list(self._assumed.values()):
            self.forget_assumed(pending.pod)
        self._pardon(list(self._condemned))

    # -- questions

    def try_pod(self, pod: core_pb2.Pod) -> str | Unschedulable:
        """Return the node that a pod without one would get now, without preemption, or why it would get none.
        This changes nothing."""
        observed, states = self._ask(pod)
        return self._best(pod, observed, states) or self._chooser.explain(observed, states)

    def costs(self, pod: core_pb2.Pod) -> dict[str, float]:
        """Return the cost of each node that a pod without one fits now. Lower is better; 1 is what a full
        node costs more than an empty one. This changes nothing."""
        observed, states = self._ask(pod)
        scores = self._chooser.scores(observed, states, self._chooser.suitable(observed.requirements))
        return {each.name: each.cost for each in sorted(scores)}

    def placed_pods(self) -> Iterable[core_pb2.Pod]:
        """Return the pods that take up room on a node."""
        return self._assigned.values()

    def spared(self, pod: core_pb2.Pod, node_name: str) -> int:
        """Return how many pods of the node cannot be victims of this one, although their priority is
        lower."""
        return self._preemption.spared(pod, node_name)

    def _ask(self, pod: core_pb2.Pod) -> tuple[ObservedPod, list[CycleState]]:
        key = key_of(pod)
        observed = observed_pod(pod)
        return observed, self._chooser.pre_filter(
            observed, self._image_fit.pre_filter(pod), self._volume_binding({key: observed}).pre_filter(key)
        )

    # -- a pod's turn

    @property
    def _work(self) -> int:
        return self._chooser.work + self._preemption.work

    def _queue(self) -> list[tuple[Key, _PendingPod]]:
        """Return the pods of this round in order. Nominated pods first give up their room if a pod of higher
        priority waits."""
        if self._nominated and self._waiting:
            highest = max(pending.observed.priority for pending in self._waiting.values())
            for key, pending in list(self._nominated.items()):
                if pending.observed.priority < highest:
                    self._release_nominated(key)
                    self._retry(key)
        return sorted(
            self._waiting.items(),
            key=lambda item: (-item[1].observed.priority, not item[1].nominated_node, item[1].sequence),
        )[:MAX_PODS_PER_ROUND]

    def _choose(self, pending: _PendingPod, states: Sequence[CycleState]) -> str | None:
        """Return the pod's nominated node if it fits there now, and otherwise the best node, if any."""
        pod, name = pending.observed, pending.nominated_node
        if (
            name
            and name in self._chooser.suitable(pod.requirements)
            and self._chooser.scores(pod, states, [name])
        ):
            return name
        return self._best(pending.pod, pod, states)

    def _after_refused(self, pending: _PendingPod, states: Sequence[CycleState]) -> str | None:
        """Return the next node for a pod whose provisioner has refused the nominated one. The nodes that fit
        are offered in the order of their names, so that each has its turn."""
        suitable = self._chooser.suitable(pending.observed.requirements)
        fitting = sorted(each.name for each in self._chooser.scores(pending.observed, states, suitable))
        later = [name for name in fitting if name > pending.pod.status.nominated_node_name]
        return min(later or fitting, default=None)

    def _await_volumes(self, key: Key, pending: _PendingPod, binding: Binding) -> None:
        """Hold the pod's room on the node, and let the pod wait for a change of its claims."""
        pending.message = binding.awaited_volumes
        pending.nominated_node = binding.node.metadata.name
        self._unschedulable[key] = pending
        self._hold_nominated(key, pending)

    def _best(self, pod: core_pb2.Pod, observed: ObservedPod, states: Sequence[CycleState]) -> str | None:
        """Return the node with the lowest cost, or None if the pod fits nowhere. If that node would have to
        pull the pod's images, `PULL_COST` is added to its cost, and it competes with the nodes that have
        them."""
        best = self._chooser.best(observed, states)
        if best is not None and (prepared := self._best_prepared(pod, observed, states, best)):
            return prepared
        keeping, recent = self._images.nodes_for(pod)
        if (
            best is None
            or best in (*keeping, *recent)
            or best in self._cluster.pods_per_owner.get(observed.owner, ())
        ):
            return best
        # The nodes that keep the images are tried first, and then those that may still have them.
        for names in filter(None, (keeping, recent)):
            suitable = self._chooser.suitable(observed.requirements)
            scores = self._chooser.scores(observed, states, [best, *(it for it in names if it in suitable)])
            # A node with a replica has the images too, but the replicas should stay apart.
            replicas = self._cluster.pods_per_owner.get(observed.owner, ())
            costs = [
                (it.cost + PULL_COST if it.name == best else it.cost, it.name)
                for it in scores
                if it.name not in replicas
            ]
            if (chosen := min(costs)[1]) != best:
                return chosen
        return best

    def _best_prepared(
        self, pod: core_pb2.Pod, observed: ObservedPod, states: Sequence[CycleState], best: str
    ) -> str | None:
        """Return the best of the nodes that have got the images of the pod's update, or None if it fits on
        none of them. These nodes win whatever they cost, because the old pod may have stopped already."""
        prepared = self._images.prepared_for(pod)
        if not prepared:
            return None
        if best in prepared:
            return best
        suitable = self._chooser.suitable(observed.requirements)
        scores = self._chooser.scores(observed, states, [name for name in prepared if name in suitable])
        replicas = self._cluster.pods_per_owner.get(observed.owner, ())
        ranks = [(each.name in replicas, each.cost, each.name) for each in scores]
        return min(ranks)[2] if ranks else None

    def _set_aside(
        self,
        key: Key,
        pending: _PendingPod,
        states: Sequence[CycleState],
        explained: dict[Hashable, Unschedulable],
    ) -> Unschedulable:
        """Let the pod wait for a change. Replicas share the round's first explanation."""
        pod = pending.observed
        # Pods with equal values here get the same explanation. Replicas share one `info`, which matters only
        # to plugins.
        similarity = pod.requirements, id(pod.info) if states else None, pod.claims, _images_of(pending.pod)
        why = explained[similarity] = explained.get(similarity) or self._chooser.explain(pod, states)
        pending.message = why.summary()
        self._unschedulable[key] = pending
        if pod.info.has_affinity or pod.info.spread_constraints:
            self._dependent.add(key)
        return why

    def _preempt(self, key: Key, pending: _PendingPod, states: Sequence[CycleState]) -> Nomination | None:
        """Nominate a node for the pod, mark its victims, and hold the room. Return None if no victims
        help."""
        found = self._nomination(pending, states)
        pending.nominated_node = "" if found is None else found.node
        if found is None:
            return None
        found = found._replace(victims=found.victims[:_MAX_VICTIMS])
        self._condemned.update((key_of(victim.pod), key) for victim in found.victims)
        self._hold_nominated(key, pending)
        return found

    def _nomination(self, pending: _PendingPod, states: Sequence[CycleState]) -> Nomination | None:
        pod, held = pending.observed, pending.nominated_node
        if not may_preempt(pending.pod) or any(state.rejection for state in states):
            return None
        suitable = self._chooser.suitable(pod.requirements)
        # The pod keeps its nominated node if the pods that are leaving it still make enough room.
        if held in suitable and self._preemption.nominate(pod, states, [held]) == Nomination(held):
            return Nomination(held)
        # There can be no victims unless some pod in the cluster has a lower priority.
        if min(self._cluster.priorities, default=pod.priority) >= pod.priority:
            return None
        return self._preemption.nominate(pod, states, suitable)

    def _hold_nominated(self, key: Key, pending: _PendingPod) -> None:
        pod = pending.observed
        self._nominated[key] = pending
        self._cluster.add(
            key, pod._replace(info=pod.info._replace(is_nominated=True)), pending.nominated_node
        )

    def _release_nominated(self, key: Key) -> None:
        if self._nominated.pop(key, None) is not None:
            self._cluster.remove(key)

    def _pardon(self, victims: Sequence[Key]) -> None:
        """Take the mark off victims that will not be deleted after all."""
        for key in victims:
            del self._condemned[key]
            self._preemption.forget(self._cluster.node_of[key])
        self._retry_unschedulable()

    def _assume(
        self, key: Key, pending: _PendingPod, node_name: str, claim_bindings: tuple[ClaimBinding, ...]
    ) -> None:
        self._assumed[key] = pending
        self._assign(key, pending.pod, pending.observed, node_name)
        if claim_bindings:
            self._claim_bindings[key] = claim_bindings

    def _volume_binding(self, pending: Mapping[Key, ObservedPod]) -> VolumeBinding[Key]:
        pod_claims = {key: pod.claims for key, pod in pending.items() if pod.claims is not None}
        assumed = (
            (self._cluster.node_of[key], binding)
            for key, bindings in self._claim_bindings.items()
            for binding in bindings
        )
        return VolumeBinding(
            self._storage.objects,
            pod_claims,
            assumed=assumed,
            nodes_using=self._storage.nodes_using,
            nodes_keeping=self._nodes_keeping,
        )

    def _nodes_keeping(self, claim: Key) -> list[str]:
        """Return the nodes that the claim's replicated volume has to stay on, because of the pods there.

        A deleted pod keeps it too, so that its replacement causes no needless switchover. It does not if its
        node is cordoned or shuts down: the replacement then goes to the other copy at once, and waits there.
        """
        staying, ending = [], []
        for key, name in self._storage.pods_using(claim).items():
            node = self._nodes.get(name)
            if not self._assigned[key].metadata.HasField("deletion_timestamp"):
                staying.append(name)
            elif node is None or not (node.spec.unschedulable or is_shutting_down(node)):
                ending.append(name)
        return staying or ending

    # -- queues

    def _enqueue(self, key: Key, pod: core_pb2.Pod) -> None:
        known = self._assumed.get(key) or self._unschedulable.get(key) or self._waiting.get(key)
        if known is None:
            nominated = pod.status.nominated_node_name
            self._waiting[key] = _PendingPod(pod, observed_pod(pod), next(self._sequence), nominated)
            return
        before = known.observed
        has_other_images = _images_of(known.pod) != _images_of(pod)
        known.pod = pod
        known.observed = observed_pod(pod)
        # Any change of the pod makes a pending write of its status fail. So the pod is also tried again if
        # its status lacks the latest message.
        if known.observed != before or has_other_images or not known.is_explained:
            self._retry(key)

    def _retry(self, key: Key) -> None:
        if key in self._unschedulable:
            self._waiting[key] = self._unschedulable.pop(key)

    def _retry_unschedulable(self) -> None:
        """Queue all unschedulable pods again, or, while `_is_stuck`, note that this is still to be done."""
        self._owes_retry = self._is_stuck
        if not self._is_stuck:
            self._waiting.update(self._unschedulable)
            self._unschedulable.clear()
            self._dependent.clear()

    def _retry_dependent(self) -> None:
        self._owes_retry |= self._is_stuck and bool(self._dependent)
        while self._dependent and not self._is_stuck:
            self._retry(self._dependent.pop())

    def _remove(self, key: Key) -> None:
        self._remove_pending(key)
        self._unassign(key)

    def _remove_pending(self, key: Key) -> None:
        self._gated.pop(key, None)
        self._claim_bindings.pop(key, None)
        self._dependent.discard(key)
        self._assumed.pop(key, None)
        pending = self._waiting.pop(key, None) or self._unschedulable.pop(key, None)
        if pending is not None and pending.nominated_node:
            self._release_nominated(key)
            self._retry_unschedulable()

    # -- pods that have a node

    def _observe_bound(self, key: Key, pod: core_pb2.Pod) -> None:
        self._remove_pending(key)
        name, observed = pod.spec.node_name, observed_pod(pod)
        self._assigned[key] = pod
        if (known := self._cluster.pods_on(name).get(key)) != observed:
            # A pod that has only begun to terminate still takes its room.
            ending = known and known._replace(info=known.info._replace(is_terminating=True))
            self._unassign(key, frees=observed != ending)
            self._assign(key, pod, observed, name)
            self._retry_dependent()
        elif observed.info.is_terminating:
            # Its grace period may be shorter now.
            self._preemption.forget(name)
        else:
            return
        # The pods that are nominated for this node may now wait in vain.
        if self._nominated:
            for other in self._nominated.keys() & self._cluster.pods_on(name).keys():
                self._retry(other)

    def _assign(self, key: Key, pod: core_pb2.Pod, observed: ObservedPod, node_name: str) -> None:
        self._assigned[key] = pod
        self._cluster.add(key, observed, node_name)
        if observed.claims is not None:
            self._storage.add_pod(key, observed.claims, node_name)

    def _unassign(self, key: Key, *, frees: bool = True) -> None:
        """Take a pod from its node. `frees` says whether unschedulable pods may fit now."""
        if (observed := self._cluster.remove(key)) is not None:
            del self._assigned[key]
            self._condemned.pop(key, None)
            if observed.claims is not None:
                self._storage.remove_pod(key, observed.claims)
            if frees:
                self._retry_unschedulable()


def _images_of(pod: core_pb2.Pod) -> tuple[str, ...]:
    return tuple(each.image for each in (*pod.spec.init_containers, *pod.spec.containers))
