"""Columns of PersistentVolumes, their claims and records, and StorageClasses. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from h9s._pb import replication_pb2, volumes_pb2
from h9s.api.volumes import replication, storage
from h9s.presentation import volume_copies
from h9s.presentation.columns.column import AGE, NAME, NONE, UNSET, Column, joined
from h9s.syntax.quantity import format_bytes

_SHORT_MODES = {
    "ReadWriteOnce": "RWO",
    "ReadOnlyMany": "ROX",
    "ReadWriteMany": "RWX",
    "ReadWriteOncePod": "RWOP",
}


def access_modes(modes: Iterable[str]) -> str:
    """Return the abbreviations of access modes, such as `RWO,ROX`, or ""."""
    return ",".join(_SHORT_MODES.get(mode, mode) for mode in modes)


def status_of(obj: volumes_pb2.PersistentVolume | volumes_pb2.PersistentVolumeClaim) -> str:
    """Return the STATUS column: the phase, or `Terminating`."""
    if obj.metadata.HasField("deletion_timestamp"):
        return "Terminating"
    return obj.status.phase or "Pending"


def claim_of(volume: volumes_pb2.PersistentVolume) -> str:
    """Return the volume's claim, such as `default/data`, or ""."""
    ref = volume.spec.claim_ref
    return f"{ref.namespace}/{ref.name}" if ref.name else ""


def is_default(storage_class: volumes_pb2.StorageClass) -> bool:
    """Return whether claims without a class get this one."""
    return storage_class.metadata.annotations.get(storage.IS_DEFAULT_CLASS) == "true"


def source_of(volume: volumes_pb2.PersistentVolume) -> str:
    """Return the path of the volume's data."""
    if volume.spec.HasField("nfs"):
        return storage.nfs_export(volume.spec.nfs)
    return volume.spec.local.path or volume.spec.host_path.path or NONE


def _class_name(storage_class: volumes_pb2.StorageClass) -> str:
    return storage_class.metadata.name + (" (default)" if is_default(storage_class) else "")


_ATTRIBUTES_CLASS = Column(
    "VolumeAttributesClass", lambda obj: obj.spec.volume_attributes_class_name or UNSET, only="kubectl"
)

COLUMNS: dict[type[Any], tuple[Column, ...]] = {
    volumes_pb2.PersistentVolume: (
        NAME,
        Column("Capacity", lambda volume: volume.spec.capacity.get("storage") or ""),
        Column("Access Modes", lambda volume: access_modes(volume.spec.access_modes)),
        Column("Reclaim Policy", lambda volume: volume.spec.persistent_volume_reclaim_policy),
        Column("Status", status_of),
        Column("Claim", claim_of),
        Column("StorageClass", lambda volume: volume.spec.storage_class_name),
        _ATTRIBUTES_CLASS,
        Column("Reason", lambda volume: volume.status.reason),
        AGE,
        Column("VolumeMode", lambda volume: volume.spec.volume_mode or "Filesystem", wide=True),
        Column("Path", source_of, wide=True, only="howbectl"),
    ),
    volumes_pb2.PersistentVolumeClaim: (
        NAME,
        Column("Status", status_of),
        Column("Volume", lambda claim: claim.spec.volume_name),
        Column("Capacity", lambda claim: claim.status.capacity.get("storage") or ""),
        Column("Access Modes", lambda claim: access_modes(claim.status.access_modes)),
        Column("StorageClass", lambda claim: storage.class_of(claim) or ""),
        _ATTRIBUTES_CLASS,
        AGE,
        Column("VolumeMode", lambda claim: claim.spec.volume_mode or "Filesystem", wide=True),
    ),
    replication_pb2.ReplicatedVolume: (
        NAME,
        Column("Claim", volume_copies.claim_of),
        Column("Size", lambda record: format_bytes(record.status.size_bytes or record.spec.size_bytes)),
        Column("Status", lambda record: replication.shown_phase(record) if record.status.phase else NONE),
        Column("Recorded Copies", volume_copies.copies_of),
        AGE,
        Column("Port", lambda record: record.spec.port, wide=True, type="integer"),
        Column("Message", lambda record: record.status.message or NONE, wide=True),
    ),
    volumes_pb2.StorageClass: (
        Column("Name", _class_name),
        Column("Provisioner", lambda storage_class: storage_class.provisioner),
        Column("ReclaimPolicy", lambda storage_class: storage_class.reclaim_policy or "Delete"),
        Column("VolumeBindingMode", lambda storage_class: storage_class.volume_binding_mode or "Immediate"),
        Column("AllowVolumeExpansion", lambda storage_class: storage_class.allow_volume_expansion),
        AGE,
        Column(
            "Parameters",
            lambda storage_class: joined(sorted(storage_class.parameters)),
            wide=True,
            only="howbectl",
        ),
    ),
}
