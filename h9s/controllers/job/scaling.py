"""How many pods an unfinished Job should have, which to create or delete, and the backoff after failures.

The backoff is 10 s, doubled with each failure in a row, as in Kubernetes.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice

from h9s._pb import batch_pb2, core_pb2
from h9s.api.workloads import pods
from h9s.clock import seconds_of
from h9s.controllers.adoption import pod_for
from h9s.controllers.decision import earliest
from h9s.controllers.job.changes import JobChanges
from h9s.controllers.job.job_pods import JobPods
from h9s.controllers.job.job_spec import (
    FAILURE_COUNT_ANNOTATION,
    IGNORED_COUNT_ANNOTATION,
    INDEX_KEY,
    TRACKING_FINALIZER,
    completion_index,
    completions,
    has_limit_per_index,
    is_indexed,
    is_work_queue,
    parallelism,
    pod_labels,
    replaces_only_failed,
)
from h9s.controllers.replica_set.scale_down import pods_to_delete
from h9s.syntax import names
from h9s.syntax.completion_indexes import Indexes

DEFAULT_BACKOFF_SECONDS = 10.0
MAX_BACKOFF_SECONDS = 600.0
_MAX_DOUBLINGS = 10

_INDEX_VARIABLE = "JOB_COMPLETION_INDEX"


def backoff_after(failures: int, initial_seconds: float) -> float:
    """Return the seconds to wait after that many failures in a row."""
    if failures <= 0:
        return 0.0
    return float(min(initial_seconds * 2.0 ** min(failures - 1, _MAX_DOUBLINGS), MAX_BACKOFF_SECONDS))


def backoff_until(ended: Iterable[tuple[core_pb2.Pod, bool]], initial_seconds: float) -> float:
    """Return the end of the backoff, in seconds since 1970. `ended` are the terminated pods, each with
    whether it succeeded. A success resets the backoff."""
    failures_in_a_row, last_failure = 0, 0.0
    for at, succeeded in sorted((ended_at(pod), succeeded) for pod, succeeded in ended):
        failures_in_a_row, last_failure = (0, 0.0) if succeeded else (failures_in_a_row + 1, at)
    return last_failure + backoff_after(failures_in_a_row, initial_seconds)


def ended_at(pod: core_pb2.Pod) -> float:
    """Return when the pod terminated, as precisely as known, in seconds since 1970."""
    ends = [
        seconds_of(status.state.terminated.finished_at)
        for status in (*pod.status.container_statuses, *pod.status.init_container_statuses)
        if status.state.terminated.HasField("finished_at")
    ]
    if ends:
        return max(ends)
    metadata = pod.metadata
    if metadata.HasField("deletion_timestamp"):
        return seconds_of(metadata.deletion_timestamp) - metadata.deletion_grace_period_seconds
    changes = [seconds_of(condition.last_transition_time) for condition in pod.status.conditions]
    return max(changes, default=0.0) or seconds_of(metadata.creation_timestamp)


def new_pod(
    job: batch_pb2.Job, index: int | None = None, *, failures: int = 0, ignored: int = 0
) -> core_pb2.Pod:
    """Return a pod from the template, with the tracking finalizer. The apiserver generates its name.

    `index` is its completion index, which is set in an annotation, a label, the hostname and the variable
    JOB_COMPLETION_INDEX. `failures` and `ignored` say how often earlier pods have failed at this index:
    `failures` count towards the index's limit, and `ignored` ones do not.
    """
    name = job.metadata.name
    stem = name if index is None else names.joined(name, str(index), limit=names.LONGEST_STEM)
    pod = pod_for(job, job.spec.template, stem=stem)
    pod.metadata.labels.update(pod_labels(job))
    pod.metadata.finalizers.append(TRACKING_FINALIZER)
    if index is not None:
        _set_index(pod, index, names.joined(name, str(index)))
        if has_limit_per_index(job):
            pod.metadata.annotations[FAILURE_COUNT_ANNOTATION] = str(failures)
            if ignored:
                pod.metadata.annotations[IGNORED_COUNT_ANNOTATION] = str(ignored)
    return pod


def _set_index(pod: core_pb2.Pod, index: int, hostname: str) -> None:
    pod.metadata.annotations[INDEX_KEY] = str(index)
    pod.metadata.labels[INDEX_KEY] = str(index)
    if not pod.spec.hostname:
        pod.spec.hostname = hostname
    for container in (*pod.spec.init_containers, *pod.spec.containers):
        if all(variable.name != _INDEX_VARIABLE for variable in container.env):
            variable = container.env.add(name=_INDEX_VARIABLE)
            variable.value_from.field_ref.field_path = f"metadata.annotations['{INDEX_KEY}']"


def scale(changes: JobChanges, backoff_seconds: float, *, now: float, most: int | None) -> float | None:
    """Add to `changes` the pods to delete, or the pods to create (at most `most`, if given). Return the
    seconds until the backoff allows more pods, or None if there is no backoff to wait for."""
    job_pods = changes.job_pods
    surplus = _surplus(job_pods)
    if surplus:
        changes.delete(surplus)
        return None
    wanted = _desired_count(job_pods) - len(job_pods.active)
    if replaces_only_failed(job_pods.job):
        wanted -= len(job_pods.terminating)
    wanted = min(wanted, changes.capacity)
    if most is not None:
        wanted = min(wanted, most)
    if wanted <= 0:
        return None
    if has_limit_per_index(job_pods.job):
        return _create_indexes(changes, wanted, backoff_seconds, now)
    wait = backoff_until(_ended(job_pods), backoff_seconds) - now
    # A wait beyond the longest backoff means that a clock was ahead, and is ignored.
    if 0 < wait <= MAX_BACKOFF_SECONDS:
        return wait
    if is_indexed(job_pods.job):
        changes.create([new_pod(job_pods.job, index) for index in islice(_open_indexes(job_pods), wanted)])
    else:
        changes.create([new_pod(job_pods.job)] * wanted)
    return None


def _create_indexes(changes: JobChanges, wanted: int, backoff_seconds: float, now: float) -> float | None:
    """Create pods for the indexes that need one, each of which has its own backoff. Return the seconds until
    the next one is due. A failed pod is counted by the commit that replaces it."""
    job_pods = changes.job_pods
    new: list[core_pb2.Pod] = []
    wait: float | None = None
    for index in _open_indexes(job_pods):
        # A new pod may take two places in the commit: its own, and that of the failed pod that is counted
        # with it.
        if len(new) >= wanted or changes.capacity <= 2 * len(new):
            break
        failed_pod = job_pods.awaiting_replacement.get(index)
        failures, ignored = job_pods.failures_with(failed_pod) if failed_pod is not None else (0, 0)
        if failed_pod is not None:
            due = ended_at(failed_pod) + backoff_after(failures + ignored, backoff_seconds)
            if 0 < due - now <= MAX_BACKOFF_SECONDS:
                wait = earliest(wait, due - now)
                continue
            changes.count([failed_pod])
        new.append(new_pod(job_pods.job, index, failures=failures, ignored=ignored))
    changes.create(new)
    return wait


def _desired_count(job_pods: JobPods) -> int:
    """Return how many pods should be active, regardless of the backoff."""
    limit = parallelism(job_pods.job)
    if is_work_queue(job_pods.job):
        # Once a pod has succeeded, the work is done: the others terminate by themselves and are not replaced.
        return min(limit, len(job_pods.active)) if job_pods.succeeded_count else limit
    return min(limit, completions(job_pods.job) - job_pods.succeeded_count - job_pods.failed_indexes.count)


def _surplus(job_pods: JobPods) -> list[core_pb2.Pod]:
    """Return the active pods to delete: redundant ones first, then others in the order of a ReplicaSet's
    scale-down."""
    redundant = list(_redundant(job_pods)) if is_indexed(job_pods.job) else []
    uids = {pod.metadata.uid for pod in redundant}
    others = [pod for pod in job_pods.active if pod.metadata.uid not in uids]
    return redundant + pods_to_delete(others, max(len(others) - max(_desired_count(job_pods), 0), 0))


def _redundant(job_pods: JobPods) -> Iterable[core_pb2.Pod]:
    """Yield the pods whose index is invalid, finished, or taken by another pod."""
    done = job_pods.completed_indexes | job_pods.failed_indexes
    taken: set[int] = set()
    for pod in sorted(job_pods.active, key=_deletion_order):
        index = completion_index(pod)
        if index is None or index >= completions(job_pods.job) or index in done or index in taken:
            yield pod
        else:
            taken.add(index)


def _deletion_order(pod: core_pb2.Pod) -> tuple[bool, bool, int, str]:
    """Return the key that sorts the pods of one index. The pod with the lowest value stays."""
    metadata = pod.metadata
    return not pods.is_ready(pod), not pod.spec.node_name, metadata.creation_timestamp.seconds, metadata.name


def _open_indexes(job_pods: JobPods) -> Iterable[int]:
    """Return the indexes that need a pod, lowest first."""
    pods_with_index = (
        [*job_pods.active, *job_pods.terminating] if replaces_only_failed(job_pods.job) else job_pods.active
    )
    running = Indexes.of(index for pod in pods_with_index if (index := completion_index(pod)) is not None)
    return (running | job_pods.completed_indexes | job_pods.failed_indexes).missing(completions(job_pods.job))


def _ended(job_pods: JobPods) -> Iterable[tuple[core_pb2.Pod, bool]]:
    """Return the terminated pods, each with whether it has succeeded."""
    return ((pod, pod.status.phase == pods.SUCCEEDED) for pod in job_pods.held if pods.is_terminal(pod))
