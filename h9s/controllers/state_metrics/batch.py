"""The metrics of Jobs and CronJobs. Pure."""

from __future__ import annotations

from h9s._pb import batch_pb2
from h9s.api import conditions
from h9s.controllers.state_metrics.common import STATUSES, add_owners, begin, moment, optional, statuses
from h9s.monitoring.exposition import Exposition
from h9s.syntax import cron_schedules


def add_job(out: Exposition, job: batch_pb2.Job) -> None:
    """Add all metrics of a Job."""
    spec, status = job.spec, job.status
    # Prometheus itself uses the label `job`.
    samples = begin(out, "job", job.metadata, label="job_name")
    add_owners(samples, "kube_job_owner", job.metadata)
    samples.add("kube_job_info", "Always 1.", 1)
    samples.add(
        "kube_job_spec_parallelism",
        "The maximum number of pods that the Job runs at the same time.",
        optional(spec, "parallelism"),
    )
    samples.add(
        "kube_job_spec_completions",
        "The number of pods that must succeed for the Job to complete.",
        optional(spec, "completions"),
    )
    deadline = optional(spec, "active_deadline_seconds")
    samples.add(
        "kube_job_spec_active_deadline_seconds",
        "How long the Job may be active before it is terminated, in seconds.",
        deadline,
    )
    samples.add(
        "kube_job_status_active", "The number of the Job's pods that are pending or running.", status.active
    )
    samples.add(
        "kube_job_status_succeeded", "The number of the Job's pods that have succeeded.", status.succeeded
    )
    failure = conditions.get(status.conditions, "Failed")
    reason = failure.reason if failure is not None else ""
    samples.add(
        "kube_job_status_failed",
        "The number of the Job's pods that have failed.",
        status.failed,
        reason=reason,
    )
    samples.add("kube_job_status_start_time", "The time at which it started.", moment(status, "start_time"))
    samples.add(
        "kube_job_status_completion_time", "When the Job completed.", moment(status, "completion_time")
    )
    known = statuses(status.conditions)
    if "Complete" in known:
        samples.add_choice(
            "kube_job_complete", "Whether the Job has completed.", "condition", STATUSES, known["Complete"]
        )
    if "Failed" in known:
        samples.add_choice(
            "kube_job_failed", "Whether the Job has failed.", "condition", STATUSES, known["Failed"]
        )


def add_cron_job(out: Exposition, cron_job: batch_pb2.CronJob) -> None:
    """Add all metrics of a CronJob. Raises InvalidError if this machine does not know its time zone."""
    spec, status, prefix = cron_job.spec, cron_job.status, "kube_cronjob"
    samples = begin(out, "cronjob", cron_job.metadata)
    samples.add(
        f"{prefix}_info",
        "The CronJob's schedule.",
        1,
        schedule=spec.schedule,
        concurrency_policy=spec.concurrency_policy,
        timezone=spec.time_zone or "local",
    )
    samples.add(f"{prefix}_spec_suspend", "Whether the CronJob is suspended.", spec.suspend)
    deadline = optional(spec, "starting_deadline_seconds")
    samples.add(
        f"{prefix}_spec_starting_deadline_seconds",
        "How many seconds after its scheduled time a Job may still start.",
        deadline,
    )
    samples.add(
        f"{prefix}_status_active",
        "The number of the CronJob's Jobs that have not finished.",
        len(status.active),
    )
    last = moment(status, "last_schedule_time")
    success = moment(status, "last_successful_time")
    samples.add(f"{prefix}_status_last_schedule_time", "When the CronJob last scheduled a Job.", last)
    samples.add(f"{prefix}_status_last_successful_time", "When a Job of the CronJob last succeeded.", success)
    if not spec.suspend:
        since = max(
            last or cron_job.metadata.creation_timestamp.seconds, cron_schedules.schedule_changed_at(cron_job)
        )
        due = cron_schedules.parse(spec.schedule, spec.time_zone).next_after(since)
        samples.add(
            f"{prefix}_next_schedule_time", "The next scheduled time after the CronJob's last run.", due
        )
