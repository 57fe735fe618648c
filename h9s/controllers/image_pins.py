"""Looks after ImagePins: gives them their owner and their standby nodes, and deletes old ones.

A pin records which images the tags of one revision of a workload stand for. A standby node of a pin fetches
these images in advance, so that it can take over a pod quickly. The recent nodes of a pin are those that have
had its images lately.

A second controller gathers the images that each node should keep in one StandbyImageSet, so that a node
watches only its own.
"""

from __future__ import annotations

import copy
import zlib
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from itertools import islice
from typing import Any, ClassVar, NamedTuple

from h9s._pb import api_pb2, meta_pb2
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.image_pins_pb2 import ImagePin, StandbyImageSet, StandbyImageSetSpec
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api import conditions, previous_release
from h9s.api.details import Fault
from h9s.api.images import image_pins
from h9s.api.images.image_pins import Workload
from h9s.api.images.loaded_images import platform_of
from h9s.api.kinds import ApiObject
from h9s.api.objects import Key, eventual_controller_of, key_of, new_owner_ref
from h9s.api.volumes import storage
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.client.informer import Index
from h9s.clock import now_timestamp
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller, Watch, keys_of_old_and_new
from h9s.controllers.decision import NOTHING_TO_DO, Decision, earliest
from h9s.controllers.suitable_nodes import suitability_test, volume_affinities
from h9s.placement.filters import has_capacity
from h9s.placement.node import ObservedNode, observed_node
from h9s.placement.node_affinity import NAME_FIELD, Terms
from h9s.placement.pod_requirements import held_by, requirements_of

#: How many pins without pods a workload keeps for rollbacks, unless its own history is longer.
_HISTORY = 10
#: How long a pin without an owner is kept for its workload to appear, as after a restore.
_ORPHAN_SECONDS = 24 * 3600.0
#: How often such a pin is checked.
_LOOK_SECONDS = 60.0
#: How long a workload without pods keeps its standby nodes. A failover can leave it without pods for a
#: moment.
_IDLE_SECONDS = 600.0
#: How long a node that is not ready stays a standby. A new standby would pull images just when the pods of
#: the lost node are being replaced, and compete with them.
_AWAY_SECONDS = 60.0
#: How often a standby node is checked for room, and how long a full disk counts against a node.
_ROOM_SECONDS = 600.0
#: How many recent nodes a pin records.
_RECENT_NODES = 4
#: Among how many suitable nodes a new standby is chosen.
_SAMPLE = 6
#: A decision reads all pods of the workload. With more pods than this, decisions are spaced out.
_MANY_PODS = 100
#: The pause between two such decisions, for each pod.
_SECONDS_PER_POD = 0.001


class _Rank(NamedTuple):
    """How good a node is as a standby. The node with the lowest rank is chosen."""

    lacks_room: bool
    #: 0 for a standby, 1 for a recent node, 2 for a standby that cannot get the images, and 3 for any other.
    preference: int
    has_other_platform: bool
    #: A hash that breaks ties, so that workloads choose different nodes.
    tie_breaker: int


