"""Columns of Jobs and CronJobs. Pure."""

from __future__ import annotations

from typing import Any

from h9s._pb import batch_pb2
from h9s.api import conditions
from h9s.presentation.columns.column import (
    AGE,
    NAME,
    NONE,
    Cell,
    Column,
    container_columns,
    selector_text,
    since,
)
from h9s.syntax.durations import human_duration


def job_status(job: batch_pb2.Job) -> str:
    """Return the STATUS column: `Complete`, `Failed`, `Running` or a state in between."""
    if job.metadata.HasField("deletion_timestamp"):
        return "Terminating"
    for kind in ("Complete", "Failed", "SuccessCriteriaMet", "FailureTarget", "Suspended"):
        if conditions.is_true(job.status.conditions, kind):
            return kind
    return "Running"


def job_completions(job: batch_pb2.Job) -> str:
    """Return the COMPLETIONS column: `3/5`, or `0/1 of 3` if the success of any pod is enough."""
    spec = job.spec
    if spec.HasField("completions"):
        return f"{job.status.succeeded}/{spec.completions}"
    parallel = f" of {spec.parallelism}" if spec.parallelism > 1 else ""
    return f"{job.status.succeeded}/1{parallel}"


def job_duration(job: batch_pb2.Job) -> Cell:
    """Return the DURATION column: from start to end, or until now; "" before the start."""
    status = job.status
    if not status.HasField("start_time"):
        return ""
    start = status.start_time.seconds

    def until(end: float) -> str:
        return human_duration(max(0.0, end - start))

    if status.HasField("completion_time"):
        return until(status.completion_time.seconds)
    failed = conditions.get(status.conditions, "Failed")
    # While the Job runs, the cell is the function itself, which is later called with the current time.
    return until if failed is None else until(failed.last_transition_time.seconds)


def _last_schedule(cron_job: batch_pb2.CronJob) -> Cell:
    last = cron_job.status.last_schedule_time
    return since(last) if cron_job.status.HasField("last_schedule_time") else NONE


COLUMNS: dict[type[Any], tuple[Column, ...]] = {
    batch_pb2.Job: (
        NAME,
        Column("Status", job_status),
        Column("Completions", job_completions),
        Column("Duration", job_duration),
        AGE,
        *container_columns("spec.template"),
        Column("Selector", lambda job: selector_text(job.spec.selector), wide=True),
    ),
    batch_pb2.CronJob: (
        NAME,
        Column("Schedule", lambda cron_job: cron_job.spec.schedule),
        Column("Timezone", lambda cron_job: cron_job.spec.time_zone or NONE),
        Column("Suspend", lambda cron_job: str(bool(cron_job.spec.suspend)), type="boolean"),
        Column("Active", lambda cron_job: len(cron_job.status.active), type="integer"),
        Column("Last Schedule", _last_schedule),
        AGE,
        *container_columns("spec.job_template.spec.template"),
        Column(
            "Selector",
            lambda cron_job: selector_text(cron_job.spec.job_template.spec.selector),
            wide=True,
            only="kubectl",
        ),
    ),
}
