"""The pods of a Job by state, and how many have succeeded and failed."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from h9s._pb import batch_pb2, core_pb2
from h9s.api.workloads import pods
from h9s.controllers.job.job_spec import (
    FAILURE_COUNT_ANNOTATION,
    IGNORED_COUNT_ANNOTATION,
    completion_index,
    completions,
    has_limit_per_index,
    is_indexed,
    is_tracked,
    replaces_only_failed,
)
from h9s.syntax import completion_indexes
from h9s.syntax.caches import cached_property
from h9s.syntax.completion_indexes import Indexes

FAIL_JOB = "FailJob"
FAIL_INDEX = "FailIndex"
IGNORE = "Ignore"
COUNT = "Count"


class PolicyAction(NamedTuple):
    """What to do about a failed pod, and a message with the reason if that fails the whole Job."""

    action: str
    message: str = ""


def action_for(job: batch_pb2.Job, pod: core_pb2.Pod) -> PolicyAction:
    """Return the action of the first rule of the Job's podFailurePolicy that matches, as in Kubernetes. By
    default the failure counts.

    Rules apply only to pods that have failed. A pod that was deleted before it could fail, for example with
    its node, has no exit codes: only rules about conditions apply to it.
    """
    has_failed = pod.status.phase == "Failed"
    if not has_failed and not pods.is_deleted_for_good(pod):
        return PolicyAction(COUNT)
    for index, rule in enumerate(job.spec.pod_failure_policy.rules):
        if not has_failed and rule.HasField("on_exit_codes"):
            continue
        reason = _reason(rule, pod)
        if reason:
            return PolicyAction(rule.action, f"{reason} matching {rule.action} rule at index {index}")
    return PolicyAction(COUNT)


def _reason(rule: batch_pb2.PodFailurePolicyRule, pod: core_pb2.Pod) -> str:
    """Return why the rule matches; "" if it does not."""
    name = f"{pod.metadata.namespace}/{pod.metadata.name}"
    if rule.HasField("on_exit_codes"):
        for status in _ended_badly(pod, rule.on_exit_codes.container_name):
            code = status.state.terminated.exit_code
            if (code in rule.on_exit_codes.values) == (rule.on_exit_codes.operator == "In"):
                return f"Container {status.name} for pod {name} failed with exit code {code}"
        return ""
    for pattern in rule.on_pod_conditions:
        for condition in pod.status.conditions:
            if condition.type == pattern.type and condition.status == (pattern.status or "True"):
                return f"Pod {name} has condition {condition.type}"
    return ""


def _ended_badly(pod: core_pb2.Pod, container: str) -> Iterable[core_pb2.ContainerStatus]:
    """Yield the containers that have failed: the named one, or with an empty name any."""
    for status in (*pod.status.container_statuses, *pod.status.init_container_statuses):
        named = not container or status.name == container
        if named and status.state.HasField("terminated") and status.state.terminated.exit_code:
            yield status


@dataclass(frozen=True)
class JobPods:
    """A Job and the pods that it controls, which are `held`.

    A pod that has ended is *tracked* (it has a finalizer) until the Job's status counts it. The totals here
    add such pods to the counts in the status.
    """

    job: batch_pb2.Job
    held: tuple[core_pb2.Pod, ...]

    @cached_property
    def active(self) -> list[core_pb2.Pod]:
        """The pods that are pending or running, and not being deleted."""
        return [pod for pod in self.held if pods.is_active(pod)]

    @cached_property
    def terminating(self) -> list[core_pb2.Pod]:
        """The pods that are being deleted and may still run."""
        return [pod for pod in self.held if is_terminating(pod)]

    @cached_property
    def succeeded(self) -> list[core_pb2.Pod]:
        """Pods that have succeeded and are not counted yet."""
        return [pod for pod in self.held if is_tracked(pod) and pod.status.phase == pods.SUCCEEDED]

    @cached_property
    def failed(self) -> list[core_pb2.Pod]:
        """Pods that have failed and are not counted yet."""
        return [pod for pod in self.held if is_tracked(pod) and self.has_failed(pod)]

    def has_failed(self, pod: core_pb2.Pod) -> bool:
        """Return whether the pod has failed, or is being deleted before it has succeeded."""
        if pods.is_terminal(pod) or not pod.metadata.HasField("deletion_timestamp"):
            return pod.status.phase == pods.FAILED
        # The pod is being deleted. If it is replaced only after it has terminated, it has not failed before
        # then.
        return not (replaces_only_failed(self.job) and is_terminating(pod))

    @cached_property
    def verdicts(self) -> dict[str, PolicyAction]:
        """The policy's actions for `failed`, by the pod's uid."""
        return {pod.metadata.uid: action_for(self.job, pod) for pod in self.failed}

    def counts(self, pod: core_pb2.Pod) -> bool:
        """Return whether the failure counts toward the backoff limit."""
        return self.verdicts[pod.metadata.uid].action != IGNORE

    # -- indexes

    @cached_property
    def completed_indexes(self) -> Indexes:
        """All indexes that have succeeded, without those that are now beyond `completions`."""
        known = completion_indexes.parse(self.job.status.completed_indexes, limit=completions(self.job))
        return known | Indexes.of(self._valid_indexes(self.succeeded))

    @cached_property
    def failed_indexes(self) -> Indexes:
        """All indexes that have failed and are not retried."""
        known = completion_indexes.parse(self.job.status.failed_indexes, limit=completions(self.job))
        final_failures = [pod for pod in self.failed if self._fails_its_index(pod)]
        return (known | Indexes.of(self._valid_indexes(final_failures))) - self.completed_indexes

    def _fails_its_index(self, pod: core_pb2.Pod) -> bool:
        if not has_limit_per_index(self.job):
            return False
        if self.verdicts[pod.metadata.uid].action == FAIL_INDEX:
            return True
        return self.failures_with(pod)[0] > self.job.spec.backoff_limit_per_index

    def failures_with(self, pod: core_pb2.Pod) -> tuple[int, int]:
        """Return how often the pod's index has failed, including this pod: failures that count, and ignored
        ones."""
        annotations = pod.metadata.annotations
        failures = _number(annotations.get(FAILURE_COUNT_ANNOTATION))
        ignored = _number(annotations.get(IGNORED_COUNT_ANNOTATION))
        return (failures + 1, ignored) if self.counts(pod) else (failures, ignored + 1)

    @cached_property
    def awaiting_replacement(self) -> dict[int, core_pb2.Pod]:
        """For each index that waits for a new pod, its last failed pod. The annotations of that pod say how
        often the index has failed, so it stays uncounted until it is replaced. The result is empty unless
        each index has its own limit."""
        if not has_limit_per_index(self.job):
            return {}
        settled = self.completed_indexes | self.failed_indexes
        by_index: dict[int, core_pb2.Pod] = {}
        for pod in self.failed:
            index = completion_index(pod)
            if index is None or index in settled or index >= completions(self.job):
                continue
            if index not in by_index or self.failures_with(pod) > self.failures_with(by_index[index]):
                by_index[index] = pod
        for index in self._valid_indexes(self.active):
            by_index.pop(index, None)
        return by_index

    def _valid_indexes(self, members: Iterable[core_pb2.Pod]) -> Iterable[int]:
        limit = completions(self.job)
        return (index for pod in members if (index := completion_index(pod)) is not None and index < limit)

    # -- totals

    @cached_property
    def succeeded_count(self) -> int:
        """How many pods have succeeded so far; each index counts once."""
        if is_indexed(self.job):
            return self.completed_indexes.count
        return self.job.status.succeeded + len(self.succeeded)

    @cached_property
    def failed_count(self) -> int:
        """How many pods have failed so far."""
        return self.job.status.failed + sum(map(self.counts, self.failed))


def is_terminating(pod: core_pb2.Pod) -> bool:
    """Return whether the pod is being deleted and its howbelet has not yet reported that it has
    terminated."""
    metadata = pod.metadata
    return (
        metadata.HasField("deletion_timestamp")
        and metadata.deletion_grace_period_seconds > 0
        and not pods.is_terminal(pod)
    )


def has_run(pod: core_pb2.Pod) -> bool:
    """Return whether the pod's howbelet has reported that one of its containers has started."""
    return any(
        state.HasField("running") or state.HasField("terminated")
        for status in (*pod.status.init_container_statuses, *pod.status.container_statuses)
        for state in (status.state, status.last_state)
    )


def restarts(active: Sequence[core_pb2.Pod]) -> int:
    """Return how often the containers of these pods have restarted."""
    return sum(
        status.restart_count
        for pod in active
        for status in (*pod.status.init_container_statuses, *pod.status.container_statuses)
    )


def _number(text: str | None) -> int:
    """Return the count in an annotation, or 0 if it is missing, not a number or too long."""
    return int(text) if text and text.isdecimal() and len(text) < 10 else 0
