"""Judges whether the update that a checkpoint was taken for is up, or has failed.

Only the services that the update gave new pods are judged. A failure can make data go back, so it must be the
update's own, and not that of a machine:

- A task has failed, or `failure_action: rollback` has taken a service back.
- A container has crashed repeatedly, and last did so while all other services were ready.
- A rollout has passed its deadline, and no task is running that it might be waiting for.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from h9s._pb.apps_pb2 import DaemonSet, Deployment
from h9s._pb.batch_pb2 import Job
from h9s._pb.core_pb2 import Pod
from h9s._pb.snapshot_groups_pb2 import SnapshotGroup
from h9s.api import conditions
from h9s.api.kinds import ApiObject
from h9s.api.objects import is_controlled_by
from h9s.api.stacks import stack_labels
from h9s.api.stacks.stopped_services import is_stopped
from h9s.api.workloads import pods
from h9s.api.workloads.pod_templates import template_hash
from h9s.controllers.cluster import Cluster, stack_keys
from h9s.controllers.deployment import status

#: The containers of an update that is up have run for this long.
STEADY_SECONDS = 30.0
#: A container that has been restarted this often, and has crashed again, crashes repeatedly.
_RESTARTS = 2


class Failure(NamedTuple):
    """Why an update has failed. `log` is POD/CONTAINER if that container's log can explain it."""

    service: str
    cause: str
    log: str = ""


@dataclass(frozen=True)
class UpdatedStack:
    """The objects of a stack, and the services that its update has renewed."""

    services: Collection[str]
    deployments: Sequence[Deployment]
    daemon_sets: Sequence[DaemonSet]
    jobs: Sequence[Job]
    pods: Sequence[Pod]

    def is_renewed(self, obj: ApiObject) -> bool:
        """Return whether a workload or pod belongs to one of the update's services."""
        return service_of(obj) in self.services and not obj.metadata.HasField("deletion_timestamp")

    @property
    def has_running_task(self) -> bool:
        """Whether a task of the update that is meant to end has not ended yet."""
        return any(self.is_renewed(job) and job.status.active and not _is_one_off(job) for job in self.jobs)


def updated_stack(cluster: Cluster, checkpoint: SnapshotGroup) -> UpdatedStack:
    """Return the stack of a checkpoint, from the cache."""
    [key] = stack_keys(checkpoint)
    return UpdatedStack(
        set(checkpoint.spec.checkpoint.services),
        cluster.deployments_by_stack.get(key),
        cluster.daemon_sets_by_stack.get(key),
        cluster.jobs_by_stack.get(key),
        cluster.pods_by_stack.get(key),
    )


def template_hashes(stack: UpdatedStack) -> dict[str, str]:
    """Return a hash of the template of each of the update's services."""
    workloads: list[Deployment | DaemonSet | Job] = [*stack.deployments, *stack.daemon_sets, *stack.jobs]
    return {service_of(it): template_hash(it.spec.template) for it in workloads if stack.is_renewed(it)}


def was_changed_since(stack: UpdatedStack, hashes: Mapping[str, str]) -> bool:
    """Return whether a later change has replaced or removed one of the update's services. What the stack does
    then says nothing about the update. The cluster's own rollback is no such change."""
    current = template_hashes(stack)
    rolled_back = {service_of(it) for it in stack.deployments if stack_labels.is_rolled_back(it.metadata)}
    return any(current.get(name) != value and name not in rolled_back for name, value in hashes.items())


def service_of(obj: ApiObject) -> str:
    """Return the service that a workload or pod belongs to."""
    return obj.metadata.labels.get(stack_labels.SERVICE_LABEL, "")


