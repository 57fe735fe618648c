"""Keeps the phase of PersistentVolumes, and reclaims them when their claim is deleted.

Data is deleted only if the claim is known to be gone: the commit that deletes a volume also checks its claim,
and fails if that has changed meanwhile.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import ClassVar

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, core_pb2, volumes_pb2
from h9s.api.volumes import external, host_folders, replication, storage
from h9s.client import operations
from h9s.client.informer import Index, Key, key_of
from h9s.clock import now_timestamp
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller, Watch, keys_of_old_and_new
from h9s.controllers.decision import NOTHING_TO_DO, Decision, EventNote
from h9s.controllers.volumes.changes import (
    AVAILABLE,
    BOUND,
    FAILED,
    RELEASED,
    operations_to,
    with_finalizer,
    with_volume_phase,
    without_finalizer,
)


@dataclass(frozen=True)
class VolumeState:
    """A volume, and the claim with the name in its claimRef, if it exists, at one revision of the store."""

    volume: volumes_pb2.PersistentVolume
    claim: volumes_pb2.PersistentVolumeClaim | None
    #: For volumes of the built-in provisioner: whether the node with the directory exists.
    has_node: bool
    now: Timestamp


def decide(observed: VolumeState) -> Decision:
    """Return one commit that sets the volume's phase, reclaims it, or removes its finalizers."""
    volume, claim = observed.volume, observed.claim
    if volume.metadata.HasField("deletion_timestamp"):
        return _remove_finalizers(observed)
    if not volume.spec.HasField("claim_ref"):
        return _phase(observed, AVAILABLE)
    if not volume.spec.claim_ref.uid:
        # Reserved for a claim of this name that may be created later.
        return _phase(observed, AVAILABLE)
    if claim is None or claim.metadata.uid != volume.spec.claim_ref.uid:
        return _reclaim(observed)
    if claim.spec.volume_name == volume.metadata.name:
        return _phase(observed, BOUND)
    if not claim.spec.volume_name:
        # The claim controller is about to bind it.
        return _phase(observed, volume.status.phase or AVAILABLE)
    return _unbind(observed)


def _remove_finalizers(observed: VolumeState) -> Decision:
    """Remove the protection of a volume that is being deleted, once no claim is bound to it. If its node is
    deleted, also remove the finalizer for the directory, because no howbelet can remove the directory any
    more."""
    volume = observed.volume
    if _is_bound(observed):
        return Decision()
    wanted = without_finalizer(volume, storage.VOLUME_PROTECTION)
    if not observed.has_node:
        wanted = without_finalizer(wanted, storage.LOCAL_PATH_FINALIZER)
    changes = operations_to(volume, wanted)
    return Decision((*_still_without_claim(observed), *changes)) if changes else Decision()


def _ends_with_claim(volume: volumes_pb2.PersistentVolume) -> bool:
    """Return whether the volume is deleted with its claim. That of a host folder always is: it only names the
    folder, and the files stay."""
    is_provisioned = storage.is_local_path(volume) or replication.is_replicated(volume)
    is_deleted = is_provisioned and volume.spec.persistent_volume_reclaim_policy == "Delete"
    return is_deleted or host_folders.is_folder(volume)


def _is_bound(observed: VolumeState) -> bool:
    """Return whether the claim that the volume refers to exists, and is bound to it or about to be."""
    volume, claim = observed.volume, observed.claim
    return (
        claim is not None
        and volume.spec.claim_ref.uid == claim.metadata.uid
        and claim.spec.volume_name in ("", volume.metadata.name)
    )


def _reclaim(observed: VolumeState) -> Decision:
    """Apply the reclaim policy to a volume whose claim is deleted."""
    volume = observed.volume
    policy = volume.spec.persistent_volume_reclaim_policy or "Retain"
    if _ends_with_claim(volume):
        return Decision((*_still_without_claim(observed), operations.delete_unchanged(volume)))
    if policy == "Retain":
        return _phase(observed, RELEASED)
    if external.is_deleted_by_provisioner(volume):
        return _release_to_provisioner(observed)
    message = (
        "no provisioner in this cluster can delete this volume: delete it manually"
        if policy == "Delete"
        else f"reclaim policy {policy} is not supported: clean the volume manually, then remove its claimRef"
    )
    if volume.status.phase == FAILED:
        return Decision()
    note = EventNote(volume, "Warning", "VolumeFailedReclaim", message)
    return Decision(_phase(observed, FAILED, message=message).operations, (note,))


