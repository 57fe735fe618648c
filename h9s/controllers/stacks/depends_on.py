"""Lets the pods of a stack be scheduled when the services that they depend on are started, healthy or done.

A pod that waits has a scheduling gate, which keeps the scheduler from placing it. This controller lets the
pod through by removing the gate.

As in Compose, this orders a start and nothing later: once a pod of a workload's revision was let through,
those that replace it or are added do not wait. So a lost machine holds up only the pods that need it.
"""

from __future__ import annotations

import copy
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import ClassVar, TypeAlias

from h9s._pb import apps_pb2, batch_pb2, core_pb2
from h9s.api import conditions
from h9s.api.kinds import ApiObject
from h9s.api.objects import eventual_controller_of
from h9s.api.stacks import stack_labels
from h9s.api.workloads import pods
from h9s.api.workloads.pod_templates import TEMPLATE_HASH_LABEL, template_hash
from h9s.client import operations
from h9s.controllers.cluster import Cluster, stack_keys
from h9s.controllers.controller import Controller, Watch, keys_of_old_and_new
from h9s.controllers.decision import Decision, EventNote, first_batch
from h9s.controllers.deployment.holds import Hold
from h9s.controllers.stacks import holds

#: Namespace and name of a stack.
StackKey: TypeAlias = tuple[str, str]

#: The words for each condition of a dependency, in events.
_WORDS = {
    stack_labels.STARTED: "has started",
    stack_labels.HEALTHY: "is healthy",
    stack_labels.COMPLETED: "has completed",
}


@dataclass(frozen=True)
class ObservedStack:
    """The objects of a stack. `reported` has what each waiting pod's last event said, by its uid."""

    pods: Sequence[core_pb2.Pod]
    deployments: Sequence[apps_pb2.Deployment]
    jobs: Sequence[batch_pb2.Job]
    reported: Mapping[str, str]
    #: Why the stack's update has not begun.
    hold: Hold | None = None


def decide(observed: ObservedStack) -> Decision:
    """Remove the gate of pods that need not wait; tell the others what they wait for, once."""
    # The revisions of which a pod was let through already. `dependencies` is empty once the gate is gone.
    started_revisions = {revision_of(pod) for pod in observed.pods if not stack_labels.dependencies(pod)}
    reasons: dict[tuple[str, str], str] = {}
    released, notes = [], []
    for pod in observed.pods:
        if not stack_labels.dependencies(pod) or not pods.is_active(pod):
            continue
        wanted = _awaited(observed, pod)
        reasons |= {each: _unmet(observed, *each) for each in wanted if each not in reasons}
        reason = next(filter(None, (reasons[each] for each in wanted)), "")
        if not reason or revision_of(pod) in started_revisions:
            released.append(pod)
        elif observed.reported.get(pod.metadata.uid) != reason:
            notes.append(EventNote(pod, "Normal", "WaitingForDependency", reason))
    if released:
        return Decision(tuple(operations.update(_without_gate(pod)) for pod in first_batch(released)))
    return Decision(event_notes=tuple(notes))


def _awaited(observed: ObservedStack, pod: core_pb2.Pod) -> list[tuple[str, str]]:
    """Return the pod's dependencies, without the tasks of another version, which will never complete."""
    ignored = {_service_of(job) for job in observed.jobs if _is_of_other_version(job, pod, observed)}
    return [each for each in stack_labels.dependencies(pod).items() if each[0] not in ignored]


def _is_of_other_version(job: batch_pb2.Job, pod: core_pb2.Pod, observed: ObservedStack) -> bool:
    is_job_taken_back = stack_labels.is_rolled_back(job.metadata)
    if observed.hold is not None:
        # After a hold has failed, what ran last runs again. The tasks that it holds are not its own.
        return observed.hold.has_failed and not (job.status.HasField("start_time") or is_job_taken_back)
    for deployment in observed.deployments:
        if _is_of(deployment, _service_of(pod)):
            # A pod of the version that has failed keeps waiting until it is deleted.
            current = template_hash(deployment.spec.template, deployment.status.collision_count)
            is_current = pod.metadata.labels.get(TEMPLATE_HASH_LABEL) == current
            return is_current and (is_job_taken_back or stack_labels.is_rolled_back(deployment.metadata))
    return False


