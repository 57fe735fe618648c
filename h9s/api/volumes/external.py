"""Kubernetes' protocol for external provisioners, which are programs that create the volumes of a class.

1. If the class waits for the first consumer, the scheduler names a node in the claim's `SELECTED_NODE`. The
   provisioner removes that annotation to ask for another node.
2. The claim controller names the provisioner in the claim's annotations.
3. The provisioner creates a volume that is reserved for the claim, and has the annotation `PROVISIONED_BY`.
4. When the claim is deleted, the volume becomes Released. If its policy is Delete, the provisioner then
   deletes the data and the volume.
"""

from __future__ import annotations

import copy

from h9s._pb.core_pb2 import Pod
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.conditions import WAITING_FOR_VOLUME
from h9s.api.volumes import replication, storage

#: On a claim: the provisioner that is to create its volume. Older provisioners read only the second one.
PROVISIONER_ANNOTATIONS = (
    "volume.kubernetes.io/storage-provisioner",
    "volume.beta.kubernetes.io/storage-provisioner",
)


def is_built_in(provisioner: str) -> bool:
    """Return whether h9s itself creates the volumes of this provisioner."""
    return provisioner in storage.LOCAL_PATH_PROVISIONERS or provisioner == replication.PROVISIONER


def is_external(provisioner: str) -> bool:
    """Return whether the name stands for an external provisioner. Kubernetes reserves the names below
    `kubernetes.io/` for its own plugins, and for `kubernetes.io/no-provisioner`."""
    return bool(provisioner) and not is_built_in(provisioner) and not provisioner.startswith("kubernetes.io/")


def with_provisioner(claim: PersistentVolumeClaim, provisioner: str) -> PersistentVolumeClaim:
    """Return a copy of the claim that asks the provisioner for a volume."""
    changed = copy.deepcopy(claim)
    for key in PROVISIONER_ANNOTATIONS:
        changed.metadata.annotations[key] = provisioner
    return changed


def awaited_provisioner(claim: PersistentVolumeClaim) -> str:
    """Return the external provisioner whose volume the claim waits for, or ""."""
    if claim.spec.volume_name or claim.metadata.HasField("deletion_timestamp"):
        return ""
    provisioner = claim.metadata.annotations.get(PROVISIONER_ANNOTATIONS[0], "")
    return provisioner if is_external(provisioner) else ""


def is_deleted_by_provisioner(volume: PersistentVolume) -> bool:
    """Return whether an external provisioner deletes the volume and its data once it is Released."""
    provisioner = volume.metadata.annotations.get(storage.PROVISIONED_BY, "")
    return is_external(provisioner) and volume.spec.persistent_volume_reclaim_policy == "Delete"


def waits_for_volume(pod: Pod) -> bool:
    """Return whether the scheduler has chosen a node for the pod, and waits for an external provisioner."""
    return not pod.spec.node_name and any(each.reason == WAITING_FOR_VOLUME for each in pod.status.conditions)
