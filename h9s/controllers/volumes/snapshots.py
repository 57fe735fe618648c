"""Checks new ClaimSnapshots and hands them to their volume's node; fails those whose node is lost.

Nothing waits for a node when a snapshot is deleted: a howbelet removes the archives that have no object.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar

from h9s._pb import core_pb2, volumes_pb2
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimSnapshot
from h9s.api import conditions
from h9s.api.cluster import releases
from h9s.api.volumes import host_folders, pools, replication, snapshot_groups, snapshots, storage
from h9s.client import operations
from h9s.client.informer import Collection, Key, key_of
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller, Watch, watch_own
from h9s.controllers.decision import NOTHING_TO_DO, Decision, EventNote
from h9s.controllers.volumes.changes import BOUND
from h9s.errors import RefusedError


@dataclass(frozen=True)
class Surroundings:
    """The claim of a snapshot or restore and its volume, if they exist, and all nodes by name."""

    claim: volumes_pb2.PersistentVolumeClaim | None
    volume: volumes_pb2.PersistentVolume | None
    nodes: Mapping[str, core_pb2.Node]
    #: The cluster's current revision.
    revision: int = 0
    #: The volume's record, if it is replicated.
    record: ReplicatedVolume | None = None

    @classmethod
    def of(cls, obj: ClaimSnapshot | ClaimRestore, cluster: Cluster) -> Surroundings:
        """Return the surroundings of a snapshot or restore, from the cache."""
        return cls.of_claim(obj.metadata.namespace, obj.spec.claim_name, cluster)

    @classmethod
    def of_claim(cls, namespace: str, name: str, cluster: Cluster) -> Surroundings:
        """Return the surroundings of a claim, from the cache."""
        claim = cluster.claims.get(namespace, name)
        volume = cluster.volumes.get("", claim.spec.volume_name) if claim is not None else None
        nodes = {node.metadata.name: node for node in cluster.nodes.items()}
        record = None if volume is None else cluster.replicated_volumes.get("", volume.metadata.name)
        return cls(claim, volume, nodes, cluster.cache.revision, record)

    def require_current(self, obj: snapshots.SnapshotOrRestore) -> None:
        """Raise RefusedError if the snapshot or restore was unfinished in a backup from which the cluster
        has been restored. It may have been carried out since that backup, and must not run again."""
        if snapshots.predates_cluster_restore(obj, self.revision):
            raise RefusedError("it was unfinished when the cluster was restored, and will not be retried")

    def node_problem(self, name: str) -> str:
        """Return why the node cannot work with snapshots now; "" if it can."""
        node = self.nodes.get(name)
        if node is None:
            return f"there is no node {name!r}"
        if not conditions.is_true(node.status.conditions, "Ready"):
            return f"node {name!r} is not ready"
        if too_old := releases.node_problem(node):
            return f"node {name!r} {too_old}"
        if snapshots.NODE_SUPPORT not in node.metadata.annotations:
            return f"node {name!r} has not reported that it takes snapshots"
        return ""

    def require_nodes(self, *names: str) -> None:
        """Raise RefusedError with the first `node_problem` of these nodes, if any."""
        for problem in filter(None, map(self.node_problem, names)):
            raise RefusedError(problem)

    @property
    def pool(self) -> str:
        """The pool of the claim's volume."""
        return "" if self.volume is None else pools.of_volume(self.volume)

    def require_pool(self, node: str, pool: str, *, has_room: bool = False) -> None:
        """Raise RefusedError unless an existing node can use this pool. With `has_room`, it must also be able
        to take a new volume."""
        if unknown := pools.unknown(self.nodes.values(), pool):
            raise RefusedError(unknown)
        own = pools.of_node(self.nodes[node])
        if why := pools.obstacle(own, pool) if has_room else pools.problem(own, pool):
            raise RefusedError(f"node {node!r}: {why}")

    def volume_node(self, claim_name: str) -> str:
        """Return the node of the claim's volume. Raises RefusedError unless the claim is bound to a
        local-path volume, a replicated volume or a host folder."""
        claim, volume = self.claim, self.volume
        if claim is None:
            raise RefusedError(f"there is no claim {claim_name!r}")
        if claim.metadata.HasField("deletion_timestamp"):
            raise RefusedError(f"claim {claim_name!r} is being deleted")
        if claim.status.phase != BOUND or volume is None or not storage.refers_to(volume, claim):
            raise RefusedError(f"claim {claim_name!r} is not bound to a volume")
        if self.record is not None and self.record.status.primary:
            return self.record.status.primary
        is_built_in = storage.is_local_path(volume) or replication.is_replicated(volume)
        if not (is_built_in or host_folders.is_folder(volume)):
            raise RefusedError(
                f"volume {volume.metadata.name!r} of claim {claim_name!r} was not created by the local-path "
                "provisioner, and is not replicated: only those have snapshots and can be moved"
            )
        return volume.metadata.labels.get(storage.HOSTNAME_LABEL, "")


