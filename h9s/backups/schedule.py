"""When a target gets a backup or a trial restore, and which backups it keeps. Pure.

`own`: this cluster's backups on the target, the newest first. A time in the future comes from a clock that
was wrong, and delays nothing.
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
_RETRY_BACKUP, _RETRY_TRIAL = HOUR, 6 * HOUR
#: How long a backup may take before it is overdue, unless the next one is due sooner.
_PATIENCE = 6 * HOUR


def is_backup_due(target: BackupTarget, own: Sequence[ClusterBackup], now: float) -> bool:
    """However many times were missed, one backup makes up for them."""
    if target.spec.schedule == backups.NEVER:
        return False
    last = target.status.last_schedule_time.seconds
    has_failed = own and (
        own[0].status.phase in (backups.FAILED, backups.DAMAGED) or backups.is_suspect(own[0], target)
    )
    if has_failed and not _is_within(max(last, own[0].status.start_time.seconds), _RETRY_BACKUP, now):
        return True
    return last > now + _SKEW or 0 < next_backup_time(target) <= now


def next_backup_time(target: BackupTarget) -> float:
    """By the schedule alone; 0: never."""
    return _next_time(target.spec, target.status.last_schedule_time.seconds)


def backup_to_try(target: BackupTarget, own: Sequence[ClusterBackup], now: float) -> ClusterBackup | None:
    """Return the newest one, unless one as good has passed lately."""
    stored = [each for each in own if each.status.snapshot]
    if not (stored and target.spec.trial_days) or stored[0].status.phase == backups.DAMAGED:
        return None
    newest = stored[0]
    if newest.status.trial.problem:
        return None if _is_within(newest.status.trial.time.seconds, _RETRY_TRIAL, now) else newest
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
    """Return whether it has got no scheduled backup since it was added. Until then retention waits: the
    target may have been added again, and has forgotten how many backups it kept."""
    added = target.status.owner_time.seconds
    return not any(each.spec.scheduled and each.status.start_time.seconds > added for each in own)


def expired(spec: BackupTargetSpec, own: Sequence[ClusterBackup]) -> list[ClusterBackup]:
    """Return the scheduled backups that retention does not keep. Only days, weeks and months that have a
    backup count, so neither a long failure nor a wrong clock empties the target."""
    stored = [each for each in own if each.status.snapshot]
    complete = [each for each in stored if each.status.phase == backups.COMPLETE]
    kept = [*own[:1], *stored[:1], *complete[:1], *[each for each in complete if backups.is_proven(each)][:1]]
    zone = cron_schedules.zone_of(spec.time_zone)
    # Partial ones never take the place of complete ones.
    for series in (complete, stored):
        for count, period in (
            (spec.keep_daily, "%F"),
            (spec.keep_weekly, "%G %V"),
            (spec.keep_monthly, "%Y %m"),
        ):
            last_of: dict[str, ClusterBackup] = {}
            for each in series:
                if each.spec.scheduled:
                    last_of.setdefault(
                        f"{datetime.fromtimestamp(each.status.start_time.seconds, zone):{period}}", each
                    )
            kept += list(last_of.values())[:count]
    for part in stored[0].status.parts if stored else ():
        if part.problem:
            kept += [each for each in stored if backups.has_part(each, part.namespace, part.name)][:1]
    names = {each.metadata.name for each in kept}
    return [each for each in own if each.spec.scheduled and each.metadata.name not in names]


def sum_up(target: BackupTarget, own: Sequence[ClusterBackup], now: float) -> None:
    """Write the ages into the status, in place. Others can then tell what is overdue without a
    coordinator."""
    spec, status = target.spec, target.status
    believed = [
        it for it in own if it.status.start_time.seconds <= now + _SKEW and not backups.is_suspect(it, target)
    ]
    complete = next((each.status for each in believed if each.status.phase == backups.COMPLETE), None)
    proven = next((each.status for each in believed if backups.is_proven(each)), None)
    status.owner_time.seconds = min(status.owner_time.seconds, int(now))
    times = dict.fromkeys(
        ("last_complete_time", "last_proven_time", "complete_due_time", "proven_due_time"), 0.0
    )
    times["last_complete_time"] = complete.start_time.seconds if complete else 0
    times["last_proven_time"] = proven.start_time.seconds if proven else 0
    if planned := _next_time(spec, times["last_complete_time"] or status.owner_time.seconds):
        times["complete_due_time"] = min(planned + _PATIENCE, _next_time(spec, planned) or planned)
    first = _next_time(spec, status.owner_time.seconds) or min(
        (it.status.start_time.seconds for it in own), default=0
    )
    if spec.trial_days and (tried := proven.trial.time.seconds if proven else first):
        times["proven_due_time"] = tried + (spec.trial_days + 1) * DAY
    for name, seconds in times.items():
        status.ClearField(name)  # type: ignore[arg-type]  # They are its fields.
        if seconds:
            getattr(status, name).seconds = int(seconds)
    status.backup_problem = backups.problem_of(own[0]) if own else ""


def _next_time(spec: BackupTargetSpec, after: float) -> float:
    """0: never."""
    if spec.schedule == backups.NEVER:
        return 0
    return cron_schedules.parse(spec.schedule, spec.time_zone).next_after(after) or 0


def _is_within(moment: float, seconds: float, now: float) -> bool:
    return now - seconds < moment <= now + _SKEW
