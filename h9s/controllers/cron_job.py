"""Creates the Jobs of CronJobs on schedule, and deletes old ones.

**Why no time is started twice.** One commit creates the Job and writes its scheduled time into the CronJob's
status. The commit fails if the CronJob has changed since it was read. The Job's name is derived from the
scheduled time. If several times were missed, only the last one is started.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import ClassVar

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, batch_pb2
from h9s.api import conditions
from h9s.api.backups import backups
from h9s.api.objects import controller_of, is_controlled_by, object_reference
from h9s.client import operations
from h9s.client.events import EventSeverity
from h9s.client.informer import Key
from h9s.controllers.adoption import metadata_for
from h9s.controllers.controller import Controller, Watch, keys_of_old_and_new, watch_own
from h9s.controllers.decision import BATCH_SIZE, NOTHING_TO_DO, Decision, EventNote, wait_for_restore
from h9s.controllers.job.job_spec import COMPLETE, FAILED, is_finished
from h9s.controllers.refusals import failed_create
from h9s.controllers.workloads import guarded
from h9s.errors import H9sError, InvalidError
from h9s.syntax import cron_schedules
from h9s.syntax.cron_schedules import schedule_changed_at

SCHEDULED_ANNOTATION = "batch.kubernetes.io/cronjob-scheduled-timestamp"
#: A warning is recorded if more scheduled times than this were missed.
_MANY_MISSED = 100
#: Differences between clocks of up to this many seconds are ignored.
_CLOCK_SECONDS = 60
#: The default of `successfulJobsHistoryLimit`.
_SUCCESSFUL_KEPT = 3
#: The default of `failedJobsHistoryLimit`.
_FAILED_KEPT = 1


@dataclass(frozen=True)
class ObservedCronJob:
    """A CronJob, its Jobs, and any other Job that has the name of its next one, at one revision of the store.
    `now` is in seconds since 1970."""

    cron_job: batch_pb2.CronJob
    jobs: tuple[batch_pb2.Job, ...]
    now: float
    #: False after the apiserver has refused the Job.
    may_start: bool = True


def decide(observed: ObservedCronJob) -> Decision:
    """Return one commit that creates a Job if one is due, deletes old finished Jobs, and updates the
    status."""
    cron_job = observed.cron_job
    if cron_job.metadata.HasField("deletion_timestamp"):
        return NOTHING_TO_DO
    # The cluster was restored from a backup, and the files that its Jobs use are not back yet.
    if backups.GATE in cron_job.metadata.annotations:
        return wait_for_restore(cron_job)
    own = [job for job in observed.jobs if is_controlled_by(job, cron_job)]
    builder = _CommitBuilder(cron_job, own)
    requeue_after: float | None = None
    if _last_handled_time(cron_job, observed.now) > observed.now + _CLOCK_SECONDS:
        builder.count_from(observed.now)
    if not cron_job.spec.suspend:
        try:
            schedule = cron_schedules.parse(cron_job.spec.schedule, cron_job.spec.time_zone)
        except InvalidError as error:
            builder.note("Warning", "UnparseableSchedule", error.message)
        else:
            if observed.may_start:
                builder.start_if_due(schedule, observed)
            upcoming = schedule.next_after(observed.now, since=_last_handled_time(cron_job, observed.now))
            requeue_after = upcoming - observed.now if upcoming is not None else None
    builder.delete_old()
    decision = builder.decision(requeue_after)
    return _with_fallback(decision, observed) if builder.is_starting else decision


def _with_fallback(decision: Decision, observed: ObservedCronJob) -> Decision:
    """Return the decision. If the apiserver refuses the Job, because of a quota for example, all other
    changes are made, an event is recorded, and the Job is retried later."""

    def if_refused(error: H9sError) -> Decision:
        note = failed_create(observed.cron_job, error, error.message, "Error creating job")
        without_job = decide(replace(observed, may_start=False))
        return replace(without_job, event_notes=(*without_job.event_notes, note), failure=error)

    return replace(decision, if_refused=if_refused)


def due_time(cron_job: batch_pb2.CronJob, schedule: cron_schedules.Schedule, now: float) -> float | None:
    """Return the latest scheduled time that was not started yet, in seconds since 1970; None if no Job is
    due."""
    due = schedule.latest(after=_last_handled_time(cron_job, now), until=now)
    return due if due is not None and due > _start_window_begin(cron_job, now) else None


def job_name(cron_job: batch_pb2.CronJob, schedule: cron_schedules.Schedule, due: float) -> str:
    """Return the name of the Job for a scheduled time. It ends with that time in minutes since 1970, or in
    seconds if the schedule has several times in a minute."""
    return f"{cron_job.metadata.name}-{int(due) // (1 if schedule.is_within_minutes else 60)}"


def new_job(cron_job: batch_pb2.CronJob, name: str) -> batch_pb2.Job:
    """Return a Job of the template, controlled by the CronJob."""
    template = cron_job.spec.job_template
    return batch_pb2.Job(metadata=metadata_for(cron_job, template.metadata, name=name), spec=template.spec)


class _CommitBuilder:
    """Collects the changes of one commit."""

    def __init__(self, cron_job: batch_pb2.CronJob, own: Sequence[batch_pb2.Job]) -> None:
        self._cron_job = cron_job
        self._own = own
        self._status = copy.deepcopy(cron_job.status)
        #: Whether the commit creates a Job.
        self.is_starting = False
        self._changes: list[api_pb2.Operation] = []
        self._event_notes: list[EventNote] = []
        #: The unfinished Jobs, oldest first.
        self._active = sorted((job for job in own if not is_finished(job)), key=_age)
        self._observe()

    def note(self, severity: EventSeverity, reason: str, message: str) -> None:
        """Record an event on the CronJob."""
        self._event_notes.append(EventNote(self._cron_job, severity, reason, message))

    def count_from(self, now: float) -> None:
        """Set the last scheduled time to `now`: it was in the future, because a clock was ahead."""
        self._status.last_schedule_time.CopyFrom(Timestamp(seconds=int(now)))

    def start_if_due(self, schedule: cron_schedules.Schedule, observed: ObservedCronJob) -> None:
        """Create the Job for the latest due time, if the concurrency policy allows it."""
        cron_job = self._cron_job
        due = due_time(cron_job, schedule, observed.now)
        if due is None:
            return
        since = _start_window_begin(cron_job, observed.now)
        if schedule.count(after=since, until=due, limit=_MANY_MISSED + 1) > _MANY_MISSED:
            message = "Too many missed start times: only the last one is started"
            self.note("Warning", "TooManyMissedTimes", message)
        if self._active and cron_job.spec.concurrency_policy == "Forbid":
            message = "Not starting job because prior execution is running and concurrency policy is Forbid"
            self.note("Normal", "JobAlreadyActive", message)
            return
        if self._active and cron_job.spec.concurrency_policy == "Replace":
            for job in self._active:
                self._delete(job)
            self._active = []
            del self._status.active[:]
        self._status.last_schedule_time.CopyFrom(Timestamp(seconds=int(due)))
        job = new_job(cron_job, job_name(cron_job, schedule, due))
        # The name is taken. This time still counts as started, since the status has it now.
        if any(other.metadata.name == job.metadata.name for other in observed.jobs):
            if all(other.metadata.name != job.metadata.name for other in self._own):
                message = f"Job {job.metadata.name} already exists and has another owner"
                self.note("Warning", "FailedCreate", message)
            return
        stamp = datetime.fromtimestamp(due, schedule.zone).isoformat()
        job.metadata.annotations[SCHEDULED_ANNOTATION] = stamp.replace("+00:00", "Z")
        self._changes.append(operations.create(job))
        self.is_starting = True
        self.note("Normal", "SuccessfulCreate", f"Created job {job.metadata.name}")

    def delete_old(self) -> None:
        """Delete the oldest finished Jobs, which are beyond the history limits."""
        spec = self._cron_job.spec
        limits = {
            COMPLETE: (spec.HasField("successful_jobs_history_limit"), spec.successful_jobs_history_limit),
            FAILED: (spec.HasField("failed_jobs_history_limit"), spec.failed_jobs_history_limit),
        }
        defaults = {COMPLETE: _SUCCESSFUL_KEPT, FAILED: _FAILED_KEPT}
        for kind, (given, limit) in limits.items():
            newest_first = sorted(
                (job for job in self._own if _has_condition(job, kind)), key=_age, reverse=True
            )
            kept = limit if given else defaults[kind]
            for job in newest_first[kept:][:BATCH_SIZE]:
                if not job.metadata.HasField("deletion_timestamp"):
                    self._delete(job)

    def decision(self, requeue_after: float | None) -> Decision:
        """Return the commit. It fails if the CronJob has changed since it was read."""
        return Decision(
            guarded(self._cron_job, self._status, self._changes), tuple(self._event_notes), requeue_after
        )

    def _delete(self, job: batch_pb2.Job) -> None:
        self._changes.append(operations.delete(job, propagation_policy="Background"))
        self.note("Normal", "SuccessfulDelete", f"Deleted job {job.metadata.name}")

    def _observe(self) -> None:
        """Update the status from the Jobs, and record events for those that have finished or disappeared."""
        own = {job.metadata.uid: job for job in self._own}
        status = self._status
        for known in status.active:
            job = own.get(known.uid)
            if job is None:
                self.note("Normal", "MissingJob", f"Active job went missing: {known.name}")
            elif is_finished(job):
                how = COMPLETE if _has_condition(job, COMPLETE) else FAILED
                self.note("Normal", "SawCompletedJob", f"Saw completed job: {known.name}, condition: {how}")
        del status.active[:]
        for job in self._active:
            reference = object_reference(job)
            # Otherwise each change of the Job would change the CronJob's status.
            reference.resource_version = ""
            status.active.append(reference)
        ends = [job.status.completion_time.seconds for job in self._own if _has_condition(job, COMPLETE)]
        if ends and max(ends) > status.last_successful_time.seconds:
            status.last_successful_time.CopyFrom(Timestamp(seconds=max(ends)))


def _last_handled_time(cron_job: batch_pb2.CronJob, now: float) -> float:
    """Return the last scheduled time that was started; or, if it is later, when the CronJob was created or
    its schedule changed. Earlier times are not started."""
    started = cron_job.status.HasField("last_schedule_time")
    last = cron_job.status.last_schedule_time if started else cron_job.metadata.creation_timestamp
    changed_at = schedule_changed_at(cron_job)
    # A time of change in the future is ignored, because a clock was ahead.
    return float(max(last.seconds, changed_at if changed_at <= now + _CLOCK_SECONDS else 0))


def _start_window_begin(cron_job: batch_pb2.CronJob, now: float) -> float:
    """Return the time after which a scheduled time can still be started, given `startingDeadlineSeconds`."""
    last, spec = _last_handled_time(cron_job, now), cron_job.spec
    if spec.HasField("starting_deadline_seconds"):
        return max(last, now - spec.starting_deadline_seconds)
    return last


def _has_condition(job: batch_pb2.Job, kind: str) -> bool:
    return conditions.is_true(job.status.conditions, kind)


def _age(job: batch_pb2.Job) -> tuple[int, str]:
    return job.metadata.creation_timestamp.seconds, job.metadata.name


def names_due(cron_job: batch_pb2.CronJob, now: float) -> Iterable[str]:
    """Return the name of the Job that is due, if any. `ObservedCronJob.jobs` must include a Job that
    already has this name, whoever owns it."""
    try:
        schedule = cron_schedules.parse(cron_job.spec.schedule, cron_job.spec.time_zone)
    except InvalidError:
        return ()
    due = due_time(cron_job, schedule, now)
    return () if due is None else (job_name(cron_job, schedule, due),)


class CronJobController(Controller[Key]):
    """Creates and deletes the Jobs of CronJobs. Its keys are those of CronJobs."""

    name: ClassVar[str] = "cronjob"
    events_on = batch_pb2.CronJob

    def watches(self) -> Sequence[Watch[Key]]:
        return (
            watch_own(self._cluster.cron_jobs),
            Watch(self._cluster.jobs, keys_of_old_and_new(_keys_of_job)),
        )

    async def decide(self, key: Key) -> Decision:
        cluster, (namespace, _) = self._cluster, key
        cron_job = cluster.cron_jobs.get(*key)
        if cron_job is None or not cluster.is_active_namespace(namespace):
            return NOTHING_TO_DO
        now = self._clock.wall()
        jobs = {
            job.metadata.uid: job
            for job in (
                *cluster.jobs_by_controller.get(cron_job.metadata.uid),
                *(cluster.jobs.get(namespace, name) for name in names_due(cron_job, now)),
            )
            if job is not None
        }
        return decide(ObservedCronJob(cron_job, tuple(jobs.values()), now))


def _keys_of_job(job: batch_pb2.Job) -> Iterable[Key]:
    controller = controller_of(job)
    if controller is None or controller.kind != "CronJob":
        return ()
    return ((job.metadata.namespace, controller.name),)