class ImagePinController(Controller[Workload]):
    """Gives ImagePins their owner and their standby nodes, and deletes old ones. Its keys are the workloads
    that have pins."""

    name: ClassVar[str] = "image-pin"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._pins = cluster.cache.of(ImagePin)
        self._sets = cluster.cache.of(StandbyImageSet)
        self._by_workload = Index(self._pins, lambda pin: (_workload_of(pin),))
        self._by_standby = Index(self._pins, lambda pin: set(pin.spec.standby_nodes))
        self._pods = Index(cluster.pods, _workloads_of_pod)
        self._pods_by_claim = Index(
            cluster.pods, lambda pod: {(pod.metadata.namespace, name) for name in storage.claim_names(pod)}
        )
        #: The collections in which a workload is looked up, by its kind.
        self._owners: dict[str, Any] = {
            **cluster.scalable,
            "DaemonSet": cluster.daemon_sets,
            "Job": cluster.jobs,
            "CronJob": cluster.cron_jobs,
            "Pod": cluster.pods,
        }
        #: The nodes whose runtime uses images, by name. Their pods are left out.
        self._nodes: dict[str, ObservedNode] = {}
        #: For each workload that lacks a working standby: a function that says whether a node could be one.
        self._wanted_standbys: dict[Workload, Callable[[str], bool]] = {}
        #: For workloads with many pods: the earliest time of the next decision.
        self._not_before: dict[Workload, float] = {}
        #: For nodes whose disk had no room for an image: until when others are preferred.
        self._full_until: dict[str, float] = {}
        cluster.nodes.add_handler(self._observe_node)

    def watches(self) -> Sequence[Watch[Workload]]:
        cluster = self._cluster
        return (
            Watch(self._pins, keys_of_old_and_new(lambda pin: (_workload_of(pin),))),
            Watch(cluster.pods, self._keys_of_pod),
            Watch(cluster.nodes, self._keys_of_node),
            Watch(cluster.claims, self._keys_of_claim),
            Watch(cluster.replicated_volumes, self._keys_of_record),
            Watch(self._sets, self._keys_of_set),
        )

    async def decide(self, key: Workload) -> Decision:
        now = self._clock.monotonic()
        if (left := self._not_before.get(key, now) - now) > 0:
            return Decision(requeue_after=left)
        self._not_before.pop(key, None)
        self._wanted_standbys.pop(key, None)
        pins = sorted(self._by_workload.get(key), key=image_pins.last_use, reverse=True)
        pods_by_pin = defaultdict[object, list[Pod]](list)
        if pins:
            for pod in self._pods.get(key):
                pods_by_pin[image_pins.pin_key(pod)].append(pod)
        if (count := sum(map(len, pods_by_pin.values()))) > _MANY_PODS:
            self._not_before[key] = now + count * _SECONDS_PER_POD
        owner = self._owner(key)
        is_used = any(key_of(pin) in pods_by_pin for pin in pins)
        # How many more pins without pods may stay. Not every kind of owner has a history limit.
        history_left = max(_HISTORY, getattr(getattr(owner, "spec", None), "revision_history_limit", 0))
        changes: list[api_pb2.Operation] = []
        wait = None
        for pin in pins:
            changed = copy.deepcopy(pin)
            own_pods = pods_by_pin.get(key_of(pin), [])
            if not changed.metadata.owner_references:
                changed.metadata.owner_references.extend(_references(key, owner, own_pods, self._owners))
            if is_used:
                # The mark says that the workload has had no pod since it came back from a backup.
                changed.spec.restored = False
            if own_pods:
                wait = earliest(wait, self._update_used(changed, own_pods))
            else:
                history_left -= 1
                is_wanted, delay = self._update_idle(changed, is_latest=not is_used and pin is pins[0])
                if history_left < 0 or not is_wanted:
                    changes.append(operations.delete_unchanged(pin))
                    continue
                wait = earliest(wait, delay)
            if changed != pin:
                changes.append(operations.update(changed))
        return Decision(tuple(changes), requeue_after=wait)

    def _owner(self, key: Workload) -> ApiObject | None:
        found = self._owners[key.kind].get(key.namespace, key.name) if key.kind in self._owners else None
        return None if found is None or found.metadata.HasField("deletion_timestamp") else found

    def _update_idle(self, pin: ImagePin, *, is_latest: bool) -> tuple[bool, float | None]:
        """Change a pin without pods in place. Return whether it stays, and in how many seconds to look again.

        `is_latest` says that the workload has no pods of any pin, and used this pin last. Only that pin keeps
        its standby nodes, for a while.
        """
        spec = pin.spec
        if not spec.HasField("idle_since"):
            spec.idle_since.CopyFrom(now_timestamp(self._clock))
        idle = self._clock.wall() - spec.idle_since.seconds
        if not is_latest or idle >= _IDLE_SECONDS:
            del spec.standby_nodes[:]
        if not pin.metadata.owner_references:
            # A pin without an owner is kept for a while if it comes from a backup, or its images were on some
            # node.
            is_kept = bool(spec.restored or spec.recent_nodes) and idle < _ORPHAN_SECONDS
            return is_kept, _LOOK_SECONDS
        wait = _IDLE_SECONDS - idle if spec.standby_nodes else None
        return True, wait

    def _update_used(self, pin: ImagePin, own: Sequence[Pod]) -> float | None:
        """Update the pull secrets, standby nodes and recent nodes of a pin with pods, in place. Return when
        to look again."""
        spec = pin.spec
        spec.ClearField("idle_since")
        running = [pod for pod in own if pod.status.phase == pods.RUNNING]
        if not running:
            return None
        pod = min(running, key=lambda each: each.metadata.name)
        spec.pull_secrets[:] = sorted({each.name for each in pod.spec.image_pull_secrets if each.name})
        nodes_in_use = {each.spec.node_name for each in running}
        states = {name: self._state(name, pin) for name in spec.standby_nodes}
        recent = [name for name in spec.recent_nodes if states.get(name) != image_pins.FAILED]
        # A pod with a replicated volume can only move to the other copy, so that node is its standby.
        standby, wait = self._second_copies(own), None
        spec.follows_volume = standby is not None
        if standby is None:
            standby, wait = self._choose_standby(pin, pod, nodes_in_use, recent, states)
        # The nodes of the pods become recent nodes, and so do former standbys that have the images. If the
        # pods are on many nodes, these are added only to an empty list, which would otherwise change with
        # each pod.
        arrived = sorted(nodes_in_use) if len(nodes_in_use) <= _RECENT_NODES // 2 or not recent else []
        arrived += (name for name in states if name not in standby and states[name] == image_pins.PRESENT)
        if not set(arrived) <= set(recent):
            recent = list(dict.fromkeys((*arrived, *recent)))
        spec.standby_nodes[:], spec.recent_nodes[:] = standby, recent[:_RECENT_NODES]
        return wait

    def _state(self, node: str, pin: ImagePin) -> str:
        """Return the state of the pin's images on the node, or "" if there is none."""
        return image_pins.pin_states(self._sets.get("", node), key_of(pin)).get(key_of(pin), "")

    def _second_copies(self, own: Iterable[Pod]) -> list[str] | None:
        """Return the other nodes with copies of the pods' replicated volumes. Return None if no pod has a
        replicated volume that it can move with."""
        node_pairs: set[tuple[str, str]] = set()
        for pod in own:
            records = self._cluster.records_of(pod)
            if records and not self._is_tied(pod):
                copies = (each for record in records for each in record.status.copies)
                node_pairs.update((pod.spec.node_name, each.node_name) for each in copies)
        return sorted({other for node, other in node_pairs if other != node}) if node_pairs else None

    def _choose_standby(
        self, pin: ImagePin, pod: Pod, used: Collection[str], recent: Sequence[str], states: dict[str, str]
    ) -> tuple[list[str], float | None]:
        """Return a list with the best standby node for the pod, empty if there is none, and when to look
        again.

        The current standbys (the keys of `states`) and the recent nodes are considered first. Only if none of
        them suits the pod and has room, a sample of the other nodes is ranked too. The nodes in `used` run
        the pin's pods, and are never chosen.
        """
        key = _workload_of(pin)
        # No other node would take over such a pod.
        if key.kind in ("Pod", "DaemonSet") or pods.is_pinned(pod) or self._is_tied(pod):
            return [], None
        suits = suitability_test(self._cluster, pod, self._nodes)
        now = self._clock.monotonic()
        self._remember_full_disks(pin, states, now)
        known = [name for name in (*states, *recent) if name not in used]
        requirements = requirements_of(pod)
        platform = self._platform(pod.spec.node_name)

        def rank(name: str) -> _Rank:
            held = (
                held_by(each) for each in self._cluster.pods_by_node.get(name) if not pods.is_terminal(each)
            )
            has_room = has_capacity(requirements, self._nodes[name].with_pods(held))
            has_room &= states.get(name) == image_pins.PRESENT or self._full_until.get(name, now) <= now
            # A standby that cannot get the images ranks below the recent nodes, which have had them, but
            # above all other nodes.
            if name in states:
                preference = 2 if states[name] == image_pins.FAILED else 0
            else:
                preference = 1 if name in recent else 3
            return _Rank(
                not has_room,
                preference,
                self._platform(name) != platform,
                zlib.crc32(f"{name} {key}".encode()),
            )

        ranks = {name: rank(name) for name in known if suits(name)}
        if all(each.lacks_room for each in ranks.values()):
            for name in known:
                # A known node that has only just become not ready keeps its place for now.
                if (left := _AWAY_SECONDS - self._away_seconds(name)) > 0:
                    return [name], left
            others = (name for name in self._nodes_in_sample_order(key) if name not in used and suits(name))
            ranks |= {name: rank(name) for name in islice(others, _SAMPLE)}
        if not ranks:
            self._wanted_standbys[key] = lambda name: name not in used and suits(name)
            return [], None
        best = min(ranks, key=ranks.__getitem__)
        if states.get(best) == image_pins.FAILED:
            # Decide again when one of the recent nodes changes, since only these rank higher.
            self._wanted_standbys[key] = recent.__contains__
        must_check_room = any(requirements.requests) or ranks[best].lacks_room
        return [best], (_ROOM_SECONDS if must_check_room else None)

    def _remember_full_disks(self, pin: ImagePin, standbys: Iterable[str], now: float) -> None:
        """Note the standby nodes that report having no room for the pin's images."""
        for name in standbys:
            reports = image_pins.reports(self._sets.get("", name), key_of(pin))
            faults = (report.fault or previous_release.fault_of_report(report) for _, report in reports)
            if Fault.NO_ROOM in faults:
                self._full_until[name] = now + _ROOM_SECONDS

    def _is_tied(self, pod: Pod) -> bool:
        """Return whether the pod's placement or one of its volumes names one node."""
        affinities = requirements_of(pod).node_terms or (), *volume_affinities(self._cluster, pod)
        return storage.HOSTNAME_LABEL in pod.spec.node_selector or any(map(_names_one_node, affinities))

    def _nodes_in_sample_order(self, key: Workload) -> list[str]:
        """Return the names of all nodes, beginning with one that depends on the workload."""
        names = list(self._nodes)
        start = zlib.crc32(str(key).encode()) % (len(names) or 1)
        return names[start:] + names[:start]

    def _platform(self, name: str) -> str:
        return platform_of(self._cluster.nodes.get("", name) or Node())

    def _away_seconds(self, name: str) -> float:
        """Return for how long the node has not been ready, or infinity if it is ready or gone."""
        ready = conditions.get((self._cluster.nodes.get("", name) or Node()).status.conditions, "Ready")
        if ready is None or ready.status == "True":
            return float("inf")
        return self._clock.wall() - ready.last_transition_time.seconds

    # -- which changes enqueue which workloads

    def _observe_node(self, old: Node | None, new: Node | None) -> None:
        if new is not None and image_pins.has_images(new):
            self._nodes[new.metadata.name] = observed_node(new)
        elif old is not None:
            self._nodes.pop(old.metadata.name, None)
            self._full_until.pop(old.metadata.name, None)

    def _keys_of_node(self, old: Node | None, new: Node | None) -> Iterator[Workload]:
        node = new or old
        if node is None or not self._pins:
            return
        if old and new and observed_node(old) == observed_node(new):
            return
        yield from map(_workload_of, self._by_standby.get(node.metadata.name))
        yield from (key for key, would_do in self._wanted_standbys.items() if would_do(node.metadata.name))

    def _keys_of_pod(self, old: Pod | None, new: Pod | None) -> Iterable[Workload]:
        if not self._pins:
            return ()
        if old and new and _fields_for_pins(old) == _fields_for_pins(new):
            return ()
        found = (key for pod in (old, new) if pod is not None for key in _workloads_of_pod(pod))
        return [key for key in found if key in self._by_workload]

    def _keys_of_claim(
        self, old: PersistentVolumeClaim | None, new: PersistentVolumeClaim | None
    ) -> Iterable[Workload]:
        if old is None or new is None or old.spec.volume_name == new.spec.volume_name:
            return ()
        return self._workloads_with_claim(*key_of(new))

    def _keys_of_record(
        self, old: ReplicatedVolume | None, new: ReplicatedVolume | None
    ) -> Iterable[Workload]:
        before, after = ([it.node_name for it in each.status.copies] if each else [] for each in (old, new))
        return (
            self._workloads_with_claim(new.spec.claim_namespace, new.spec.claim_name)
            if new and before != after
            else ()
        )

    def _workloads_with_claim(self, namespace: str, claim: str) -> list[Workload]:
        return [key for pod in self._pods_by_claim.get((namespace, claim)) for key in _workloads_of_pod(pod)]

    def _keys_of_set(self, old: StandbyImageSet | None, new: StandbyImageSet | None) -> Iterable[Workload]:
        """Return the workloads for whose images the node newly reports a failure."""
        failed = sorted(key for key, _ in _failures(new) - _failures(old))
        return [_workload_of(pin) for key in failed if (pin := self._pins.get(*key)) is not None]


