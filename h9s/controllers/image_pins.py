"""Looks after ImagePins: gives them their owner and their standby nodes, and deletes old ones.

A second controller gathers what each node should keep in one object, so that a node watches only its own.
"""

from __future__ import annotations

import copy
import zlib
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from itertools import islice
from typing import Any, ClassVar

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
from h9s.api.volumes import replication, storage
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.client.informer import Index
from h9s.clock import now_timestamp
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller, Watch, keys_of_old_and_new
from h9s.controllers.decision import NOTHING_TO_DO, Decision, earliest
from h9s.placement.filters import has_capacity, passes_static_filters
from h9s.placement.node import ObservedNode, observed_node
from h9s.placement.node_affinity import NAME_FIELD, Terms, matches_any
from h9s.placement.pod_requirements import held_by, requirements_of
from h9s.placement.volume_matching import node_affinity_terms

#: How many pins without pods a workload keeps for rollbacks, unless its own history is longer.
_HISTORY = 10
#: How long a pin waits for its workload, as after a restore, and how often it looks; seconds.
_ORPHAN_SECONDS, _LOOK_SECONDS = 24 * 3600.0, 60.0
#: How long a workload without pods keeps its standby nodes. A failover can leave it without for a moment.
_IDLE_SECONDS = 600.0
#: How long a node that is not ready stays a standby. So no pulls compete with the pods that replace its own.
_AWAY_SECONDS = 60.0
#: How often a standby node is checked for room, and how long a full disk counts against a node.
_ROOM_SECONDS = 600.0
_RECENT_NODES = 4
#: Among how many suitable nodes a new standby is chosen.
_SAMPLE = 6
#: A decision reads all pods of the workload. With many, the next one waits so long for each of them.
_MANY_PODS, _SECONDS_PER_POD = 100, 0.001


