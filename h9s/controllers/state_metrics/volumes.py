"""The metrics of claims, volumes, backup targets and storage classes. Pure."""

from __future__ import annotations

from h9s._pb import volumes_pb2
from h9s._pb.cluster_backups_pb2 import BackupTarget
from h9s._pb.replication_pb2 import CopyReport, ReplicatedVolume
from h9s.api.backups import backups
from h9s.api.volumes.replication import CREATING, DEGRADED, DELETING, REPLICATED, UNAVAILABLE, current_nodes
from h9s.api.volumes.storage import moved_class
from h9s.controllers.state_metrics.common import amount, begin, moment
from h9s.monitoring.exposition import Exposition
from h9s.presentation.volume_copies import resync_of

_CLAIM_PHASES = ("Pending", "Bound", "Lost")
_VOLUME_PHASES = ("Pending", "Available", "Bound", "Released", "Failed")
_RECORD_PHASES = (CREATING, REPLICATED, DEGRADED, UNAVAILABLE, DELETING)


def add_claim(out: Exposition, claim: volumes_pb2.PersistentVolumeClaim) -> None:
    """Add all metrics of a PersistentVolumeClaim."""
    spec, prefix = claim.spec, "kube_persistentvolumeclaim"
    samples = begin(out, "persistentvolumeclaim", claim.metadata)
    samples.add(
        f"{prefix}_info",
        "The claim's storage class and volume.",
        1,
        storageclass=moved_class(claim) or spec.storage_class_name,
        volumename=spec.volume_name,
        volumemode=spec.volume_mode,
    )
    samples.add_choice(
        f"{prefix}_status_phase", "The object's current phase.", "phase", _CLAIM_PHASES, claim.status.phase
    )
    requested = amount(spec.resources.requests.get("storage", ""))
    samples.add(
        f"{prefix}_resource_requests_storage_bytes", "The storage size that the claim requests.", requested
    )
    for mode in dict.fromkeys(spec.access_modes):
        samples.add(f"{prefix}_access_mode", "The claim's access modes.", 1, access_mode=mode)


def add_volume(out: Exposition, volume: volumes_pb2.PersistentVolume) -> None:
    """Add all metrics of a PersistentVolume."""
    spec, prefix = volume.spec, "kube_persistentvolume"
    samples = begin(out, "persistentvolume", volume.metadata)
    samples.add(
        f"{prefix}_info",
        "The volume's storage class and the location of its files.",
        1,
        storageclass=spec.storage_class_name,
        reclaim_policy=spec.persistent_volume_reclaim_policy,
        local_path=spec.local.path,
        host_path=spec.host_path.path,
        nfs_server=spec.nfs.server,
        nfs_path=spec.nfs.path,
    )
    samples.add_choice(
        f"{prefix}_status_phase", "The object's current phase.", "phase", _VOLUME_PHASES, volume.status.phase
    )
    samples.add(
        f"{prefix}_capacity_bytes",
        "The volume's declared capacity.",
        amount(spec.capacity.get("storage", "")),
    )
    if spec.HasField("claim_ref"):
        claim = spec.claim_ref
        samples.add(
            f"{prefix}_claim_ref",
            "The claim that the volume is bound to.",
            1,
            name=claim.name,
            claim_namespace=claim.namespace,
        )


def add_replicated_volume(out: Exposition, record: ReplicatedVolume) -> None:
    """Add all metrics of a ReplicatedVolume."""
    spec, status, prefix = record.spec, record.status, "h9s_volume"
    samples = out.of(
        namespace=spec.claim_namespace,
        persistentvolumeclaim=spec.claim_name,
        persistentvolume=record.metadata.name,
    )
    samples.add_choice(
        f"{prefix}_phase", "The phase of a replicated volume.", "phase", _RECORD_PHASES, status.phase
    )
    # A record from a backup does not know which copies are up to date.
    current = 0 if status.restored else len(current_nodes(record))
    samples.add(
        f"{prefix}_current_copies",
        "The number of the volume's copies that are recorded as up to date.",
        current,
    )
    resync = resync_of(record) or CopyReport()
    last = status.comparison
    samples.add(
        f"{prefix}_resync_done_ratio",
        "The progress of the volume's resync, or 0 if none is running.",
        resync.percent_done / 100,
    )
    samples.add(
        f"{prefix}_resync_left_seconds",
        "The remaining time of the volume's resync, or 0 if none is running.",
        resync.seconds_left,
    )
    samples.add(
        f"{prefix}_differing_bytes",
        "The number of bytes in which the volume's copies were found to differ.",
        last.differing_bytes,
    )
    samples.add(
        f"{prefix}_compared_timestamp_seconds",
        "When the volume's copies were last compared.",
        moment(last, "time"),
    )


def add_backup_target(out: Exposition, target: BackupTarget) -> None:
    """Add all metrics of a BackupTarget."""
    samples, status, prefix = out.of(target=target.metadata.name), target.status, "h9s_backup_target"
    # A proven backup is one that has passed a trial restore.
    for what in ("complete", "proven"):
        samples.add(
            f"{prefix}_last_{what}_timestamp_seconds",
            f"When the target's latest {what} backup was made, or 0 if there is none.",
            moment(status, f"last_{what}_time") or 0,
        )
        samples.add(
            f"{prefix}_{what}_due_timestamp_seconds",
            f"When the next {what} backup becomes overdue. Absent if it never does.",
            moment(status, f"{what}_due_time"),
        )
    # Passing 0 as the time leaves out overdue backups, which have the metrics above.
    others = len(backups.problems(target, 0))
    samples.add(
        f"{prefix}_problems", "The number of problems with the target, not counting overdue backups.", others
    )


def add_storage_class(out: Exposition, storage_class: volumes_pb2.StorageClass) -> None:
    """Add all metrics of a StorageClass."""
    begin(out, "storageclass", storage_class.metadata).add(
        "kube_storageclass_info",
        "How the storage class provisions volumes.",
        1,
        provisioner=storage_class.provisioner,
        reclaim_policy=storage_class.reclaim_policy,
        volume_binding_mode=storage_class.volume_binding_mode,
    )
