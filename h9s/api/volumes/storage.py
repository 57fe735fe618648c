"""PersistentVolumes, their claims and StorageClasses: annotations, finalizers and common functions."""

from __future__ import annotations

import copy
from collections.abc import Iterable, Iterator
from typing import Literal

from google.protobuf.message import Message

from h9s._pb import core_pb2, volumes_pb2
from h9s.api.objects import object_reference

#: The built-in provisioner: a volume is a directory on the node of the claim's first pod. It also accepts
#: the name of a similar provisioner, for manifests with a StorageClass of their own.
LOCAL_PATH = "h9s.io/local-path"
LOCAL_PATH_PROVISIONERS = frozenset({LOCAL_PATH, "rancher.io/local-path"})
#: The class of the built-in provisioner, there from the start.
LOCAL_PATH_CLASS = "local-path"
#: On a Node: the directory for its volumes, an absolute path on that machine.
LOCAL_PATH_DIRECTORY = "h9s.io/local-path"
#: On a volume of the built-in provisioner, until its howbelet has removed the directory.
LOCAL_PATH_FINALIZER = "h9s.io/local-path"
#: On a claim that a restore has moved to another node: the name of its new volume.
RESTORED_VOLUME = "h9s.io/restored-volume"
#: On a claim that a move has given a volume of another class: that class. Its spec stays as in its manifest.
MOVED_TO_CLASS = "h9s.io/moved-to-class"
#: On a claim whose replicated volume grows by itself: the bytes that it needs for a push that is waiting.
NEEDED_BYTES = "h9s.io/needed-bytes"

PROVISIONED_BY = "pv.kubernetes.io/provisioned-by"
BIND_COMPLETED = "pv.kubernetes.io/bind-completed"
BOUND_BY_CONTROLLER = "pv.kubernetes.io/bound-by-controller"
SELECTED_NODE = "volume.kubernetes.io/selected-node"
IS_DEFAULT_CLASS = "storageclass.kubernetes.io/is-default-class"
_OLD_CLASS = "volume.beta.kubernetes.io/storage-class"

CLAIM_PROTECTION = "kubernetes.io/pvc-protection"
VOLUME_PROTECTION = "kubernetes.io/pv-protection"
HOSTNAME_LABEL = "kubernetes.io/hostname"

WAIT_FOR_FIRST_CONSUMER = "WaitForFirstConsumer"
ONE_POD_ONLY = "ReadWriteOncePod"

#: An ext4 has blocks of this size, and one inode for each 16 KiB.
_BLOCK_BYTES = 4096
_BYTES_PER_INODE = 16384
_SPARE_BYTES = 16 << 20


def ephemeral_claim_name(pod: core_pb2.Pod, volume: volumes_pb2.Volume) -> str:
    """Return the name of the claim that is made for an ephemeral volume of a pod."""
    return f"{pod.metadata.name}-{volume.name}"


def claim_names(pod: core_pb2.Pod) -> Iterator[str]:
    """Yield the claims that the pod's volumes stand for, in the pod's namespace."""
    # The slice makes a list, which is faster than iterating over the protobuf field.
    for volume in pod.spec.volumes[:]:
        if volume.HasField("persistent_volume_claim"):
            yield volume.persistent_volume_claim.claim_name
        elif volume.HasField("ephemeral"):
            yield ephemeral_claim_name(pod, volume)


def class_of(obj: volumes_pb2.PersistentVolumeClaim | volumes_pb2.PersistentVolume) -> str | None:
    """Return the name of the storage class, "" for none; None for a claim that leaves it to the cluster."""
    moved = moved_class(obj) if isinstance(obj, volumes_pb2.PersistentVolumeClaim) else ""
    return moved or declared_class(obj)


def moved_class(claim: volumes_pb2.PersistentVolumeClaim) -> str:
    """Return the class in the claim's `MOVED_TO_CLASS`, or "".

    The annotation counts only while the claim has the volume that `RESTORED_VOLUME` names. A new claim that
    was made from a copy of the manifest has the annotations, but not that volume.
    """
    annotations = claim.metadata.annotations
    volume_name = claim.spec.volume_name
    has_restored_volume = bool(volume_name) and annotations.get(RESTORED_VOLUME) == volume_name
    return annotations.get(MOVED_TO_CLASS, "") if has_restored_volume else ""


def needed_bytes(claim: volumes_pb2.PersistentVolumeClaim) -> int:
    """Return the claim's `NEEDED_BYTES`, or 0 if the annotation is missing or is not a size."""
    text = claim.metadata.annotations.get(NEEDED_BYTES, "")
    return int(text) if text.isdecimal() and len(text) < 20 else 0


