"""Whether a Job has completed or failed: its final condition."""

from __future__ import annotations

from h9s._pb import batch_pb2, meta_pb2
from h9s.api import conditions
from h9s.clock import seconds_of
from h9s.controllers.job.job_pods import FAIL_JOB, JobPods, restarts
from h9s.controllers.job.job_spec import (
    COMPLETE,
    FAILED,
    FAILURE_TARGET,
    SUCCESS_CRITERIA_MET,
    backoff_limit,
    completions,
    has_limit_per_index,
    is_indexed,
    is_suspended,
    is_work_queue,
)
from h9s.syntax import completion_indexes

#: The condition that announces the final one while pods still terminate.
INTERIM = {FAILED: FAILURE_TARGET, COMPLETE: SUCCESS_CRITERIA_MET}


def final_condition(job_pods: JobPods, *, now: float) -> meta_pb2.Condition | None:
    """Return the final condition that the Job will have; None if it is not finished. Once announced in the
    status, it does not change any more. `now` is in seconds since 1970."""
    for final, interim in INTERIM.items():
        decided = conditions.get(job_pods.job.status.conditions, interim)
        if decided is not None and decided.status == "True":
            return _condition(final, decided.reason, decided.message)
    return _failure(job_pods, now) or _success(job_pods)


def seconds_until_deadline(job: batch_pb2.Job, now: float) -> float | None:
    """Return for how many more seconds the Job may be active, or None without a limit."""
    if not job.spec.HasField("active_deadline_seconds") or not job.status.HasField("start_time"):
        return None
    if job.spec.suspend or is_suspended(job):
        return None
    return seconds_of(job.status.start_time) + job.spec.active_deadline_seconds - now


def _failure(job_pods: JobPods, now: float) -> meta_pb2.Condition | None:
    job = job_pods.job
    for verdict in job_pods.verdicts.values():
        if verdict.action == FAIL_JOB:
            return _condition(FAILED, "PodFailurePolicy", verdict.message)
    if _exceeds_backoff_limit(job_pods):
        return _condition(FAILED, "BackoffLimitExceeded", "Job has reached the specified backoff limit")
    remaining = seconds_until_deadline(job, now)
    if remaining is not None and remaining <= 0:
        return _condition(FAILED, "DeadlineExceeded", "Job was active longer than specified deadline")
    return _index_failure(job_pods) if has_limit_per_index(job) else None


def _exceeds_backoff_limit(job_pods: JobPods) -> bool:
    """Return whether too many pods have failed. With the restart policy OnFailure, restarts of containers are
    compared with the limit too."""
    job, limit = job_pods.job, backoff_limit(job_pods.job)
    if limit is None:
        return False
    if job_pods.failed_count > limit:
        return True
    if job.spec.template.spec.restart_policy != "OnFailure":
        return False
    restarted = restarts(job_pods.active)
    # Unlike failed pods, restarts fail the Job as soon as they reach the limit, as in Kubernetes.
    return restarted > 0 if limit == 0 else restarted >= limit


def _index_failure(job_pods: JobPods) -> meta_pb2.Condition | None:
    job, failed = job_pods.job, job_pods.failed_indexes.count
    if job.spec.HasField("max_failed_indexes") and failed > job.spec.max_failed_indexes:
        message = "Job has exceeded the specified maximal number of failed indexes"
        return _condition(FAILED, "MaxFailedIndexesExceeded", message)
    if (
        failed
        and failed + job_pods.completed_indexes.count >= completions(job)
        and not _met_policy_message(job_pods)
    ):
        return _condition(FAILED, "FailedIndexes", "Job has failed indexes")
    return None


def _success(job_pods: JobPods) -> meta_pb2.Condition | None:
    met = _met_policy_message(job_pods)
    if met:
        return _condition(COMPLETE, "SuccessPolicy", met)
    if is_work_queue(job_pods.job):
        done = job_pods.succeeded_count > 0 and not job_pods.active and not job_pods.terminating
    else:
        done = job_pods.succeeded_count >= completions(job_pods.job)
    if not done:
        return None
    return _condition(COMPLETE, "CompletionsReached", "Reached expected number of succeeded pods")


def _met_policy_message(job_pods: JobPods) -> str:
    """Return a message with the first rule of the success policy that is met; "" if none is."""
    job = job_pods.job
    if not is_indexed(job):
        return ""
    for number, rule in enumerate(job.spec.success_policy.rules):
        wanted = job_pods.completed_indexes
        needed = 0
        if rule.succeeded_indexes:
            named = completion_indexes.parse(rule.succeeded_indexes, limit=completions(job))
            wanted, needed = wanted & named, named.count
        if rule.HasField("succeeded_count"):
            needed = rule.succeeded_count
        if needed and wanted.count >= needed:
            return f"Matched rules at index {number}"
    return ""


def _condition(kind: str, reason: str, message: str) -> meta_pb2.Condition:
    return meta_pb2.Condition(type=kind, status="True", reason=reason, message=message)
