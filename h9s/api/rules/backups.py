"""Rules for BackupTargets, ClusterBackups and BackupRestores."""

from __future__ import annotations

from h9s._pb.cluster_backups_pb2 import BackupRestore, BackupTarget, ClusterBackup
from h9s.api import rules
from h9s.api.backups import backups
from h9s.api.rules import check
from h9s.api.rules.check import FieldErrors
from h9s.syntax import cron_schedules, names

#: By default, a backup is made every day at 03:00.
_DEFAULT_SCHEDULE = "0 3 * * *"
_MAX_TRIAL_DAYS = 3650
_DEFAULTS = {
    "keep_daily": 7,
    "keep_weekly": 4,
    "keep_monthly": 6,
    "trial_days": 7,
    "freeze_seconds": 30,
    "timeout_seconds": 120,
}
#: An update may change only these fields of each kind's spec.
_CHANGEABLE = {
    BackupTarget: (*_DEFAULTS, "schedule", "time_zone", "upload_limit", "append_only"),
    ClusterBackup: ("trial", "remove"),
    BackupRestore: ("confirmed",),
}


@rules.defaults
def target_defaults(target: BackupTarget) -> None:
    target.spec.schedule = target.spec.schedule or _DEFAULT_SCHEDULE
    for name, value in _DEFAULTS.items():
        if not check.has(target.spec, name):
            setattr(target.spec, name, value)


@rules.spec
def target_errors(target: BackupTarget) -> FieldErrors:
    spec = target.spec
    errors = check.error("spec.url", backups.url_problem(spec.url))
    if spec.schedule != backups.NEVER:
        errors += check.parses("spec.schedule", spec.schedule, cron_schedules.parse)
    errors += check.parses("spec.timeZone", spec.time_zone, cron_schedules.zone_of)
    errors += check.not_negative(spec, "spec", "keep_daily", "keep_weekly", "keep_monthly")
    errors += check.between("spec.trialDays", spec.trial_days, 0, _MAX_TRIAL_DAYS)
    errors += check.amount("spec.uploadLimit", spec.upload_limit or "0")
    errors += check.at_least("spec.freezeSeconds", spec.freeze_seconds, 1)
    return errors + check.at_least("spec.timeoutSeconds", spec.timeout_seconds, 1)


@rules.spec
def backup_errors(backup: ClusterBackup) -> FieldErrors:
    return check.reference("spec.targetName", backup.spec.target_name)


@rules.spec
def restore_errors(restore: BackupRestore) -> FieldErrors:
    spec = restore.spec
    errors = check.reference("spec.backupName", spec.backup_name)
    if spec.namespace or spec.stack or spec.claim_name or spec.copy_to or spec.existing:
        errors += check.dns_label("spec.namespace", spec.namespace)
    if spec.stack and spec.claim_name:
        errors += check.error("spec", "may have only one of stack and claimName")
    if spec.copy_to:
        errors += check.dns_label("spec.copyTo", spec.copy_to)
        if spec.copy_to == spec.namespace:
            errors += check.error("spec.copyTo", "must be another namespace")
    # `reach` lists what the pods of a restored copy may connect to, besides each other.
    if spec.reach and (spec.claim_name or not spec.copy_to):
        errors += check.error("spec.reach", "is only for the copy of a namespace or a stack")
    for index, destination in enumerate(spec.reach):
        if not backups.address_block(destination) and names.dns_label_problem(destination):
            errors += check.error(
                f"spec.reach[{index}]", "must be a namespace, an IPv4 address or block, or all"
            )
    errors += check.enum("spec.existing", spec.existing, ("", backups.REPLACE, backups.KEEP))
    errors += check.subdomain("spec.nodeName", spec.node_name)
    return errors + check.subdomain("spec.storageClassName", spec.storage_class_name)


@rules.update
def update_errors(
    new: BackupTarget | ClusterBackup | BackupRestore, old: BackupTarget | ClusterBackup | BackupRestore
) -> FieldErrors:
    return check.unchanged(new.spec, old.spec, "spec", but=_CHANGEABLE[type(new)])
