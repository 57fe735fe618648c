"""Rules for ClaimSnapshots and ClaimRestores."""

from __future__ import annotations

from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimSnapshot
from h9s.api import rules
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.api.volumes import snapshots


@rules.spec
def snapshot_errors(snapshot: ClaimSnapshot) -> FieldErrors:
    spec = snapshot.spec
    errors = check.reference("spec.claimName", spec.claim_name)
    return errors + check.subdomain("spec.nodeName", spec.node_name)


@rules.defaults
def restore_defaults(restore: ClaimRestore) -> None:
    """Set the mode of a restore, in place.

    If the mode is that of a move, `spec.move` is set too, because `mode_of` and released clients read it.
    """
    if restore.spec.mode == snapshots.MOVE:
        restore.spec.move = True
    restore.spec.mode = restore.spec.mode or snapshots.mode_of(restore)


@rules.spec
def restore_errors(restore: ClaimRestore) -> FieldErrors:
    spec = restore.spec
    # This is the mode that the other fields imply. `spec.mode` must be empty or agree with it.
    mode = snapshots.mode_of(restore)
    errors = check.reference("spec.claimName", spec.claim_name)
    errors += check.subdomain("spec.storageClassName", spec.storage_class_name)
    errors += check.if_set(check.dns_label, "spec.pool", spec.pool)
    if mode == snapshots.FROM_BACKUP:
        if spec.snapshot_name or spec.source_claim_name or spec.move:
            errors += check.error("spec.backupRestoreUid", "excludes any other source")
    elif mode == snapshots.MOVE:
        if spec.snapshot_name or spec.source_claim_name or spec.create_only:
            errors += check.error("spec", "a move has none of snapshotName, sourceClaimName and createOnly")
        if not (spec.node_name or spec.storage_class_name or spec.pool):
            errors += check.error("spec", "a move needs nodeName or storageClassName or pool")
    elif spec.pool:
        errors += check.error("spec.pool", "is only for a move")
    elif spec.storage_class_name:
        errors += check.error("spec.storageClassName", "is only for a move")
    elif bool(spec.snapshot_name) == bool(spec.source_claim_name):
        errors += check.error("spec", "must have exactly one of snapshotName and sourceClaimName")
    if spec.hide_from and mode != snapshots.MOVE:
        errors += check.error("spec.hideFrom", "is only for a move")
    if spec.without_backups and not spec.hide_from:
        errors += check.error("spec.withoutBackups", "needs hideFrom")
    for index, stack in enumerate(spec.hide_from):
        errors += check.reference(f"spec.hideFrom[{index}]", stack)
    errors += check.enum("spec.mode", spec.mode, ("", *snapshots.TRANSITIONS))
    if not errors and spec.mode not in ("", mode):
        errors += check.error("spec.mode", f"is {spec.mode}, but the other fields are those of {mode}")
    errors += check.subdomain("spec.snapshotName", spec.snapshot_name)
    errors += check.subdomain("spec.sourceClaimName", spec.source_claim_name)
    return errors + check.subdomain("spec.nodeName", spec.node_name)


@rules.status
def status_errors(obj: ClaimSnapshot | ClaimRestore) -> FieldErrors:
    done = snapshots.READY if isinstance(obj, ClaimSnapshot) else snapshots.SUCCEEDED
    phases = (*snapshots.transitions_of(obj), done, snapshots.FAILED)
    return check.enum("status.phase", obj.status.phase, phases)


@rules.update
def update_errors(new: ClaimSnapshot | ClaimRestore, old: ClaimSnapshot | ClaimRestore) -> FieldErrors:
    """Refuse changes of the spec.

    `spec.mode` is exempt. It follows from the other fields, and the defaults add it to an older object.
    """
    return [each for each in check.unchanged(new.spec, old.spec, "spec") if each.path != "spec.mode"]
