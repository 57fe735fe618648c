"""Changed copies of claims and volumes, and the operations that store them."""

from __future__ import annotations

import copy
from typing import TypeVar

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, volumes_pb2
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.volumes import storage
from h9s.client import operations

# The phases of claims. Volumes can be Pending or Bound too.
PENDING, BOUND, LOST = "Pending", "Bound", "Lost"
# The phases that only volumes have.
AVAILABLE, RELEASED, FAILED = "Available", "Released", "Failed"

S = TypeVar("S", volumes_pb2.PersistentVolumeClaim, volumes_pb2.PersistentVolume, ReplicatedVolume)


def bound_claim(
    claim: volumes_pb2.PersistentVolumeClaim, volume: volumes_pb2.PersistentVolume
) -> volumes_pb2.PersistentVolumeClaim:
    """Return the claim, bound to the volume."""
    changed = copy.deepcopy(claim)
    if not changed.spec.volume_name:
        changed.spec.volume_name = volume.metadata.name
        changed.metadata.annotations[storage.BOUND_BY_CONTROLLER] = "yes"
    changed.metadata.annotations[storage.BIND_COMPLETED] = "yes"
    status = volumes_pb2.PersistentVolumeClaimStatus(
        phase=BOUND,
        access_modes=volume.spec.access_modes,
        capacity=volume.spec.capacity,
        conditions=claim.status.conditions,
    )
    changed.status.CopyFrom(status)
    return changed


def bound_volume(
    volume: volumes_pb2.PersistentVolume, claim: volumes_pb2.PersistentVolumeClaim, now: Timestamp
) -> volumes_pb2.PersistentVolume:
    """Return the volume, bound to the claim."""
    return with_volume_phase(storage.with_claim_ref(volume, claim), BOUND, now)


def with_claim_phase(
    claim: volumes_pb2.PersistentVolumeClaim, phase: str
) -> volumes_pb2.PersistentVolumeClaim:
    """Return a copy of the claim in this phase."""
    changed = copy.deepcopy(claim)
    changed.status.phase = phase
    return changed


def with_volume_phase(
    volume: volumes_pb2.PersistentVolume, phase: str, now: Timestamp, *, message: str = ""
) -> volumes_pb2.PersistentVolume:
    """Return the volume in this phase."""
    changed = copy.deepcopy(volume)
    if changed.status.phase != phase:
        changed.status.last_phase_transition_time.CopyFrom(now)
    changed.status.phase = phase
    changed.status.message = message
    return changed


def with_finalizer(obj: S, finalizer: str) -> S:
    """Return the object with the finalizer. Unchanged if it is being deleted: then no finalizer can be
    added."""
    if finalizer in obj.metadata.finalizers or obj.metadata.HasField("deletion_timestamp"):
        return obj
    changed = copy.deepcopy(obj)
    changed.metadata.finalizers.append(finalizer)
    return changed


def without_finalizer(obj: S, finalizer: str) -> S:
    """Return the object without the finalizer."""
    if finalizer not in obj.metadata.finalizers:
        return obj
    changed = copy.deepcopy(obj)
    changed.metadata.finalizers.remove(finalizer)
    return changed


def operations_to(old: S, new: S) -> tuple[api_pb2.Operation, ...]:
    """Return the operations, at most two, that change `old` into `new`. They fail if the object has
    changed."""
    found: list[api_pb2.Operation] = []
    if old.spec != new.spec or old.metadata != new.metadata:
        found.append(operations.update(new))
    if old.status != new.status:
        found.append(operations.update_status(new))
    return tuple(found)
