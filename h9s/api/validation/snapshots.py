"""Rules for ClaimSnapshots and ClaimRestores."""

from __future__ import annotations

from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimSnapshot
from h9s.api.snapshots import RESTORE_PHASES, SNAPSHOT_PHASES, S
from h9s.api.validation.fields import enum, fault, required, subdomain, unchanged
from h9s.api.validation.metadata import Faults


def snapshot_faults(snapshot: ClaimSnapshot) -> Faults:
    """Faults of a snapshot's spec."""
    spec = snapshot.spec
    faults = required("spec.claimName", spec.claim_name) + subdomain("spec.claimName", spec.claim_name)
    return faults + subdomain("spec.nodeName", spec.node_name)


def restore_faults(restore: ClaimRestore) -> Faults:
    """Faults of a restore's spec."""
    spec = restore.spec
    faults = required("spec.claimName", spec.claim_name) + subdomain("spec.claimName", spec.claim_name)
    if bool(spec.snapshot_name) == bool(spec.source_claim_name):
        faults += fault("spec", "must have exactly one of snapshotName and sourceClaimName")
    faults += subdomain("spec.snapshotName", spec.snapshot_name)
    faults += subdomain("spec.sourceClaimName", spec.source_claim_name)
    return faults + subdomain("spec.nodeName", spec.node_name)


def status_faults(obj: ClaimSnapshot | ClaimRestore) -> Faults:
    """Faults of the status of either."""
    phases = SNAPSHOT_PHASES if isinstance(obj, ClaimSnapshot) else RESTORE_PHASES
    return enum("status.phase", obj.status.phase, phases)


def update_faults(new: S, old: S) -> Faults:
    """The spec is immutable."""
    return unchanged(new.spec, old.spec, "spec")
