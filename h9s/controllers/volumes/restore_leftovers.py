"""Takes back what a restore has done to volumes and records, when it has failed or was deleted."""

from __future__ import annotations

import copy
from collections.abc import Iterable, Sequence
from typing import ClassVar

from h9s._pb.api_pb2 import Operation
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.snapshots_pb2 import ClaimRestore
from h9s._pb.volumes_pb2 import PersistentVolume
from h9s.api.revisions import may_be_restored
from h9s.api.volumes import snapshots
from h9s.api.volumes.snapshots import CLOSED_BY, SWITCHED_BY, UNBOUND_SINCE
from h9s.client.informer import Index
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller, Watch, keys_of_old_and_new
from h9s.controllers.decision import Decision
from h9s.controllers.volumes.changes import operations_to


def settled_volume(volume: PersistentVolume, restores: Sequence[ClaimRestore]) -> PersistentVolume:
    """Return a volume that its claim still has, without what ended restores have left on it. `restores` are
    the restores under way that have this volume as their old or their new one."""
    changed = copy.deepcopy(volume)
    # The restore that has closed the volume for pods is no longer under way.
    if volume.metadata.annotations.get(CLOSED_BY) not in (None, *(each.metadata.uid for each in restores)):
        del changed.metadata.annotations[CLOSED_BY]
    return changed


def settled_record(
    record: ReplicatedVolume, restores: Sequence[ClaimRestore], *, has_volume: bool, revision: int
) -> ReplicatedVolume:
    """Return the record of a replicated volume without what ended restores have left on it. `restores` are
    those that are under way, and `revision` is the cluster's."""
    changed = copy.deepcopy(record)
    annotations = changed.metadata.annotations
    # The restore that has asked for another primary is no longer under way, so its request is withdrawn.
    if annotations.get(SWITCHED_BY) not in (None, *(each.metadata.uid for each in restores)):
        del annotations[SWITCHED_BY]
        changed.spec.node_name = ""
    if (since := annotations.get(UNBOUND_SINCE, "")).isdecimal():
        # A restore of a claim made this record at the revision `since`. Its copies are kept if it has got its
        # PersistentVolume. They are also kept if the whole cluster may have been reset to a backup since: the
        # claim's restore may have succeeded after that backup was made, and then they have the claim's data.
        if has_volume or record.status.restored or may_be_restored(earlier=int(since), now=revision):
            del annotations[UNBOUND_SINCE]
        elif not restores:
            # The restore has ended without binding the volume, so nobody needs its copies.
            changed.spec.released = True
    return changed


class RestoreLeftoverController(Controller[str]):
    """Takes back what failed or deleted restores have done to volumes. Its keys are the names of volumes."""

    name: ClassVar[str] = "restoreleftover"
    workers: ClassVar[int] = 1

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._restores = Index(cluster.cache.of(ClaimRestore), _volumes_of)

    def watches(self) -> Sequence[Watch[str]]:
        return (
            Watch(self._cluster.cache.of(ClaimRestore), keys_of_old_and_new(_volumes_of)),
            Watch(self._cluster.volumes, keys_of_old_and_new(_marked)),
            Watch(self._cluster.replicated_volumes, keys_of_old_and_new(_marked)),
        )

    async def decide(self, key: str) -> Decision:
        cluster, restores = self._cluster, list(self._restores.get(key))
        volume = cluster.volumes.get("", key)
        record = cluster.replicated_volumes.get("", key)
        changes: tuple[Operation, ...] = ()
        if volume is not None:
            claim = cluster.claims.get(volume.spec.claim_ref.namespace, volume.spec.claim_ref.name)
            # A volume that its claim has left stays closed, because a node may not have heard of the new one
            # yet.
            if claim is not None and claim.spec.volume_name == key:
                changes += operations_to(volume, settled_volume(volume, restores))
        if record is not None:
            revision = cluster.cache.revision
            settled = settled_record(record, restores, has_volume=volume is not None, revision=revision)
            changes += operations_to(record, settled)
        return Decision(changes)


def _volumes_of(restore: ClaimRestore) -> Iterable[str]:
    """Return the names of the new and the old volume of a restore that is under way."""
    names = {snapshots.new_volume_name(restore), restore.status.old_volume_name} - {""}
    return sorted(names) if snapshots.is_under_way(restore) else ()


def _marked(obj: PersistentVolume | ReplicatedVolume) -> Iterable[str]:
    """Return the object's name if it has an annotation that a restore sets."""
    is_marked = any(key in obj.metadata.annotations for key in (CLOSED_BY, SWITCHED_BY, UNBOUND_SINCE))
    return [obj.metadata.name] if is_marked else ()
