"""Finds pods for which the scheduler has a clearly better node than the one that they have.

Pods must not move back and forth. So for `REST_SECONDS` after a move, the moved pod stays where it is, and no
pod of its workload moves to the node that it left. Neither rule holds for a move to a node that has become
ready since.
"""

from __future__ import annotations

import copy
import math
from collections import Counter, defaultdict
from collections.abc import Iterator
from typing import Any, NamedTuple

from h9s._pb import apps_pb2, core_pb2, policy_pb2, volumes_pb2
from h9s.api import conditions
from h9s.api.cluster.components import READY
from h9s.api.labels import Selector
from h9s.api.objects import Key, controller_of, key_of
from h9s.api.scheduling.rebalancing import MOVED_FROM, last_failure
from h9s.api.workloads import pods
from h9s.placement import state
from h9s.placement.filters import tolerates_taints
from h9s.placement.node import observed_node
from h9s.placement.pod_requirements import requirements_of
from h9s.settings.table import Rebalancing

_WORKLOADS = (apps_pb2.Deployment, apps_pb2.ReplicaSet, apps_pb2.ReplicationController)
#: The kinds that the choice depends on.
CLASSES: tuple[type[Any], ...] = (*state.CLASSES, *_WORKLOADS)
REST_SECONDS = 3600
#: A node is clearly better if it costs this much less, where 1 is the cost of a fully loaded node. Any gain
#: is enough if the pod's present node has at least two more of the workload's pods than that node.
_CLEAR_GAIN = 0.1
_SHARED_MODES = frozenset({"ReadWriteMany", "ReadOnlyMany"})


class Move(NamedTuple):
    """A pod, the node that its replacement would get, and why that is better."""

    pod: core_pb2.Pod
    node: str
    why: str


def ready_since(node: core_pb2.Node) -> float:
    """Return since when the node is ready, in seconds since 1970, or infinity if it is not ready."""
    ready = conditions.get(node.status.conditions, READY)
    return ready.last_transition_time.seconds if ready is not None and ready.status == "True" else math.inf


