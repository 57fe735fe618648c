"""Claims, volumes and storage classes."""

from __future__ import annotations

from typing import Any

from h9s._pb import meta_pb2, volumes_pb2
from h9s._pb.snapshots_pb2 import ClaimSnapshot, ClaimSnapshotSpec
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.volumes import storage
from tests.builders.metadata import named

Claim = volumes_pb2.PersistentVolumeClaim
Volume = volumes_pb2.PersistentVolume


def make_claim(name: str, size: str = "1Gi", cls: str | None = "manual", **spec) -> Claim:
    """Return a claim without a status. If `cls` is None, it names no storage class."""
    claim = Claim(spec=volumes_pb2.PersistentVolumeClaimSpec(access_modes=["ReadWriteOnce"], **spec))
    claim.metadata.name, claim.metadata.namespace = name, "default"
    claim.spec.resources.requests["storage"] = size
    if cls is not None:
        claim.spec.storage_class_name = cls
    return claim


def make_volume(name: str, size: str = "1Gi", cls: str = "manual", policy: str = "Retain") -> Volume:
    """Return an unbound volume on a host path. `policy` is its reclaim policy."""
    volume = Volume()
    volume.metadata.name = name
    volume.spec.access_modes.append("ReadWriteOnce")
    volume.spec.capacity["storage"] = size
    volume.spec.storage_class_name = cls
    volume.spec.persistent_volume_reclaim_policy = policy
    volume.spec.host_path.path = f"/data/{name}"
    return volume


def make_class(name: str, provisioner: str = storage.LOCAL_PATH, **fields) -> volumes_pb2.StorageClass:
    """Return a storage class. Further keywords are its fields."""
    made = volumes_pb2.StorageClass(provisioner=provisioner, **fields)
    made.metadata.name = name
    return made


def volume_on(*nodes, namespace="default", provisioner=storage.LOCAL_PATH):
    """Return a local volume of the claim `data`, which only these nodes can reach."""
    volume = volumes_pb2.PersistentVolume()
    volume.metadata.annotations[storage.PROVISIONED_BY] = provisioner
    volume.spec.local.path = "/data"
    volume.spec.claim_ref.namespace, volume.spec.claim_ref.name = namespace, "data"
    for node in nodes:
        term = volume.spec.node_affinity.required.node_selector_terms.add()
        term.match_fields.add(key="metadata.name", operator="In", values=[node])
    return volume


def new_snapshot(node: str = "n2") -> ClaimSnapshot:
    """Return a snapshot of the claim `data` that is to be kept on a node, and has no status yet."""
    metadata = meta_pb2.ObjectMeta(name="s", namespace="default", uid="snapshot-uid")
    return ClaimSnapshot(metadata=metadata, spec=ClaimSnapshotSpec(claim_name="data", node_name=node))


def bound_claim(name: str, storage_class: str) -> Any:
    """Return a claim of 1 GiB that is bound to the volume `pv-NAME`."""
    spec = {"storage_class_name": storage_class, "volume_name": f"pv-{name}"}
    status = {"phase": "Bound", "capacity": {"storage": "1Gi"}}
    return named(PersistentVolumeClaim, name, "default", spec=spec, status=status)
