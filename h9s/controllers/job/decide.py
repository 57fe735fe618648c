"""What to do about a Job, from a view of it and of its pods.

**Why every pod is counted exactly once.** A pod has a finalizer until it is counted, so it cannot disappear
before. One commit removes the finalizer and writes the new counts into the Job's status. It fails if the
pod or the Job has changed since it was read. This holds for any number of copies of the controller.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from h9s._pb import batch_pb2, core_pb2, meta_pb2
from h9s.api import conditions
from h9s.api.labels import Selector
from h9s.api.objects import is_controlled_by
from h9s.client import operations
from h9s.controllers.adoption import claim_objects, with_controller, without_owners
from h9s.controllers.decision import BATCH_SIZE, NOTHING_TO_DO, Decision, earliest, first_batch
from h9s.controllers.job import scaling
from h9s.controllers.job.changes import JobChanges, without_tracking_finalizer
from h9s.controllers.job.completion import INTERIM, final_condition, seconds_until_deadline
from h9s.controllers.job.job_pods import JobPods, has_run
from h9s.controllers.job.job_spec import (
    COMPLETE,
    FAILED,
    SUSPENDED,
    TRACKING_FINALIZER,
    is_finished,
    is_managed_elsewhere,
    is_suspended,
    is_tracked,
    selector_of,
)
from h9s.controllers.refusals import failed_create, stable_message
from h9s.errors import H9sError

#: Differences between clocks of up to this many seconds are ignored.
_CLOCK_SECONDS = 60


@dataclass(frozen=True)
class ObservedJob:
    """A Job, its pods and the pods of its namespace without a controller, all at one revision of the store.
    Pods of other controllers are ignored. `now` is in seconds since 1970."""

    job: batch_pb2.Job
    pods: tuple[core_pb2.Pod, ...]
    now: float
    #: Whether pods can be created: its namespace exists and is not being deleted.
    namespace_active: bool = True
    #: The backoff after the first failure.
    backoff_seconds: float = scaling.DEFAULT_BACKOFF_SECONDS
    #: The maximum number of pods to create; None: no limit.
    most: int | None = None


def decide(observed: ObservedJob) -> Decision:
    """Return the next commit for a Job.

    A Job that has ended removes the tracking finalizer from its pods, and may then expire. Any other Job
    first adopts and releases pods, in separate commits, so that it never counts or replaces a pod of another
    owner.
    """
    job = observed.job
    if is_managed_elsewhere(job):
        return NOTHING_TO_DO
    own = [pod for pod in observed.pods if is_controlled_by(pod, job)]
    if job.metadata.HasField("deletion_timestamp"):
        return release_pods(own)
    if is_finished(job):
        # The pods lose their finalizers before the Job expires.
        return release_pods(own) if any(map(is_tracked, own)) else _expire(job, observed.now)

    selector = selector_of(job)
    if strays := [pod for pod in own if _is_stray(selector, pod)]:
        return release_pods(strays)
    claimed = claim_objects(job, selector, observed.pods)
    if claimed.adopt or claimed.release:
        return _change_owners(job, adopt=claimed.adopt, release=claimed.release)
    return _run(observed, JobChanges(JobPods(job, claimed.held), now=observed.now))


def _change_owners(
    job: batch_pb2.Job, *, adopt: Sequence[core_pb2.Pod], release: Sequence[core_pb2.Pod]
) -> Decision:
    """Adopt the ownerless pods that match the Job's selector, and release its own that no longer do."""
    adoptions = [operations.update(_tracked(with_controller(job, pod))) for pod in adopt]
    releases = [operations.update(_untracked(without_owners(pod, {job.metadata.uid}))) for pod in release]
    return Decision((operations.unchanged(job), *(adoptions + releases)[:BATCH_SIZE]))


def _run(observed: ObservedJob, changes: JobChanges) -> Decision:
    """Finish the Job, suspend it, or give it the pods that it needs.

    The end comes before a suspension, so that a Job that has succeeded or failed cannot be resumed.
    """
    job, now = observed.job, observed.now
    final = final_condition(changes.job_pods, now=now)
    if final is not None:
        return _finish(changes, final)
    if job.spec.suspend:
        return _suspend(changes)
    _begin(changes)
    requeue_after = seconds_until_deadline(job, now)
    # Pods are created only when all that have ended are counted. `count` adds them to the commit, and
    # returns False if they do not all fit into it.
    if changes.count(_countable(changes.job_pods)):
        most = observed.most if observed.namespace_active else 0
        wait = scaling.scale(changes, observed.backoff_seconds, now=now, most=most)
        requeue_after = earliest(requeue_after, wait)
    decision = changes.decision(requeue_after=requeue_after)
    return _or_fewer(decision, observed, changes.created) if changes.created else decision