def _release_to_provisioner(observed: VolumeState) -> Decision:
    """Mark the volume as Released, so that its external provisioner deletes it. A volume that is Failed stays
    so, as in Kubernetes: its status has told the user that nothing deletes the data."""
    if observed.volume.status.phase == FAILED:
        return Decision()
    changes = _phase(observed, RELEASED).operations
    return Decision((*_still_without_claim(observed), *changes)) if changes else Decision()


def _unbind(observed: VolumeState) -> Decision:
    """Free a volume whose claim is bound to another one. Delete it if it was provisioned for the claim.
    Otherwise make it available again, unless it has the claim's data from before a restore."""
    volume = observed.volume
    guard = (
        () if observed.claim is None else (operations.check(observed.claim, uid=observed.claim.metadata.uid),)
    )
    if _ends_with_claim(volume):
        return Decision((*guard, operations.delete_unchanged(volume)))
    if external.is_deleted_by_provisioner(volume):
        return _release_to_provisioner(observed)
    if observed.claim is not None and storage.RESTORED_VOLUME in observed.claim.metadata.annotations:
        return _phase(observed, RELEASED)
    # A user has reserved the volume for that claim, so the reference stays.
    if storage.BOUND_BY_CONTROLLER not in volume.metadata.annotations:
        return _phase(observed, AVAILABLE)
    changed = copy.deepcopy(volume)
    changed.spec.ClearField("claim_ref")
    del changed.metadata.annotations[storage.BOUND_BY_CONTROLLER]
    return Decision(operations_to(volume, with_volume_phase(changed, AVAILABLE, observed.now)))


def _phase(observed: VolumeState, phase: str, *, message: str = "") -> Decision:
    wanted = with_volume_phase(observed.volume, phase, observed.now, message=message)
    return Decision(operations_to(observed.volume, with_finalizer(wanted, storage.VOLUME_PROTECTION)))


def _still_without_claim(observed: VolumeState) -> tuple[api_pb2.Operation, ...]:
    """Return a check that the claim is still missing, or still the same other claim."""
    if not observed.volume.spec.HasField("claim_ref"):
        return ()
    ref, claim = observed.volume.spec.claim_ref, observed.claim
    # Revision 0 requires that no claim of this name exists.
    revision = 0 if claim is None else int(claim.metadata.resource_version)
    cls = volumes_pb2.PersistentVolumeClaim
    return (operations.check(cls, ref.name, ref.namespace, mod_revision=revision),)


class VolumeController(Controller[str]):
    """Keeps the phases of PersistentVolumes, and reclaims them. Its keys are the names of volumes."""

    name: ClassVar[str] = "persistentvolume"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._by_claim = Index(cluster.volumes, _claim_of_volume)

    def watches(self) -> Sequence[Watch[str]]:
        return (
            Watch(self._cluster.volumes, keys_of_old_and_new(lambda volume: (volume.metadata.name,))),
            Watch(self._cluster.claims, keys_of_old_and_new(self._keys_of_claim)),
            Watch(self._cluster.nodes, self._keys_of_node),
        )

    async def decide(self, key: str) -> Decision:
        volume = self._cluster.volumes.get("", key)
        if volume is None:
            return NOTHING_TO_DO
        ref = volume.spec.claim_ref
        return decide(
            VolumeState(
                volume=volume,
                claim=self._cluster.claims.get(ref.namespace, ref.name) if ref.name else None,
                has_node=self._has_node(volume),
                now=now_timestamp(self._clock),
            )
        )

    def _has_node(self, volume: volumes_pb2.PersistentVolume) -> bool:
        hostname = volume.metadata.labels.get(storage.HOSTNAME_LABEL)
        return any(
            node.metadata.labels.get(storage.HOSTNAME_LABEL, node.metadata.name) == hostname
            for node in self._cluster.nodes.items()
        )

    def _keys_of_claim(self, claim: volumes_pb2.PersistentVolumeClaim) -> Iterable[str]:
        kept = [volume.metadata.name for volume in self._by_claim.get(key_of(claim))]
        return [claim.spec.volume_name, *kept] if claim.spec.volume_name else kept

    def _keys_of_node(self, _: core_pb2.Node | None, new: core_pb2.Node | None) -> Iterable[str]:
        """Return the volumes that are being deleted, when a node is deleted. Its howbelet cannot remove their
        finalizers."""
        if new is not None:
            return ()
        return [
            volume.metadata.name
            for volume in self._cluster.volumes.items()
            if volume.metadata.HasField("deletion_timestamp")
        ]


def _claim_of_volume(volume: volumes_pb2.PersistentVolume) -> Iterable[Key]:
    ref = volume.spec.claim_ref
    return ((ref.namespace, ref.name),) if ref.name else ()