def _service_of(obj: ApiObject) -> str:
    return obj.metadata.labels.get(stack_labels.SERVICE_LABEL, "")


def revision_of(pod: core_pb2.Pod) -> tuple[str, str]:
    """Return a value that is the same for all pods that a workload makes from one template."""
    owner = eventual_controller_of(pod)
    return (owner or pod.metadata).uid, pod.metadata.labels.get("controller-revision-hash", "")


def _unmet(observed: ObservedStack, service: str, condition: str) -> str:
    """Return why a pod with this dependency waits; "" if it does not."""
    waiting = f"waits until the service {service} {_WORDS.get(condition, condition)}"
    if jobs := [job for job in observed.jobs if _is_of(job, service)]:
        job = max(jobs, key=lambda each: each.metadata.creation_timestamp.ToNanoseconds())
        if conditions.is_true(job.status.conditions, "Complete"):
            return ""
        if conditions.is_true(job.status.conditions, "Failed"):
            failed = f"{waiting}, but its Job {job.metadata.name} has failed"
            return "" if condition == stack_labels.STARTED else failed
    for deployment in observed.deployments:
        is_current = deployment.status.observed_generation >= deployment.metadata.generation
        # Until the Deployment has a pod of its current template, its old pods may be about to go.
        is_settled = bool(observed.hold and observed.hold.has_failed)
        if _is_of(deployment, service) and not (
            is_settled or (is_current and deployment.status.updated_replicas)
        ):
            return waiting
        # A pod that has done its work and stays ended meets every condition.
        if _is_of(deployment, service) and stack_labels.ended_pods(deployment.status.conditions):
            return ""
    own = [pod for pod in observed.pods if _is_of(pod, service)]
    if condition == stack_labels.HEALTHY and any(map(pods.is_ready, own)):
        return ""
    return "" if condition == stack_labels.STARTED and any(map(_has_started, own)) else waiting


def _is_of(obj: ApiObject, service: str) -> bool:
    """Return whether the object belongs to this service of the stack, and is not being deleted."""
    metadata = obj.metadata
    return metadata.labels.get(stack_labels.SERVICE_LABEL) == service and not metadata.HasField(
        "deletion_timestamp"
    )


def _has_started(pod: core_pb2.Pod) -> bool:
    return any(
        status.state.HasField("running") or status.state.HasField("terminated") or status.restart_count
        for status in pod.status.container_statuses
    )


def _without_gate(pod: core_pb2.Pod) -> core_pb2.Pod:
    changed = copy.deepcopy(pod)
    del changed.spec.scheduling_gates[:]
    changed.spec.scheduling_gates.extend(
        g for g in pod.spec.scheduling_gates if g.name != stack_labels.DEPENDS_ON
    )
    return changed


class DependsOnController(Controller[StackKey]):
    """Removes the scheduling gates of pods whose dependencies are met. Its keys are those of stacks."""

    name: ClassVar[str] = "depends-on"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        #: For each stack: what the last event of each waiting pod said, by the pod's uid.
        self._reported: dict[StackKey, dict[str, str]] = {}

    def watches(self) -> Sequence[Watch[StackKey]]:
        cluster, keys = self._cluster, keys_of_old_and_new(stack_keys)
        watched = (cluster.pods, cluster.deployments, cluster.jobs, *holds.sources(cluster))
        return [Watch(each, keys) for each in watched]

    async def decide(self, key: StackKey) -> Decision:
        cluster = self._cluster
        found = cluster.pods_by_stack.get(key)
        waiting = {pod.metadata.uid for pod in found if stack_labels.dependencies(pod)}
        reported = {uid: text for uid, text in self._reported.pop(key, {}).items() if uid in waiting}
        decision = decide(
            ObservedStack(
                found,
                cluster.deployments_by_stack.get(key),
                cluster.jobs_by_stack.get(key),
                reported,
                holds.of_stack(cluster, key),
            )
        )
        if waiting:
            noted = {note.event_object.metadata.uid: note.message for note in decision.event_notes}
            self._reported[key] = reported | noted
        return decision