def _or_fewer(decision: Decision, observed: ObservedJob, count: int) -> Decision:
    """Return the decision. If the apiserver refuses its pods, because of a quota for example, half as many
    are tried. If it refuses even one, no pod is created, an event is recorded, and the Job is retried
    later."""

    def if_refused(error: H9sError) -> Decision:
        fewer = decide(replace(observed, most=count // 2))
        if count > 1:
            return fewer
        note = failed_create(observed.job, error, stable_message(error))
        return replace(fewer, event_notes=(*fewer.event_notes, note), failure=error)

    return replace(decision, if_refused=if_refused)


def release_pods(members: Iterable[core_pb2.Pod]) -> Decision:
    """Remove the tracking finalizer from pods that no Job will count."""
    tracked = [pod for pod in members if is_tracked(pod)]
    return Decision(tuple(operations.update(without_tracking_finalizer(pod)) for pod in first_batch(tracked)))


def _is_stray(selector: Selector, pod: core_pb2.Pod) -> bool:
    """Return whether a tracked pod can neither be counted nor released: it is being deleted and no longer
    matches."""
    is_terminating = pod.metadata.HasField("deletion_timestamp")
    return is_terminating and is_tracked(pod) and not selector.matches(pod.metadata.labels)


def _finish(changes: JobChanges, final: meta_pb2.Condition) -> Decision:
    """Stop all running pods, count all pods, then set the final condition."""
    interim = meta_pb2.Condition(
        type=INTERIM[final.type], status="True", reason=final.reason, message=final.message
    )
    changes.set_condition(interim)
    if changes.count(_ended(changes.job_pods)):
        # The logs of a failed Job's pods may show why it failed: such pods are stopped, but not deleted.
        with_logs = [pod for pod in changes.job_pods.active if final.type == FAILED and has_run(pod)]
        changes.end(with_logs)
        others = [pod for pod in changes.job_pods.active if pod not in with_logs]
        changes.delete(others, as_failed=final.type == FAILED)
    # The Job ends only if, after this commit, no pod runs and all are counted.
    if changes.is_quiet:
        if final.type == COMPLETE:
            changes.status.completion_time.CopyFrom(changes.now)
            changes.note("Normal", "Completed", "Job completed")
        changes.set_condition(final, "Warning" if final.type == FAILED else None)
    return changes.decision()


def _suspend(changes: JobChanges) -> Decision:
    """Delete all active pods. They do not count as failed."""
    if changes.count(_countable(changes.job_pods)):
        changes.delete(changes.job_pods.active)
    suspended = meta_pb2.Condition(
        type=SUSPENDED, status="True", reason="JobSuspended", message="Job suspended"
    )
    if not is_suspended(changes.job):
        changes.set_condition(suspended, "Normal")
    return changes.decision()


def _begin(changes: JobChanges) -> None:
    """Set the start time when the Job starts, and again when it resumes after a suspension."""
    if is_suspended(changes.job):
        resumed = meta_pb2.Condition(
            type=SUSPENDED, status="False", reason="JobResumed", message="Job resumed"
        )
        changes.set_condition(resumed, "Normal")
        changes.status.start_time.CopyFrom(changes.now)
    if changes.status.start_time.seconds > changes.now.seconds + _CLOCK_SECONDS:
        # A clock was ahead when the Job started.
        changes.status.start_time.CopyFrom(changes.now)
    if not changes.status.HasField("start_time"):
        changes.status.start_time.CopyFrom(changes.now)


def _expire(job: batch_pb2.Job, now: float) -> Decision:
    """Delete a finished Job and its pods after `ttlSecondsAfterFinished`."""
    if not job.spec.HasField("ttl_seconds_after_finished"):
        return NOTHING_TO_DO
    ends = [
        condition.last_transition_time.seconds
        for kind in (COMPLETE, FAILED)
        if (condition := conditions.get(job.status.conditions, kind)) is not None
    ]
    ttl = job.spec.ttl_seconds_after_finished
    remaining = max(ends, default=0) + ttl - now
    # If more than twice the TTL remains, a clock was ahead when the Job finished: delete it now.
    if 0 < remaining <= 2 * ttl:
        return Decision(requeue_after=remaining)
    return Decision((operations.delete_unchanged(job, propagation_policy="Foreground"),))


def _ended(job_pods: JobPods) -> list[core_pb2.Pod]:
    return [*job_pods.succeeded, *job_pods.failed]


def _countable(job_pods: JobPods) -> list[core_pb2.Pod]:
    """Return the terminated pods that can be counted now: all except those that await their replacement.

    If each index has its own failure limit, the last failed pod of an index holds the number of its failures.
    That pod therefore stays uncounted until it is replaced.
    """
    waiting = {pod.metadata.uid for pod in job_pods.awaiting_replacement.values()}
    return [pod for pod in _ended(job_pods) if pod.metadata.uid not in waiting]


def _tracked(pod: core_pb2.Pod) -> core_pb2.Pod:
    if not is_tracked(pod):
        pod.metadata.finalizers.append(TRACKING_FINALIZER)
    return pod


def _untracked(pod: core_pb2.Pod) -> core_pb2.Pod:
    return without_tracking_finalizer(pod) if is_tracked(pod) else pod
