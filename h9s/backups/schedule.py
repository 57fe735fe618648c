"""Decides when a target gets a backup or a trial restore, and which backups it keeps. Pure.

The invariant of retention: it never removes a backup that a person has made, nor the newest one that has any
data, that is complete, or that has passed its trial. Only days, weeks and months that have a backup count, so
neither a long failure nor a wrong clock empties the target.

In all functions, `own` has this cluster's backups on the target, the newest first. A time in the future comes
from a clock that was wrong, and delays nothing. A backup is *stored* if it has any data on the target: then
`status.snapshot` names restic's snapshot of its objects. It is *proven* if it is complete and has passed its
last trial restore.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

from h9s._pb.cluster_backups_pb2 import BackupTarget, BackupTargetSpec, ClusterBackup
from h9s.api.backups import backups
from h9s.syntax import cron_schedules
from h9s.syntax.durations import DAY, HOUR, MINUTE

#: The clocks of two servers may differ by this much.
_SKEW = 10 * MINUTE
#: How long after an unusable backup the next one is made.
_RETRY_BACKUP = HOUR
#: How long after a failed trial restore it is repeated.
_RETRY_TRIAL = 6 * HOUR
#: How long a backup may take before it is overdue, unless the next one is due sooner.
_PATIENCE = 6 * HOUR
#: Two times are in the same period if they read the same in its format. Weeks are those of ISO 8601.
_DAY_FORMAT, _WEEK_FORMAT, _MONTH_FORMAT = "%F", "%G %V", "%Y %m"


def is_backup_due(target: BackupTarget, own: Sequence[ClusterBackup], now: float) -> bool:
    """Return whether the schedule asks for a backup, or the last one has to be repeated.

    However many times were missed, one backup makes up for them.
    """
    if target.spec.schedule == backups.NEVER:
        return False
    last = target.status.last_schedule_time.seconds
    if own and _is_unusable(own[0], target):
        last_attempt = max(last, own[0].status.start_time.seconds)
        if not _is_within(last_attempt, _RETRY_BACKUP, now):
            return True
    was_clock_wrong = last > now + _SKEW
    return was_clock_wrong or 0 < next_backup_time(target) <= now


def _is_unusable(backup: ClusterBackup, target: BackupTarget) -> bool:
    return backup.status.phase in (backups.FAILED, backups.DAMAGED) or backups.is_suspect(backup, target)


def next_backup_time(target: BackupTarget) -> float:
    """Return when the schedule next asks for a backup, or 0 for never."""
    return _next_time(target.spec, target.status.last_schedule_time.seconds)


def backup_to_try(target: BackupTarget, own: Sequence[ClusterBackup], now: float) -> ClusterBackup | None:
    """Return the newest stored backup if it needs a trial restore now, or else None. It needs none if it, or
    an older backup that is complete or has the same phase, has passed one within the last `trial_days`."""
    stored = [each for each in own if each.status.snapshot]
    if not (stored and target.spec.trial_days) or stored[0].status.phase == backups.DAMAGED:
        return None
    newest = stored[0]
    if newest.status.trial.problem:
        return None if _is_within(newest.status.trial.time.seconds, _RETRY_TRIAL, now) else newest
    # An older backup's trial stands for the newest one, but not across a failure or another repository.
    for each in stored:
        trial = each.status.trial
        if (
            trial.problem
            or each.status.phase == backups.DAMAGED
            or each.status.repository != newest.status.repository
        ):
            break
        is_as_good = each.status.phase in (backups.COMPLETE, newest.status.phase)
        if is_as_good and _is_within(trial.time.seconds, target.spec.trial_days * DAY, now):
            return None
    return newest


def is_new(target: BackupTarget, own: Sequence[ClusterBackup]) -> bool:
    """Return whether the target has got no scheduled backup since it was added.

    Until then retention waits. The target may have been deleted and added again, without the earlier settings
    for how many backups to keep.
    """
    added = target.status.owner_time.seconds
    return not any(each.spec.scheduled and each.status.start_time.seconds > added for each in own)


def expired(spec: BackupTargetSpec, own: Sequence[ClusterBackup]) -> list[ClusterBackup]:
    """Return the scheduled backups that no rule of retention keeps."""
    stored = [each for each in own if each.status.snapshot]
    complete = [each for each in stored if each.status.phase == backups.COMPLETE]
    proven = [each for each in complete if backups.is_proven(each)]

    # The newest of each quality stays, whatever its age.
    kept = [series[0] for series in (own, stored, complete, proven) if series]
    # The periods are counted twice, so that partial backups never take the place of complete ones.
    kept += _last_of_each_period(spec, complete)
    kept += _last_of_each_period(spec, stored)
    # What the newest backup lacks stays available from an older one.
    kept += _last_with_missing_parts(stored)

    names = {each.metadata.name for each in kept}
    return [each for each in own if each.spec.scheduled and each.metadata.name not in names]


def _last_of_each_period(spec: BackupTargetSpec, series: Sequence[ClusterBackup]) -> list[ClusterBackup]:
    """Return the last scheduled backup of each of the newest days, weeks and months that the spec keeps."""
    zone = cron_schedules.zone_of(spec.time_zone)
    scheduled = [each for each in series if each.spec.scheduled]
    kept = []
    for count, period_format in (
        (spec.keep_daily, _DAY_FORMAT),
        (spec.keep_weekly, _WEEK_FORMAT),
        (spec.keep_monthly, _MONTH_FORMAT),
    ):
        last_by_period: dict[str, ClusterBackup] = {}
        for each in scheduled:
            start = datetime.fromtimestamp(each.status.start_time.seconds, zone)
            last_by_period.setdefault(start.strftime(period_format), each)
        kept += list(last_by_period.values())[:count]
    return kept


def _last_with_missing_parts(stored: Sequence[ClusterBackup]) -> list[ClusterBackup]:
    """Return, for each part that the newest backup lacks, the last backup that has it."""
    if not stored:
        return []
    kept = []
    for part in stored[0].status.parts:
        if part.problem:
            holders = [each for each in stored if backups.has_part(each, part.namespace, part.name)]
            if holders:
                kept.append(holders[0])
    return kept


def sum_up(target: BackupTarget, own: Sequence[ClusterBackup], now: float) -> None:
    """Write into the target's status when its last good backups began, and when the next ones are due.

    Others can then tell what is overdue without a coordinator.
    """
    status = target.status
    # Leave out the backups with a start in the future, and those in a repository that was given up.
    believed = [
        each
        for each in own
        if each.status.start_time.seconds <= now + _SKEW and not backups.is_suspect(each, target)
    ]
    complete = next((each for each in believed if each.status.phase == backups.COMPLETE), None)
    proven = next((each for each in believed if backups.is_proven(each)), None)
    # `owner_time` is when this cluster began to use the target. It must not be in the future.
    status.owner_time.seconds = min(status.owner_time.seconds, int(now))
    last_complete = complete.status.start_time.seconds if complete else 0
    times: dict[str, float] = {
        "last_complete_time": last_complete,
        "last_proven_time": proven.status.start_time.seconds if proven else 0,
        "complete_due_time": _complete_due_time(target.spec, last_complete or status.owner_time.seconds),
        "proven_due_time": _proven_due_time(target, own, proven),
    }
    for name, seconds in times.items():
        status.ClearField(name)  # type: ignore[arg-type]  # They are its fields.
        if seconds:
            getattr(status, name).seconds = int(seconds)
    status.backup_problem = backups.problem_of(own[0]) if own else ""


def _complete_due_time(spec: BackupTargetSpec, since: float) -> float:
    """Return when the first backup after this time is overdue, or 0 if none is scheduled."""
    scheduled = _next_time(spec, since)
    if not scheduled:
        return 0
    following = _next_time(spec, scheduled) or scheduled
    return min(scheduled + _PATIENCE, following)


def _proven_due_time(
    target: BackupTarget, own: Sequence[ClusterBackup], proven: ClusterBackup | None
) -> float:
    """Return when the next trial restore is overdue, or 0 if none is expected.

    The time counts from the last trial that passed or, if none has, from the target's first backup.
    """
    if not target.spec.trial_days:
        return 0
    since: float
    if proven is not None:
        since = proven.status.trial.time.seconds
    else:
        oldest = min((each.status.start_time.seconds for each in own), default=0)
        since = _next_time(target.spec, target.status.owner_time.seconds) or oldest
    return since + (target.spec.trial_days + 1) * DAY if since else 0


def _next_time(spec: BackupTargetSpec, after: float) -> float:
    """Return the schedule's first time after this one, or 0 for never."""
    if spec.schedule == backups.NEVER:
        return 0
    return cron_schedules.parse(spec.schedule, spec.time_zone).next_after(after) or 0


def _is_within(moment: float, seconds: float, now: float) -> bool:
    """Return whether the moment was less than so many seconds ago, and is not in the future."""
    return now - seconds < moment <= now + _SKEW