class Rebalancer:
    """Finds moves, once it has been given all objects of `CLASSES`. `now` is in seconds since 1970."""

    def __init__(self, setting: Rebalancing, *, now: float, namespace: str = "") -> None:
        """Look for moves only among the pods of `namespace`, or of all namespaces if that is ""."""
        self._setting, self._now, self._namespace = setting, now, namespace
        self._state = state.SchedulingState()
        #: All objects that were added, by their class and key.
        self._objects: defaultdict[type[Any], dict[Key, Any]] = defaultdict(dict)
        #: The Deployments, ReplicaSets and ReplicationControllers, by uid.
        self._workloads: dict[str, Any] = {}
        #: The active pods, by the uid of their controller, or under "" if they have none.
        self._replicas: defaultdict[str, list[core_pb2.Pod]] = defaultdict(list)

    def add(self, obj: Any) -> None:
        """Take one object into account."""
        self._objects[type(obj)][key_of(obj)] = obj
        if isinstance(obj, state.CLASSES):
            self._state.observe(None, obj)
        if isinstance(obj, _WORKLOADS):
            self._workloads[obj.metadata.uid] = obj
        elif isinstance(obj, core_pb2.Pod) and pods.is_active(obj):
            owner = controller_of(obj)
            self._replicas["" if owner is None else owner.uid].append(obj)

    def search(self) -> Iterator[Move | None]:
        """Yield the possible next moves, the most crowded pods first. Yields None for each pod that it has
        looked at in vain, so that a caller can let other work run."""
        on_node = Counter(pod.spec.node_name for replicas in self._replicas.values() for pod in replicas)
        candidates = []
        for uid, replicas in self._replicas.items():
            if self._namespace in ("", replicas[0].metadata.namespace) and not self._obstacle(uid):
                counts = Counter(pod.spec.node_name for pod in replicas)
                # Replicas on one node differ only in when a move brought them, so only the earliest is a
                # candidate.
                first = {pod.spec.node_name: pod for pod in sorted(replicas, key=_arrival, reverse=True)}
                candidates += [
                    (-counts[name], -on_node[name], name, key_of(pod), uid) for name, pod in first.items()
                ]
            yield None
        destinations: dict[str, str] = {}
        for *_, key, uid in sorted(candidates):
            pod = self._objects[core_pb2.Pod][key]
            if uid not in destinations:
                destinations[uid] = self._destination(pod, self._replicas[uid])
            yield self._move(pod, destinations[uid], self._replicas[uid]) if destinations[uid] else None

    def assume(self, move: Move) -> None:
        """Go on as if the move had happened."""
        pod, moved = move.pod, copy.deepcopy(move.pod)
        moved.spec.node_name, moved.metadata.annotations[MOVED_FROM] = move.node, pod.spec.node_name
        moved.metadata.creation_timestamp.seconds = int(max(self._now, self._ready_since(move.node)))
        owner = controller_of(pod)
        assert owner is not None
        self._replicas[owner.uid].remove(pod)
        self._state.observe(pod, None)
        self.add(moved)

    def left_alone(self) -> Counter[str]:
        """Return the number of pods that may not move, by the reason."""
        found = Counter[str]()
        for uid, replicas in self._replicas.items():
            if why := self._obstacle(uid):
                found[why] += sum(self._namespace in ("", pod.metadata.namespace) for pod in replicas)
        # The plus sign drops the reasons that have no pod in the namespace.
        return +found

    def _obstacle(self, uid: str) -> str:
        """Return why the pods of a controller may not move; "" if they may."""
        replicas = self._replicas[uid]
        workload = self._workloads.get(uid)
        if workload is None or replicas[0].spec.scheduler_name not in state.SCHEDULER_NAMES:
            return "of no Deployment or ReplicaSet, or of another scheduler"
        owner, spec = controller_of(workload), replicas[0].spec
        # `top` is the Deployment of a ReplicaSet, or else the workload itself.
        top = workload if owner is None else self._workloads.get(owner.uid, workload)
        if workload.spec.template.spec.node_name:
            return "with a nodeName"
        if any(self._is_for_one_node(replicas[0].metadata.namespace, each) for each in spec.volumes):
            return "with a claim for one node at a time (`howbectl volume move` moves those)"
        if isinstance(top, apps_pb2.Deployment) and top.spec.strategy.type == "Recreate":
            return "with the strategy Recreate, which lets no pod start first"
        if not self._setting.with_volumes and any(map(_has_data, spec.volumes)):
            return "with volumes (--with-volumes moves them)"
        if not self._setting.single_replicas and top.spec.replicas == 1:
            return "without a second replica (--single-replicas moves them)"
        # These numbers are all equal unless a rollout or a scaling is under way.
        counts = {len(replicas), workload.spec.replicas, top.spec.replicas, top.status.replicas}
        if len(counts) > 1 or not all(map(pods.is_ready, replicas)):
            return "of workloads that are rolling out, or have pods that are not ready"
        if any(self._is_recent(last_failure(pod)[0]) for pod in replicas):
            return "of workloads with a failed move in the last hour"
        return "" if self._has_budget(replicas[0]) else "whose disruption budgets allow no eviction"

    def _is_for_one_node(self, namespace: str, volume: volumes_pb2.Volume) -> bool:
        key = (namespace, volume.persistent_volume_claim.claim_name)
        claim = self._objects[volumes_pb2.PersistentVolumeClaim].get(key)
        return claim is not None and _SHARED_MODES.isdisjoint(claim.spec.access_modes)

    def _has_budget(self, pod: core_pb2.Pod) -> bool:
        """Return whether the pod can be evicted once there is one healthy pod more."""
        found = [
            each.status
            for (namespace, _), each in self._objects[policy_pb2.PodDisruptionBudget].items()
            if namespace == pod.metadata.namespace and each.spec.HasField("selector")
            if Selector.from_label_selector(each.spec.selector).matches(pod.metadata.labels)
        ]
        # The apiserver refuses to evict a pod that several budgets select.
        return len(found) <= 1 and all(each.current_healthy >= each.desired_healthy for each in found)

    def _destination(self, pod: core_pb2.Pod, replicas: list[core_pb2.Pod]) -> str:
        """Return the node that one more replica would get; "" if there is none, or none may move there."""
        name = self._state.try_pod(_replacement(pod))
        if not isinstance(name, str) or (since := self._ready_since(name)) == math.inf:
            return ""
        # The node must have been ready for `after` seconds.
        if self._setting.after and since + self._setting.after > self._now:
            return ""
        moved_away = (each for each in replicas if each.metadata.annotations.get(MOVED_FROM) == name)
        return "" if any(self._rests(each, name) for each in moved_away) else name

    def _move(self, pod: core_pb2.Pod, destination: str, replicas: list[core_pb2.Pod]) -> Move | None:
        """Return the pod's move to `destination` if that node is clearly better, and otherwise None."""
        source = pod.spec.node_name
        node = self._objects[core_pb2.Node].get(("", source))
        if node is None or source == destination or self._rests(pod, destination):
            return None
        if not tolerates_taints(requirements_of(pod), observed_node(node)):
            # A cordon or a taint NoSchedule promises that running pods stay.
            return None
        # The nodes are compared as they would be without the pod.
        self._state.observe(pod, None)
        costs = self._state.costs(_replacement(pod))
        self._state.observe(None, pod)
        if destination not in costs:
            return None
        # The gain is infinite if the pod would not fit on its present node any more.
        gain = costs.get(source, math.inf) - costs[destination]
        on_source, on_destination = (
            sum(each.spec.node_name == name for each in replicas) for name in (source, destination)
        )
        if gain > 0 and on_source - on_destination >= 2:
            at_source = f"{source} has {on_source} of its {len(replicas)} replicas"
            return Move(pod, destination, f"{at_source}, {destination} has {on_destination}")
        if gain == math.inf:
            return Move(pod, destination, f"{source} no longer meets its constraints")
        why = f"{destination} is less loaded, or meets more of its preferences"
        return Move(pod, destination, why) if gain >= _CLEAR_GAIN else None

    def _rests(self, pod: core_pb2.Pod, destination: str) -> bool:
        """Return whether a move has brought the pod recently, and `destination` has not returned since."""
        moved_at = _arrival(pod)[0]
        return self._is_recent(moved_at) and moved_at >= self._ready_since(destination)

    def _is_recent(self, moment: float) -> bool:
        return bool(moment) and self._now - moment < REST_SECONDS

    def _ready_since(self, name: str) -> float:
        return ready_since(self._objects[core_pb2.Node]["", name])


def _arrival(pod: core_pb2.Pod) -> tuple[int, str]:
    """Return when a move brought the pod, 0 if none did; and its name."""
    metadata = pod.metadata
    return metadata.creation_timestamp.seconds if MOVED_FROM in metadata.annotations else 0, metadata.name


def _replacement(pod: core_pb2.Pod) -> core_pb2.Pod:
    """Return a pod like the one that would replace this one: without a node, and with a name that no real pod
    can have."""
    new = core_pb2.Pod(metadata=pod.metadata, spec=pod.spec)
    new.metadata.name += "/next"
    new.spec.node_name = ""
    for volume in new.spec.volumes:
        # It gets claims of its own.
        volume.ClearField("ephemeral")
    return new


def _has_data(volume: volumes_pb2.Volume) -> bool:
    return not any(volume.HasField(each) for each in ("config_map", "secret", "projected", "downward_api"))