def decide(snapshot: ClaimSnapshot, around: Surroundings) -> Decision:
    """Return the commit that hands a new snapshot to its node, or that ends it as failed."""
    if snapshots.is_over(snapshot):
        return NOTHING_TO_DO
    try:
        around.require_current(snapshot)
        if snapshot.status.phase == snapshots.PENDING:
            taking = started(snapshot, around)
            around.require_nodes(*snapshots.nodes_of(taking))
            return Decision((operations.update_status(taking),))
        if snapshot_groups.is_member(snapshot):
            return _follow_member(snapshot, around)
        around.require_nodes(*snapshots.nodes_of(snapshot))
    except RefusedError as error:
        return failure(snapshot, error.message)
    return NOTHING_TO_DO


def _follow_member(snapshot: ClaimSnapshot, around: Surroundings) -> Decision:
    """Follow the snapshot of a group. Its instant cannot be taken again, so it does without a second archive
    if a node is lost. Raises RefusedError if there will be none at all."""
    if snapshot.status.phase == snapshots.TAKING:
        around.require_nodes(snapshot.status.node_name)
        return NOTHING_TO_DO
    for problem in filter(None, map(around.node_problem, snapshots.nodes_of(snapshot))):
        ready = snapshots.advanced(snapshot)
        ready.status.copy_failure = problem
        return Decision((operations.update_status(ready),))
    return NOTHING_TO_DO


def started(snapshot: ClaimSnapshot, around: Surroundings) -> ClaimSnapshot:
    """Return a new snapshot as its volume's node gets it. Raises RefusedError if that node cannot take it."""
    taking = snapshots.with_phase(snapshot, snapshots.TAKING)
    status = taking.status
    status.node_name = around.volume_node(snapshot.spec.claim_name)
    around.require_nodes(status.node_name)
    status.pool = around.pool
    around.require_pool(status.node_name, status.pool)
    assert around.claim is not None
    spec = around.claim.spec
    status.volume_name = spec.volume_name
    status.claim_labels.update(around.claim.metadata.labels)
    status.claim_spec.CopyFrom(
        volumes_pb2.PersistentVolumeClaimSpec(
            access_modes=spec.access_modes,
            resources=spec.resources,
            storage_class_name=storage.declared_class(around.claim),
        )
    )
    status.storage_class_name = storage.moved_class(around.claim)
    if around.record is not None:
        status.replicated_bytes = around.record.spec.size_bytes
        status.auto_grow = around.record.spec.auto_grow
    return taking


def failure(obj: snapshots.S, message: str) -> Decision:
    """End a snapshot or restore as failed."""
    failed = snapshots.with_phase(obj, snapshots.FAILED, message)
    return Decision((operations.update_status(failed),), (EventNote(obj, "Warning", "Failed", message),))


def unfinished(collection: Collection[Any]) -> Iterable[Key]:
    """Return the keys of the snapshots or restores that are not over."""
    return [key_of(each) for each in collection.items() if not snapshots.is_over(each)]


class SnapshotController(Controller[Key]):
    """The controller of ClaimSnapshots. Its keys are their namespaces and names."""

    name: ClassVar[str] = "claimsnapshot"
    workers: ClassVar[int] = 1

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._snapshots = cluster.cache.of(ClaimSnapshot)

    def watches(self) -> Sequence[Watch[Key]]:
        return (
            watch_own(self._snapshots),
            Watch(self._cluster.nodes, lambda _old, _new: unfinished(self._snapshots)),
        )

    async def decide(self, key: Key) -> Decision:
        snapshot = self._snapshots.get(*key)
        if snapshot is None:
            return NOTHING_TO_DO
        return decide(snapshot, Surroundings.of(snapshot, self._cluster))