def failure_of(stack: UpdatedStack) -> Failure | None:
    """Return why the update has failed, or None if it has not."""
    for job in filter(stack.is_renewed, stack.jobs):
        if conditions.is_true(job.status.conditions, "Failed"):
            return _failure_of_job(job, stack.pods)
    for deployment in filter(stack.is_renewed, stack.deployments):
        if stack_labels.is_rolled_back(deployment.metadata):
            annotations = deployment.metadata.annotations
            cause = annotations[stack_labels.ROLLBACK].removeprefix(stack_labels.ROLLED_BACK)
            return Failure(service_of(deployment), cause, annotations.get(stack_labels.ROLLBACK_LOG, ""))
    if crash := _repeated_crash(stack):
        return crash
    for deployment in filter(stack.is_renewed, stack.deployments):
        progress = conditions.get(deployment.status.conditions, status.PROGRESSING)
        is_late = progress is not None and progress.reason == status.PROGRESS_DEADLINE_EXCEEDED
        has_excuse = stack.has_running_task or _others_ready_since(stack) is None
        if is_late and deployment.status.updated_replicas and not has_excuse:
            return Failure(service_of(deployment), "its pods did not become ready in time")
    return None


def _failure_of_job(job: Job, all_pods: Sequence[Pod]) -> Failure:
    for pod in all_pods:
        for container in pod.status.container_statuses if is_controlled_by(pod, job) else ():
            if code := container.state.terminated.exit_code:
                log = f"{pod.metadata.name}/{container.name}"
                return Failure(service_of(job), f"it exited with code {code}", log)
    return Failure(service_of(job), "it has failed")


def _repeated_crash(stack: UpdatedStack) -> Failure | None:
    ready_since = _others_ready_since(stack)
    if ready_since is None or stack.has_running_task:
        return None
    for pod in filter(stack.is_renewed, stack.pods):
        for container in pod.status.container_statuses if pods.is_active(pod) else ():
            last = container.last_state.terminated
            is_waiting = container.state.HasField("waiting") and container.restart_count >= _RESTARTS
            if is_waiting and last.exit_code and last.started_at.seconds >= ready_since:
                cause = f"container {container.name} keeps exiting with code {last.exit_code}"
                return Failure(service_of(pod), cause, f"{pod.metadata.name}/{container.name}")
    return None


def _others_ready_since(stack: UpdatedStack) -> int | None:
    """Return since when the services that the update has left alone are all ready. Return None if one is not,
    or if a machine of the stack is down."""
    if any(
        pods.is_on_lost_node(pod) and not pod.metadata.HasField("deletion_timestamp") for pod in stack.pods
    ):
        return None
    since = 0
    for pod in stack.pods:
        if stack.is_renewed(pod) or not pods.is_active(pod):
            continue
        ready = conditions.get(pod.status.conditions, "Ready")
        if ready is None or ready.status != "True":
            return None
        since = max(since, ready.last_transition_time.seconds)
    return since


def seconds_until_up(stack: UpdatedStack, now: float) -> float | None:
    """Return how much longer the update must stay as it is to be up, or None if it has not come that far."""
    for deployment in filter(stack.is_renewed, stack.deployments):
        is_taken_back = stack_labels.is_rolled_back(deployment.metadata) or is_stopped(deployment)
        if is_taken_back or not status.is_complete(deployment, deployment.status):
            return None
    for daemon_set in filter(stack.is_renewed, stack.daemon_sets):
        counts = daemon_set.status
        is_current = counts.observed_generation >= daemon_set.metadata.generation
        if not is_current or counts.updated_number_scheduled < counts.desired_number_scheduled:
            return None
    for job in filter(stack.is_renewed, stack.jobs):
        if not (
            conditions.is_true(job.status.conditions, "Complete") or (_is_one_off(job) and job.status.ready)
        ):
            return None
    started = 0
    for pod in filter(stack.is_renewed, stack.pods):
        if not pods.is_active(pod):
            continue
        if not pods.is_ready(pod):
            return None
        started = max(
            started, *(each.state.running.started_at.seconds for each in pod.status.container_statuses), 0
        )
    return max(started + STEADY_SECONDS - now, 0)


def _is_one_off(job: Job) -> bool:
    """A one-off service may be a server, which never completes."""
    return job.metadata.annotations.get(stack_labels.MODE) == "one-off"