class ImagePinController(Controller[Workload]):
    """Gives ImagePins their owner and their standby nodes, and deletes old ones. Its keys are the workloads
    that have pins."""

    name: ClassVar[str] = "image-pin"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._pins, self._sets = cluster.cache.of(ImagePin), cluster.cache.of(StandbyImageSet)
        self._by_workload = Index(self._pins, lambda pin: (_workload_of(pin),))
        self._by_standby = Index(self._pins, lambda pin: set(pin.spec.standby_nodes))
        self._pods = Index(cluster.pods, _workloads_of_pod)
        self._pods_by_claim = Index(
            cluster.pods, lambda pod: {(pod.metadata.namespace, name) for name in storage.claim_names(pod)}
        )
        self._owners: dict[str, Any] = {
            **cluster.scalable,
            "DaemonSet": cluster.daemon_sets,
            "Job": cluster.jobs,
            "CronJob": cluster.cron_jobs,
            "Pod": cluster.pods,
        }
        #: The nodes that have images, as if they had no pods.
        self._nodes: dict[str, ObservedNode] = {}
        #: For workloads that could use another standby: whether a node would do.
        self._wishes: dict[Workload, Callable[[str], bool]] = {}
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
        self._wishes.pop(key, None)
        pins = sorted(self._by_workload.get(key), key=image_pins.last_use, reverse=True)
        members = defaultdict[object, list[Pod]](list)
        if pins:
            for pod in self._pods.get(key):
                members[image_pins.pin_key(pod)].append(pod)
        if (count := sum(map(len, members.values()))) > _MANY_PODS:
            self._not_before[key] = now + count * _SECONDS_PER_POD
        owner = self._owner(key)
        is_used = any(key_of(pin) in members for pin in pins)
        spare = max(_HISTORY, getattr(getattr(owner, "spec", None), "revision_history_limit", 0))
        changes: list[api_pb2.Operation] = []
        wait = None
        for pin in pins:
            new, own = copy.deepcopy(pin), members.get(key_of(pin), [])
            if not new.metadata.owner_references:
                new.metadata.owner_references.extend(_references(key, owner, own, self._owners))
            new.spec.restored &= not is_used
            if own:
                wait = earliest(wait, self._serve(new, own))
            else:
                spare -= 1
                is_wanted, delay = self._let_rest(new, is_latest=not is_used and pin is pins[0])
                if spare < 0 or not is_wanted:
                    changes.append(operations.delete_unchanged(pin))
                    continue
                wait = earliest(wait, delay)
            if new != pin:
                changes.append(operations.update(new))
        return Decision(tuple(changes), requeue_after=wait)

    def _owner(self, key: Workload) -> ApiObject | None:
        found = self._owners[key.kind].get(key.namespace, key.name) if key.kind in self._owners else None
        return None if found is None or found.metadata.HasField("deletion_timestamp") else found

    def _let_rest(self, pin: ImagePin, *, is_latest: bool) -> tuple[bool, float | None]:
        """Change a pin without pods in place. Return whether it stays, and when to look again."""
        spec = pin.spec
        if not spec.HasField("idle_since"):
            spec.idle_since.CopyFrom(now_timestamp(self._clock))
        idle = self._clock.wall() - spec.idle_since.seconds
        if not is_latest or idle >= _IDLE_SECONDS:
            del spec.standby_nodes[:]
        if not pin.metadata.owner_references:
            return bool(spec.restored or spec.recent_nodes) and idle < _ORPHAN_SECONDS, _LOOK_SECONDS
        return True, _IDLE_SECONDS - idle if spec.standby_nodes else None

    def _serve(self, pin: ImagePin, own: Sequence[Pod]) -> float | None:
        """Change a pin with pods in place. Return when to look again."""
        spec = pin.spec
        spec.ClearField("idle_since")
        running = [pod for pod in own if pod.status.phase == pods.RUNNING]
        if not running:
            return None
        pod = min(running, key=lambda each: each.metadata.name)
        spec.pull_secrets[:] = sorted({each.name for each in pod.spec.image_pull_secrets if each.name})
        used = {each.spec.node_name for each in running}
        states = {name: self._state(name, pin) for name in spec.standby_nodes}
        recent = [name for name in spec.recent_nodes if states.get(name) != image_pins.FAILED]
        standby, wait = self._second_copies(own), None
        if standby is None:
            standby, wait = self._further_node(pin, pod, used, recent, states)
        # With many pods, the list would change with each of them.
        arrived = sorted(used) if len(used) <= _RECENT_NODES // 2 or not recent else []
        arrived += (name for name in states if name not in standby and states[name] == image_pins.PRESENT)
        if not set(arrived) <= set(recent):
            recent = list(dict.fromkeys((*arrived, *recent)))
        spec.standby_nodes[:], spec.recent_nodes[:] = standby, recent[:_RECENT_NODES]
        return wait

    def _state(self, node: str, pin: ImagePin) -> str:
        return image_pins.pin_states(self._sets.get("", node), key_of(pin)).get(key_of(pin), "")

    def _second_copies(self, own: Iterable[Pod]) -> list[str] | None:
        """Return the other nodes with copies of the pods' replicated volumes; None if they cannot move with
        any."""
        found: set[tuple[str, str]] = set()
        for pod in own:
            records = self._cluster.records_of(pod)
            if records and not self._is_tied(pod):
                copies = (each for record in records for each in record.status.copies)
                found.update((pod.spec.node_name, each.node_name) for each in copies)
        return sorted({other for node, other in found if other != node}) if found else None

    def _further_node(
        self, pin: ImagePin, pod: Pod, used: Collection[str], recent: Sequence[str], states: dict[str, str]
    ) -> tuple[list[str], float | None]:
        """Return one node that could take the pod, if there is any, and when to look again."""
        key = _workload_of(pin)
        if key.kind in ("Pod", "DaemonSet") or pods.is_pinned(pod) or self._is_tied(pod):
            return [], None
        suits, now = self._test_for(pod), self._clock.monotonic()
        for name in states:
            reports = image_pins.reports(self._sets.get("", name), key_of(pin))
            faults = (report.fault or previous_release.fault_of_report(report) for _, report in reports)
            if Fault.NO_ROOM in faults:
                self._full_until[name] = now + _ROOM_SECONDS
        known = [name for name in (*states, *recent) if name not in used]
        requirements, platform = requirements_of(pod), self._platform(pod.spec.node_name)

        def rank(name: str) -> tuple[bool, int, bool, int]:
            held = (
                held_by(each) for each in self._cluster.pods_by_node.get(name) if not pods.is_terminal(each)
            )
            has_room = has_capacity(requirements, self._nodes[name].with_pods(held))
            has_room &= states.get(name) == image_pins.PRESENT or self._full_until.get(name, now) <= now
            # A node that has room but cannot get the images gives way only to one that has had them.
            if name in states:
                place = 2 if states[name] == image_pins.FAILED else 0
            else:
                place = 1 if name in recent else 3
            return not has_room, place, self._platform(name) != platform, zlib.crc32(f"{name} {key}".encode())

        ranks = {name: rank(name) for name in known if suits(name)}
        if all(lacks_room for lacks_room, *_ in ranks.values()):
            for name in known:
                if (left := _AWAY_SECONDS - self._away_seconds(name)) > 0:
                    return [name], left
            others = (name for name in self._ring(key) if name not in used and suits(name))
            ranks |= {name: rank(name) for name in islice(others, _SAMPLE)}
        best = [min(ranks, key=ranks.__getitem__)] if ranks else []
        if not best:
            self._wishes[key] = lambda name: name not in used and suits(name)
        elif states.get(best[0]) == image_pins.FAILED:
            self._wishes[key] = recent.__contains__
        return best, _ROOM_SECONDS if best and (any(requirements.requests) or ranks[best[0]][0]) else None

    def _affinities(self, pod: Pod) -> list[Terms]:
        """Return where the volumes are that stay behind if the pod moves."""
        cluster = self._cluster
        claims = (cluster.claims.get(pod.metadata.namespace, name) for name in storage.claim_names(pod))
        volumes = (cluster.volumes.get("", each.spec.volume_name) for each in claims if each is not None)
        found = (
            node_affinity_terms(each)
            for each in volumes
            if each and not (replication.is_replicated(each) or _is_ephemeral(each.spec.claim_ref, pod))
        )
        return [terms for terms in found if terms is not None]

    def _is_tied(self, pod: Pod) -> bool:
        """Return whether the pod's placement or one of its volumes names one node."""
        affinities = requirements_of(pod).node_terms or (), *self._affinities(pod)
        return storage.HOSTNAME_LABEL in pod.spec.node_selector or any(map(_names_one_node, affinities))

    def _test_for(self, pod: Pod) -> Callable[[str], bool]:
        """Return a function that says whether a node could take the pod if it had no others."""
        requirements, affinities = requirements_of(pod), self._affinities(pod)

        def suits(name: str) -> bool:
            node = self._nodes.get(name)
            return (
                node is not None
                and not node.not_ready
                and passes_static_filters(requirements, node)
                and all(matches_any(terms, name, node.labels) for terms in affinities)
            )

        return suits

    def _ring(self, key: Workload) -> list[str]:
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

    # -- what changes mean

    def _observe_node(self, old: Node | None, new: Node | None) -> None:
        if new is not None and image_pins.has_images(new):
            self._nodes[new.metadata.name] = observed_node(new)
        elif old is not None:
            self._nodes.pop(old.metadata.name, None)
            self._full_until.pop(old.metadata.name, None)

    def _keys_of_node(self, old: Node | None, new: Node | None) -> Iterator[Workload]:
        node = new or old
        if node is None or not self._pins or (old and new and observed_node(old) == observed_node(new)):
            return
        yield from map(_workload_of, self._by_standby.get(node.metadata.name))
        yield from (key for key, would_do in self._wishes.items() if would_do(node.metadata.name))

    def _keys_of_pod(self, old: Pod | None, new: Pod | None) -> Iterable[Workload]:
        if not self._pins or (old and new and _what_matters(old) == _what_matters(new)):
            return ()
        found = (key for pod in (old, new) if pod is not None for key in _workloads_of_pod(pod))
        return [key for key in found if key in self._by_workload]

    def _keys_of_claim(
        self, old: PersistentVolumeClaim | None, new: PersistentVolumeClaim | None
    ) -> Iterable[Workload]:
        if old is None or new is None or old.spec.volume_name == new.spec.volume_name:
            return ()
        return self._users(*key_of(new))

    def _keys_of_record(
        self, old: ReplicatedVolume | None, new: ReplicatedVolume | None
    ) -> Iterable[Workload]:
        before, after = ([it.node_name for it in each.status.copies] if each else [] for each in (old, new))
        return self._users(new.spec.claim_namespace, new.spec.claim_name) if new and before != after else ()

    def _users(self, namespace: str, claim: str) -> list[Workload]:
        return [key for pod in self._pods_by_claim.get((namespace, claim)) for key in _workloads_of_pod(pod)]

    def _keys_of_set(self, old: StandbyImageSet | None, new: StandbyImageSet | None) -> Iterable[Workload]:
        failed = sorted(key for key, _ in _failures(new) - _failures(old))
        return [_workload_of(pin) for key in failed if (pin := self._pins.get(*key)) is not None]


