"""Reads a Job's spec, with Kubernetes' defaults for fields that are not set, and the labels of its pods."""

from __future__ import annotations

from h9s._pb import batch_pb2, core_pb2
from h9s.api import conditions
from h9s.api.labels import Selector
from h9s.api.objects import controller_of

TRACKING_FINALIZER = "batch.kubernetes.io/job-tracking"
INDEX_KEY = "batch.kubernetes.io/job-completion-index"
FAILURE_COUNT_ANNOTATION = "batch.kubernetes.io/job-index-failure-count"
IGNORED_COUNT_ANNOTATION = "batch.kubernetes.io/job-index-ignored-failure-count"
UID_LABELS = ("batch.kubernetes.io/controller-uid", "controller-uid")
NAME_LABELS = ("batch.kubernetes.io/job-name", "job-name")

COMPLETE = "Complete"
FAILED = "Failed"
SUSPENDED = "Suspended"
FAILURE_TARGET = "FailureTarget"
SUCCESS_CRITERIA_MET = "SuccessCriteriaMet"

_OWN_MANAGER = "kubernetes.io/job-controller"
_DEFAULT_BACKOFF_LIMIT = 6


def selector_of(job: batch_pb2.Job) -> Selector:
    """Return the Job's selector; by default it matches the label with the Job's uid."""
    if job.spec.selector.match_labels or job.spec.selector.match_expressions:
        return Selector.from_label_selector(job.spec.selector)
    return Selector.from_spec({UID_LABELS[0]: job.metadata.uid})


def pod_labels(job: batch_pb2.Job) -> dict[str, str]:
    """Return the labels of the Job's pods in addition to those of the template."""
    if job.spec.manual_selector:
        return dict.fromkeys(NAME_LABELS, job.metadata.name)
    return dict.fromkeys(UID_LABELS, job.metadata.uid) | dict.fromkeys(NAME_LABELS, job.metadata.name)


def is_managed_elsewhere(job: batch_pb2.Job) -> bool:
    """Return whether `managedBy` names another controller."""
    return job.spec.managed_by not in ("", _OWN_MANAGER)


def is_indexed(job: batch_pb2.Job) -> bool:
    """Return whether each completion has an index."""
    return job.spec.completion_mode == "Indexed"


def is_work_queue(job: batch_pb2.Job) -> bool:
    """Return whether the Job is a work queue: `parallelism` is set and `completions` is not. Its pods find
    out among themselves when the work is done."""
    return not job.spec.HasField("completions") and job.spec.HasField("parallelism")


def completions(job: batch_pb2.Job) -> int:
    """Return how many pods must succeed. The result is not valid for a work queue."""
    return job.spec.completions if job.spec.HasField("completions") else 1


def parallelism(job: batch_pb2.Job) -> int:
    """Return how many pods may run at a time."""
    return job.spec.parallelism if job.spec.HasField("parallelism") else 1


def backoff_limit(job: batch_pb2.Job) -> int | None:
    """Return how many pods may fail; None for any number, because each index has its own limit."""
    if job.spec.HasField("backoff_limit"):
        return job.spec.backoff_limit
    return None if has_limit_per_index(job) else _DEFAULT_BACKOFF_LIMIT


def has_limit_per_index(job: batch_pb2.Job) -> bool:
    """Return whether each index has its own backoff limit."""
    return is_indexed(job) and job.spec.HasField("backoff_limit_per_index")


def replaces_only_failed(job: batch_pb2.Job) -> bool:
    """Return whether a pod that is being deleted is replaced only after it has terminated."""
    return job.spec.pod_replacement_policy == "Failed" or job.spec.HasField("pod_failure_policy")


def is_finished(job: batch_pb2.Job) -> bool:
    """Return whether the Job has completed or failed."""
    return any(conditions.is_true(job.status.conditions, kind) for kind in (COMPLETE, FAILED))


def is_suspended(job: batch_pb2.Job) -> bool:
    """Return whether the Job's status says that it is suspended."""
    return conditions.is_true(job.status.conditions, SUSPENDED)


def is_tracked(pod: core_pb2.Pod) -> bool:
    """Return whether the pod has the tracking finalizer: it is not counted yet."""
    return TRACKING_FINALIZER in pod.metadata.finalizers


def job_key_of(pod: core_pb2.Pod) -> tuple[str, str] | None:
    """Return the namespace and name of the Job that controls the pod. The name is empty for a tracked pod
    without a Job. For all other pods, return None."""
    controller = controller_of(pod)
    if controller is not None and controller.kind == "Job":
        return pod.metadata.namespace, controller.name
    return (pod.metadata.namespace, "") if is_tracked(pod) else None


def completion_index(pod: core_pb2.Pod) -> int | None:
    """Return the pod's completion index; None if it has none."""
    text = pod.metadata.annotations.get(INDEX_KEY) or ""
    return int(text) if text.isdecimal() and len(text) < 10 else None