def _workload_of(pin: ImagePin) -> Workload:
    return Workload(pin.metadata.namespace, pin.spec.workload_kind, pin.spec.workload_name)


def _workloads_of_pod(pod: Pod) -> tuple[Workload, ...]:
    found = image_pins.workload_of(pod) if pods.is_active(pod) else None
    return () if found is None else (found,)


def _failures(images: StandbyImageSet | None) -> set[tuple[Key, str]]:
    """Return the pin's key and the message for each image that the node has failed to get."""
    return {
        ((wanted.namespace, wanted.pin), report.message)
        for wanted, report in image_pins.reports(images)
        if report.state == image_pins.FAILED
    }


def _fields_for_pins(pod: Pod) -> tuple[object, ...]:
    """Return the fields of a pod whose change enqueues its workload."""
    return pod.status.phase, pod.metadata.HasField("deletion_timestamp"), eventual_controller_of(pod)


def _names_one_node(terms: Terms) -> bool:
    """Return whether the terms of a node affinity allow only one node, by its name or hostname."""
    return len(terms) == 1 and any(
        each.key in (storage.HOSTNAME_LABEL, NAME_FIELD) and each.operator == "In" and len(each.values) == 1
        for each in (*terms[0].labels, *terms[0].fields)
    )


def _references(
    key: Workload, owner: ApiObject | None, own: Sequence[Pod], built_in: Collection[str]
) -> list[meta_pb2.OwnerReference]:
    """Return the owner references for a pin: to the workload if it is known, or else to the pods' own
    controller. `built_in` are the kinds that `owner` was looked for among."""
    if owner is not None:
        return [new_owner_ref(owner)]
    controller = eventual_controller_of(own[0]) if own else None
    if controller is None:
        return []
    # If the controller is the workload itself, that is missing or being deleted, since `owner` is None. A dot
    # in `api_version` means another API group, whose kind only has the same name.
    if controller.kind == key.kind and key.kind in built_in and "." not in controller.api_version:
        return []
    return [
        meta_pb2.OwnerReference(
            api_version=controller.api_version, kind=controller.kind, name=controller.name, uid=controller.uid
        )
    ]