def _workload_of(pin: ImagePin) -> Workload:
    return Workload(pin.metadata.namespace, pin.spec.workload_kind, pin.spec.workload_name)


def _workloads_of_pod(pod: Pod) -> tuple[Workload, ...]:
    found = image_pins.workload_of(pod) if pods.is_active(pod) else None
    return () if found is None else (found,)


def _failures(images: StandbyImageSet | None) -> set[tuple[Key, str]]:
    return {
        ((wanted.namespace, wanted.pin), report.message)
        for wanted, report in image_pins.reports(images)
        if report.state == image_pins.FAILED
    }


def _what_matters(pod: Pod) -> tuple[object, ...]:
    return pod.status.phase, pod.metadata.HasField("deletion_timestamp"), eventual_controller_of(pod)


def _names_one_node(terms: Terms) -> bool:
    return len(terms) == 1 and any(
        each.key in (storage.HOSTNAME_LABEL, NAME_FIELD) and each.operator == "In" and len(each.values) == 1
        for each in (*terms[0].labels, *terms[0].fields)
    )


def _is_ephemeral(claim: Any, pod: Pod) -> bool:
    """Return whether the claim is that of one of the pod's ephemeral volumes. Such a claim is made anew for
    the next pod."""
    own = (each for each in pod.spec.volumes if each.HasField("ephemeral"))
    return any(claim.name == storage.ephemeral_claim_name(pod, each) for each in own)


def _references(
    key: Workload, owner: ApiObject | None, own: Sequence[Pod], built_in: Collection[str]
) -> list[meta_pb2.OwnerReference]:
    """Return the workload if it is known, or else the pods' own controller."""
    if owner is not None:
        return [new_owner_ref(owner)]
    found = eventual_controller_of(own[0]) if own else None
    if found is None or (found.kind == key.kind and key.kind in built_in and "." not in found.api_version):
        return []
    return [
        meta_pb2.OwnerReference(
            api_version=found.api_version, kind=found.kind, name=found.name, uid=found.uid
        )
    ]


class StandbyImageController(Controller[str]):
    """Keeps the StandbyImageSet of each node current. Its keys are the names of nodes."""

    name: ClassVar[str] = "standby-image"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._pins, self._sets = cluster.cache.of(ImagePin), cluster.cache.of(StandbyImageSet)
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
