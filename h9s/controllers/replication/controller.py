"""Gathers the observed state of each replicated volume from the cache."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import ClassVar

from h9s._pb import config_pb2, core_pb2, volumes_pb2
from h9s._pb.replication_pb2 import ReplicatedVolume, VolumeCopy
from h9s.api.network import cluster_network
from h9s.api.volumes import host_folders, replication, storage
from h9s.api.workloads import pods
from h9s.client.informer import Index, Key, key_of
from h9s.clock import now_timestamp
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller, Watch, keys_of_old_and_new
from h9s.controllers.decision import NOTHING_TO_DO, Decision
from h9s.controllers.replication.decide import awaits_release, decide
from h9s.controllers.replication.observed import Member, ObservedVolume
from h9s.controllers.replication.sizes import next_size
from h9s.controllers.volumes.changes import operations_to, without_finalizer
from h9s.placement.pod_requirements import held_by

#: How often to decide again while a LimitRange may keep a volume from growing. The cache does not have
#: LimitRanges, so their changes enqueue nothing.
_LIMITS_SECONDS = 10.0


class Stopwatches:
    """Measures for each volume how long one of its copies has been in some state. The times are kept only in
    memory, so an outage of the whole cluster does not count."""

    def __init__(self) -> None:
        self._started: dict[str, tuple[str, float]] = {}

    def seconds(self, volume: str, copy: VolumeCopy | None, now: float) -> float:
        """Return for how long each call for the volume has named this copy. None stops the watch."""
        copy_id, since = self._started.pop(volume, (None, now))
        if copy is None:
            return 0.0
        if copy.id != copy_id:
            since = now
        self._started[volume] = copy.id, since
        return now - since


class ReplicatedVolumeController(Controller[str]):
    """Places the copies of replicated volumes, and chooses their primaries. Its keys are the names of
    volumes."""

    name: ClassVar[str] = "replicatedvolume"
    #: Many, so that the volumes of a lost machine get their new primaries together, in one log entry.
    workers: ClassVar[int] = 32

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._records = cluster.replicated_volumes
        self._pods_by_claim = Index(cluster.pods, _claims_in_use)
        #: The records by `spec.group`, which is the same for all volumes that pods use together.
        self._groups = Index(self._records, lambda record: filter(None, [record.spec.group]))
        self._by_second_node = Index(self._records, _second_node)
        self._moving = Index(self._records, lambda record: (bool(record.spec.node_name),))
        #: A second copy that is absent for too long is replaced. The survivor of a blackout may be promoted.
        self._absences, self._survivals = Stopwatches(), Stopwatches()

    def watches(self) -> Sequence[Watch[str]]:
        cluster = self._cluster
        general = (cluster.nodes, cluster.storage_classes, cluster.networks)
        return (
            Watch(self._records, keys_of_old_and_new(self._with_group)),
            Watch(cluster.volumes, keys_of_old_and_new(_keys_of_volume)),
            Watch(cluster.claims, keys_of_old_and_new(self._keys_of_claim)),
            Watch(cluster.pods, keys_of_old_and_new(self._keys_of_pod)),
            Watch(cluster.pods, self._keys_of_neighbor),
            # A move waits for the resyncs of other volumes.
            Watch(self._records, self._keys_of_moves),
            # A quota keeps volumes from growing by themselves, so its deletion concerns all of them.
            Watch(cluster.resource_quotas, lambda _old, new: () if new else _names(self._records.items())),
            *(Watch(each, lambda _old, _new: _names(self._records.items())) for each in general),
        )

    def initial_keys(self) -> Iterable[str]:
        self._absences, self._survivals = Stopwatches(), Stopwatches()
        return ()

    def event_object(self, key: str) -> volumes_pb2.PersistentVolumeClaim | None:
        return self._claim_of(key)

    async def decide(self, key: str) -> Decision:
        record = self._records.get("", key)
        now = self._clock.monotonic()
        if record is None:
            for stopwatches in (self._absences, self._survivals):
                stopwatches.seconds(key, None, now)
            # Without a record, there are no copies for a deleted volume to wait for.
            volume = self._cluster.volumes.get("", key)
            if volume is None or not awaits_release(volume):
                return NOTHING_TO_DO
            return Decision(operations_to(volume, without_finalizer(volume, replication.PROVISIONER)))
        observed = self._observe(record)
        observed = replace(
            observed,
            absent_seconds=self._absences.seconds(key, observed.absent_copy, now),
            survivor_seconds=self._survivals.seconds(key, observed.survivor, now),
        )
        if observed.destination or observed.survivor is not None:
            observed = replace(observed, others=self._others(key))
        # The limits need a call to an apiserver, so they are read only if the volume would grow.
        if record.spec.auto_grow and next_size(observed).size_bytes > record.spec.size_bytes:
            limits = await self._limits(record.spec.claim_namespace)
            observed = replace(observed, limits=limits, others=self._others(key))
        decision = decide(observed)
        return replace(decision, requeue_after=_LIMITS_SECONDS) if observed.limits else decision

    def _others(self, name: str) -> tuple[ReplicatedVolume, ...]:
        return tuple(each for each in self._records.items() if each.metadata.name != name)

    async def _limits(self, namespace: str) -> tuple[str, ...]:
        """Return the maximum sizes that the namespace's LimitRanges set for claims."""
        ranges = (await self._client.list(config_pb2.LimitRange, namespace)).items
        items = (item for each in ranges for item in each.spec.limits if item.type == "PersistentVolumeClaim")
        return tuple(item.max["storage"] for item in items if "storage" in item.max)

    def _observe(self, record: ReplicatedVolume) -> ObservedVolume:
        cluster, name = self._cluster, record.metadata.name
        own, *siblings = self._group_of(record)
        network = cluster.networks.get("", cluster_network.NAME)
        # Only a volume that has no copies yet needs to know which ports are taken.
        others = () if record.status.copies else self._records.items()
        storage_class = cluster.storage_classes.get("", record.spec.storage_class_name)
        volume = cluster.volumes.get("", name)
        claim_key = (record.spec.claim_namespace, record.spec.claim_name)
        quotas = (each for each in cluster.resource_quotas.items() if each.metadata.namespace == claim_key[0])
        # While a restore or a move fills the volume, it has no PersistentVolume. The "future" pods are those
        # of the claim that is going to get it.
        future_pods = tuple(self._pods_by_claim.get(claim_key)) if volume is None else ()
        future_records = (each for pod in future_pods for each in cluster.records_of(pod))
        return ObservedVolume(
            record=record,
            nodes={node.metadata.name: node for node in cluster.nodes.items()},
            pods=own.pods,
            siblings=tuple(siblings),
            volume=volume,
            claim=self._claim_of(name),
            storage_class=storage_class or volumes_pb2.StorageClass(),
            taken_ports={each.spec.port for each in others if each is not record},
            future_pods=future_pods,
            future_nodes=tuple(name for each in future_records for name in replication.current_nodes(each)),
            local_nodes=frozenset(self._local_nodes(own.pods)),
            neighbors=tuple(pod for node in _second_node(record) for pod in cluster.pods_by_node.get(node)),
            has_quota=any(key.endswith("requests.storage") for each in quotas for key in each.spec.hard),
            is_wireguard=network is not None and network.spec.transport == cluster_network.WIREGUARD,
            new_id=f"{self._client.rng.getrandbits(44):011x}",
            now=now_timestamp(self._clock),
        )

    def _local_nodes(self, users: Iterable[core_pb2.Pod]) -> Iterable[str]:
        """Yield the nodes of the local volumes and host folders that these pods use."""
        claims = (self._cluster.claims.get(*key) for pod in users for key in _claims_in_use(pod))
        for claim in filter(None, claims):
            volume = self._cluster.volumes.get("", claim.spec.volume_name)
            if volume is not None and (storage.is_local_path(volume) or host_folders.is_folder(volume)):
                yield volume.metadata.labels.get(storage.HOSTNAME_LABEL, "")

    def _claim_of(self, name: str) -> volumes_pb2.PersistentVolumeClaim | None:
        """Return the claim that the volume of this name is bound to, if any."""
        volume = self._cluster.volumes.get("", name)
        if volume is None:
            return None
        claim = self._cluster.claims.get(volume.spec.claim_ref.namespace, volume.spec.claim_ref.name)
        is_bound = claim is not None and claim.spec.volume_name == name and storage.refers_to(volume, claim)
        return claim if is_bound else None

    def _group_of(self, record: ReplicatedVolume) -> list[Member]:
        """Return the volume's group: the volume first, then all volumes that share a pod with it, directly or
        through further volumes."""
        members: dict[str, Member] = {}
        waiting = [record]
        while waiting:
            each = waiting.pop()
            if (name := each.metadata.name) not in members:
                claim = self._claim_of(name)
                members[name] = Member(
                    each, () if claim is None else tuple(self._pods_by_claim.get(key_of(claim)))
                )
                waiting += (other for pod in members[name].pods for other in self._cluster.records_of(pod))
        return list(members.values())

    def _with_group(self, record: ReplicatedVolume) -> list[str]:
        return _names([record, *self._groups.get(record.spec.group)])

    def _keys_of_claim(self, claim: volumes_pb2.PersistentVolumeClaim) -> list[str]:
        record = self._records.get("", claim.spec.volume_name)
        return [] if record is None else _names(each.record for each in self._group_of(record))

    def _keys_of_pod(self, pod: core_pb2.Pod) -> list[str]:
        return [name for record in self._cluster.records_of(pod) for name in self._with_group(record)]

    def _keys_of_neighbor(self, old: core_pb2.Pod | None, new: core_pb2.Pod | None) -> list[str]:
        """Return the volumes for whose failover a pod takes or frees room, as it comes or goes."""
        before, after = _room_of(old), _room_of(new)
        if before == after:
            return []
        pod = new or old
        assert pod is not None
        found = self._by_second_node.get(pod.spec.node_name)
        needs = held_by(pod)
        # Most pods take nothing that a replacement needs, and a node may have hundreds of second copies.
        if any(needs.requests) or needs.host_ports or needs.extended or pod.spec.HasField("affinity"):
            return _names(found)
        return _names(each for each in found if each.status.cannot_fail_over)

    def _keys_of_moves(self, old: ReplicatedVolume | None, _new: ReplicatedVolume | None) -> list[str]:
        if old is None or old.status.phase != replication.DEGRADED:
            return []
        return [name for record in self._moving.get(True) for name in self._with_group(record)]


def _room_of(pod: core_pb2.Pod | None) -> tuple[str, int] | None:
    """Return a value that changes when the pod takes or frees room on a node, or is resized."""
    if pod is None or not pod.spec.node_name or not pods.is_active(pod):
        return None
    return pod.spec.node_name, pod.metadata.generation


def _second_node(record: ReplicatedVolume) -> list[str]:
    """Return the node of the second copy, if that is current."""
    return [name for name in replication.current_nodes(record) if name != record.status.primary]


def _names(records: Iterable[ReplicatedVolume]) -> list[str]:
    return [each.metadata.name for each in records]


def _keys_of_volume(volume: volumes_pb2.PersistentVolume) -> list[str]:
    return [volume.metadata.name] if replication.is_replicated(volume) else []


def _claims_in_use(pod: core_pb2.Pod) -> Iterable[Key]:
    """Return the pod's claims, unless it has terminated or only waits for finalizers."""
    keys = [(pod.metadata.namespace, name) for name in storage.claim_names(pod)]
    return () if not keys or pods.is_terminal(pod) or pods.is_deleted_for_good(pod) else keys