def room_for(size_bytes: int, files: int) -> int:
    """Return the size of an ext4 that takes this much data, with a quarter and `_SPARE_BYTES` to spare."""
    # Each file wastes up to a block, and needs an inode.
    for_data = size_bytes + files * _BLOCK_BYTES
    for_inodes = files * _BYTES_PER_INODE
    return max(for_data, for_inodes) * 5 // 4 + _SPARE_BYTES


def declared_class(obj: volumes_pb2.PersistentVolumeClaim | volumes_pb2.PersistentVolume) -> str | None:
    """Return the storage class as `class_of` does, but without regard to a move to another class."""
    if obj.spec.HasField("storage_class_name"):
        return obj.spec.storage_class_name
    old = obj.metadata.annotations.get(_OLD_CLASS)
    if old is not None or isinstance(obj, volumes_pb2.PersistentVolume):
        return old or ""
    return None


def data_source_problem(spec: volumes_pb2.PersistentVolumeClaimSpec) -> str:
    """Return why a claim that asks for the content of something else gets no new volume; "" if it does not
    ask."""
    if not (spec.data_source.name or spec.data_source_ref.name):
        return ""
    return (
        "h9s cannot fill a volume from a dataSource or dataSourceRef: remove it, and create the claim with "
        "`howbectl volume copy`"
    )


def waits_for_first_consumer(storage_class: volumes_pb2.StorageClass) -> bool:
    """Return whether a claim of the class gets its volume only once a pod needs it somewhere."""
    return storage_class.volume_binding_mode == WAIT_FOR_FIRST_CONSUMER


def default_class(classes: Iterable[volumes_pb2.StorageClass]) -> volumes_pb2.StorageClass | None:
    """Return the class of claims that name none: the newest that is marked so."""
    marked = [each for each in classes if each.metadata.annotations.get(IS_DEFAULT_CLASS) == "true"]
    return min(
        marked,
        key=lambda each: (-each.metadata.creation_timestamp.seconds, each.metadata.name),
        default=None,
    )


def with_class(
    claim: volumes_pb2.PersistentVolumeClaim, storage_class: volumes_pb2.StorageClass
) -> volumes_pb2.PersistentVolumeClaim:
    """Return a copy of the claim that has this class."""
    changed = copy.deepcopy(claim)
    changed.spec.storage_class_name = storage_class.metadata.name
    return changed


def is_local_path(volume: volumes_pb2.PersistentVolume) -> bool:
    """Return whether the built-in provisioner has made the volume."""
    provisioner = volume.metadata.annotations.get(PROVISIONED_BY, "")
    return provisioner in LOCAL_PATH_PROVISIONERS and volume.spec.HasField("local")


def refers_to(volume: volumes_pb2.PersistentVolume, claim: volumes_pb2.PersistentVolumeClaim) -> bool:
    """Return whether the volume is kept for this claim, or for one of its name."""
    if not volume.spec.HasField("claim_ref"):
        return False
    ref = volume.spec.claim_ref
    return (
        ref.namespace == claim.metadata.namespace
        and ref.name == claim.metadata.name
        and ref.uid in ("", claim.metadata.uid)
    )


def is_moved_to(claim: volumes_pb2.PersistentVolumeClaim, volume: volumes_pb2.PersistentVolume) -> bool:
    """Return whether a restore has given the claim this local volume instead of an earlier one."""
    is_named = claim.metadata.annotations.get(RESTORED_VOLUME) == volume.metadata.name
    return is_named and is_local_path(volume) and refers_to(volume, claim)


def with_claim_ref(
    volume: volumes_pb2.PersistentVolume, claim: volumes_pb2.PersistentVolumeClaim
) -> volumes_pb2.PersistentVolume:
    """Return the volume with a claimRef to the claim."""
    changed = copy.deepcopy(volume)
    # A volume that has a claimRef already was reserved for the claim, so the controller has not chosen it.
    if not changed.spec.HasField("claim_ref"):
        changed.metadata.annotations[BOUND_BY_CONTROLLER] = "yes"
    if changed.spec.claim_ref.uid != claim.metadata.uid:
        changed.spec.claim_ref.CopyFrom(object_reference(claim))
    return changed


def nfs_export(source: volumes_pb2.NFSVolumeSource) -> str:
    """Return an NFS source as mount(8) takes it: `server:/path`."""
    server = source.server.strip("[]")
    return f"[{server}]:{source.path}" if ":" in server else f"{server}:{source.path}"


def mentions(message: Message, source: Literal["nfs", "csi"]) -> bool:
    """Return whether the object is a PersistentVolume with this source, or has a pod or pod template with
    such a volume."""
    if isinstance(message, core_pb2.PodSpec):
        return any(volume.HasField(source) for volume in message.volumes)
    if isinstance(message, volumes_pb2.PersistentVolumeSpec):
        return source == "nfs" and message.HasField("nfs")
    return any(
        mentions(value, source)
        for field, value in message.ListFields()
        if field.name in ("spec", "template", "job_template") and isinstance(value, Message)
    )
