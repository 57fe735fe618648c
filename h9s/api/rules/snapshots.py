"""Rules for ClaimSnapshots and ClaimRestores."""

from __future__ import annotations

from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimSnapshot
from h9s.api import rules
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.api.snapshots import RESTORE_PHASES, SNAPSHOT_PHASES


@rules.spec
def snapshot_errors(snapshot: ClaimSnapshot) -> FieldErrors:
    spec = snapshot.spec
    errors = check.reference("spec.claimName", spec.claim_name)
    return errors + check.subdomain("spec.nodeName", spec.node_name)


@rules.spec
def restore_errors(restore: ClaimRestore) -> FieldErrors:
    spec = restore.spec
    errors = check.reference("spec.claimName", spec.claim_name)
    errors += check.subdomain("spec.storageClassName", spec.storage_class_name)
    if spec.backup_restore_uid:
        if spec.snapshot_name or spec.source_claim_name or spec.move:
            errors += check.error("spec.backupRestoreUid", "excludes any other source")
    elif spec.move:
        if spec.snapshot_name or spec.source_claim_name or spec.create_only:
            errors += check.error("spec", "a move has none of snapshotName, sourceClaimName and createOnly")
        if not (spec.node_name or spec.storage_class_name):
            errors += check.error("spec", "a move needs nodeName or storageClassName")
    elif spec.storage_class_name:
        errors += check.error("spec.storageClassName", "is only for a move")
    elif bool(spec.snapshot_name) == bool(spec.source_claim_name):
        errors += check.error("spec", "must have exactly one of snapshotName and sourceClaimName")
    errors += check.subdomain("spec.snapshotName", spec.snapshot_name)
    errors += check.subdomain("spec.sourceClaimName", spec.source_claim_name)
    return errors + check.subdomain("spec.nodeName", spec.node_name)


@rules.status
def status_errors(obj: ClaimSnapshot | ClaimRestore) -> FieldErrors:
    phases = SNAPSHOT_PHASES if isinstance(obj, ClaimSnapshot) else RESTORE_PHASES
    return check.enum("status.phase", obj.status.phase, phases)


@rules.update
def update_errors(new: ClaimSnapshot | ClaimRestore, old: ClaimSnapshot | ClaimRestore) -> FieldErrors:
    """The spec is immutable."""
    return check.unchanged(new.spec, old.spec, "spec")
