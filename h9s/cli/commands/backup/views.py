"""Backups and targets as text. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from h9s._pb.cluster_backups_pb2 import BackupRestore, BackupTarget, ClusterBackup
from h9s.api.backups import backups
from h9s.api.images.loaded_images import size_text
from h9s.cli.printers.tables import align
from h9s.presentation import backup_status
from h9s.syntax.durations import human_duration


def listing(
    targets: Sequence[BackupTarget],
    cluster_backups: Sequence[ClusterBackup],
    restores: Sequence[BackupRestore],
    now: float,
) -> Iterator[str]:
    """Yield the lines of `howbectl backup ls`."""
    # The `owner` of a backup names the cluster that has made it, and the `owner` of a target names this
    # cluster. A backup that has not started has the owner "", and counts as this cluster's.
    own_names = {"", *(each.status.owner for each in targets)}
    rows = [("NAME", "TARGET", "STATUS", "AGE", "SIZE", "TRIAL", "CLUSTER")]
    for each in sorted(
        cluster_backups, key=lambda each: (-(each.status.start_time.seconds or now), -each.status.revision)
    ):
        status = each.status
        phase = status.phase or "Pending"
        if each.spec.remove:
            phase = "Removing"
        age = _age(status.start_time.seconds or now, now)
        size = size_text(sum(part.size_bytes for part in status.parts))
        maker = "this" if status.owner in own_names else status.owner
        rows.append((each.metadata.name, each.spec.target_name, phase, age, size, _trial(each, now), maker))
    yield align(rows) if cluster_backups else "No backups yet."
    yield from backup_status.lines(targets, now)
    for target in targets:
        suspects = [
            each.metadata.name
            for each in cluster_backups
            if each.spec.target_name == target.metadata.name and each.status.phase == backups.COMPLETE
            if backups.is_suspect(each, target)
        ]
        if suspects:
            yield f"not counted, since they may share data with a damaged backup: {', '.join(suspects)}"
    for restore in restores:
        if restore.spec.confirmed and restore.status.phase != backups.SUCCEEDED:
            yield (
                f"backuprestore/{restore.metadata.name}: {restore.status.phase or 'Pending'}: "
                f"{restore.status.message}"
            )


def description(backup: ClusterBackup, now: float) -> Iterator[str]:
    """Yield the lines that say what a backup contains, and what it lacks."""
    status = backup.status
    added = size_text(sum(part.added_bytes for part in status.parts))
    yield f"backup {backup.metadata.name} on {backup.spec.target_name}: {status.phase or 'Pending'}"
    if not status.snapshot:
        return
    yield (
        f"made {status.start_time.ToJsonString()} by h9s {status.version}, with {added} of new data; "
        f"trial restore: {_trial(backup, now)}"
    )
    rows = [
        ("PART", "NODE", "SIZE", "FROZEN", "SNAPSHOT"),
        (
            f"keys, and {status.objects} objects at revision {status.revision}",
            "-",
            "-",
            "-",
            f"cluster {status.snapshot}",
        ),
    ]
    # Each problem is printed once. Later parts with the same problem refer to the first part that has it.
    first_with: dict[str, str] = {}
    for part in status.parts:
        # A `live` volume is read while its pods run, so they were not frozen.
        is_frozen = part.snapshot and part.type == backups.CLAIM and not part.live
        frozen = f"{part.frozen_milliseconds / 1000:.2f}s" if is_frozen else "-"
        name = backups.part_name(part)
        first = first_with.setdefault(part.problem, name)
        cause = part.problem if first == name else f"as {first}"
        place = f"{status.repository} {part.snapshot}" if part.snapshot else f"MISSING: {cause}"
        rows.append((name, part.node_name or "-", size_text(part.size_bytes), frozen, place))
    yield align(rows).rstrip()
    yield "not covered:"
    yield from (f"  {each}" for each in status.not_covered)
    yield from (f"warning: {each}" for each in status.warnings)


def schedule_text(target: BackupTarget) -> str:
    """Describe the schedule, the retention and the trial restores of a target."""
    spec = target.spec
    trials = f"a trial restore every {spec.trial_days} days" if spec.trial_days else "no trial restores"
    if spec.schedule == backups.NEVER:
        return f"no schedule, append-only; {trials}" if spec.append_only else f"no schedule; {trials}"
    kept = f"{spec.keep_daily} daily, {spec.keep_weekly} weekly and {spec.keep_monthly} monthly"
    retention = "append-only, so all are kept" if spec.append_only else f"of which {kept} are kept"
    return f'a backup at "{spec.schedule}" ({spec.time_zone or "UTC"}), {retention}; {trials}'


def _trial(backup: ClusterBackup, now: float) -> str:
    trial = backup.status.trial
    if not trial.time.seconds:
        return "none"
    result = "FAILED" if trial.problem else "passed"
    return f"{result} {_age(trial.time.seconds, now)} ago"


def _age(moment: float, now: float) -> str:
    return human_duration(max(now - moment, 0))