class StandbyImageController(Controller[str]):
    """Keeps the StandbyImageSet of each node current. Its keys are the names of nodes."""

    name: ClassVar[str] = "standby-image"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._pins = cluster.cache.of(ImagePin)
        self._sets = cluster.cache.of(StandbyImageSet)
        self._by_standby = Index(self._pins, lambda pin: set(pin.spec.standby_nodes))

    def watches(self) -> Sequence[Watch[str]]:
        return (
            Watch(self._pins, keys_of_old_and_new(lambda pin: pin.spec.standby_nodes)),
            Watch(self._sets, keys_of_old_and_new(lambda each: (each.metadata.name,))),
        )

    async def decide(self, key: str) -> Decision:
        spec = StandbyImageSetSpec()
        for pin in sorted(self._by_standby.get(key), key=key_of):
            for image in pin.spec.images:
                is_pulled = not image.loaded and image.pull_policy != image_pins.NEVER
                spec.images.add(
                    namespace=pin.metadata.namespace,
                    pin=pin.metadata.name,
                    image=image,
                    pull_secrets=pin.spec.pull_secrets if is_pulled else (),
                    recent_nodes=pin.spec.recent_nodes,
                    follows_volume=pin.spec.follows_volume,
                )
        stored = self._sets.get("", key)
        if stored is None:
            new = StandbyImageSet(metadata=meta_pb2.ObjectMeta(name=key), spec=spec)
            return Decision((operations.create(new),)) if spec.images else NOTHING_TO_DO
        if not spec.images:
            return Decision((operations.delete_unchanged(stored),))
        if stored.spec == spec:
            return NOTHING_TO_DO
        return Decision((operations.update(StandbyImageSet(metadata=stored.metadata, spec=spec)),))
