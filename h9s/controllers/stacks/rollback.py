"""Takes back the update of a Deployment that asks for it, as Swarm's `failure_action: rollback` does.

Only an update that is under way can fail. A new pod keeps the update under way until it has been ready for
`minReadySeconds`, so that field says for how long a crash still causes a rollback.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Sequence
from typing import ClassVar

from h9s._pb import apps_pb2, core_pb2
from h9s._pb.image_pulls_pb2 import ImagePull
from h9s.api import conditions
from h9s.api.images import image_pins, image_pulls
from h9s.api.objects import controller_of, is_controlled_by
from h9s.api.stacks import stack_labels
from h9s.api.workloads import pods
from h9s.api.workloads.pod_templates import TEMPLATE_HASH_LABEL
from h9s.client import operations
from h9s.client.informer import Key, key_of
from h9s.controllers.controller import Controller, Watch, keys_of_old_and_new
from h9s.controllers.decision import NOTHING_TO_DO, Decision, EventNote
from h9s.controllers.deployment import image_holds, revisions, status

#: Reasons of containers that cannot start.
_STUCK = ("ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName", "CreateContainerError")


def decide(
    deployment: apps_pb2.Deployment, replica_sets: Sequence[apps_pb2.ReplicaSet], own: Iterable[core_pb2.Pod]
) -> Decision:
    """If the update has failed, restore the template of the previous revision.

    The same commit changes the annotation that asks for rollbacks from `on-failure` to `done: CAUSE`, so the
    rollback is not itself taken back. Nor is it after a deploy has renewed the annotation: no rollback
    returns to a revision that has failed. `own` are the pods of the ReplicaSets.
    """
    new = revisions.find_new(deployment, replica_sets)
    old = [each for each in replica_sets if each is not new]
    progress = conditions.get(deployment.status.conditions, status.PROGRESSING)
    if new is None or not old or progress is None:
        return NOTHING_TO_DO
    if not status.is_about(progress, new.metadata.name):
        # The condition is still about the rollout before.
        return NOTHING_TO_DO
    # The update is complete.
    if progress.reason == status.NEW_REPLICA_SET_AVAILABLE:
        return NOTHING_TO_DO
    previous = revisions.revision_of(max(old, key=revisions.revision_of))
    if deployment.metadata.annotations.get(stack_labels.ROLLBACK_FROM) == str(previous):
        return NOTHING_TO_DO
    problems = (problem for pod in own if is_controlled_by(pod, new) for problem in _problems(pod))
    cause, crashed_container = next(problems, ("", ""))
    if not cause and progress.reason != status.PROGRESS_DEADLINE_EXCEEDED:
        return NOTHING_TO_DO
    cause = cause or "its pods did not become ready in time"
    return _rollback(deployment, old, cause, crashed_container)


def _rollback(
    deployment: apps_pb2.Deployment,
    old: Sequence[apps_pb2.ReplicaSet],
    cause: str,
    crashed_container: str = "",
) -> Decision:
    """Return the decision that restores the template of the latest among the `old` ReplicaSets."""
    changed = returned_to(deployment, max(old, key=revisions.revision_of))
    changed.metadata.annotations.pop(stack_labels.ROLLBACK_ONCE, None)
    changed.metadata.annotations[stack_labels.ROLLBACK] = stack_labels.ROLLED_BACK + cause
    changed.metadata.annotations.pop(stack_labels.ROLLBACK_LOG, None)
    if crashed_container:
        changed.metadata.annotations[stack_labels.ROLLBACK_LOG] = crashed_container
    return Decision((operations.update(changed),), (EventNote(deployment, "Warning", "RolledBack", cause),))


def returned_to(deployment: apps_pb2.Deployment, earlier: apps_pb2.ReplicaSet) -> apps_pb2.Deployment:
    """Return the Deployment with the template of an earlier ReplicaSet. It notes the revision that has
    failed, unless the rollout had not begun."""
    changed = copy.deepcopy(deployment)
    changed.spec.template.CopyFrom(earlier.spec.template)
    changed.spec.template.metadata.labels.pop(TEMPLATE_HASH_LABEL, None)
    failed = deployment.metadata.annotations.get(revisions.REVISION_ANNOTATION)
    if failed and failed != str(revisions.revision_of(earlier)):
        changed.metadata.annotations[stack_labels.ROLLBACK_FROM] = failed
    return changed


def _problems(pod: core_pb2.Pod) -> Iterable[tuple[str, str]]:
    """Yield each cause for a rollback, with POD/CONTAINER if that container's log can explain it."""
    if not pods.is_active(pod):
        return
    for each in pod.status.container_statuses:
        if each.state.waiting.reason in _STUCK:
            yield each.state.waiting.message or each.state.waiting.reason, ""
        elif each.last_state.HasField("terminated"):
            cause = f"container {each.name} exited with code {each.last_state.terminated.exit_code}"
            yield cause, f"{pod.metadata.name}/{each.name}"


def _keys(deployment: apps_pb2.Deployment | None) -> Iterable[Key]:
    """Return the Deployment's key if it asks for a rollback on failure, and otherwise nothing."""
    if (
        deployment is None
        or deployment.metadata.annotations.get(stack_labels.ROLLBACK) != stack_labels.ON_FAILURE
    ):
        return ()
    return (key_of(deployment),)


class RollbackController(Controller[Key]):
    """Takes back the failed updates of Deployments that ask for it. Its keys are those of Deployments."""

    name: ClassVar[str] = "rollback"

    def watches(self) -> Sequence[Watch[Key]]:
        return (
            Watch(self._cluster.deployments, keys_of_old_and_new(_keys)),
            Watch(self._cluster.pods, keys_of_old_and_new(self._keys_of_pod)),
            Watch(self._cluster.cache.of(ImagePull), keys_of_old_and_new(image_holds.keys_of_pull)),
        )

    async def decide(self, key: Key) -> Decision:
        cluster = self._cluster
        deployment = cluster.deployments.get(*key)
        if deployment is None or not _keys(deployment):
            return NOTHING_TO_DO
        replica_sets = list(cluster.replica_sets_by_controller.get(deployment.metadata.uid))
        if pull := image_holds.awaited_pull(cluster, deployment, replica_sets):
            # The rollout has not begun, so there is no new pod that could fail.
            state, cause = image_pulls.standing_of(pull)
            return _rollback(deployment, replica_sets, cause) if state == image_pins.FAILED else NOTHING_TO_DO
        own = (pod for each in replica_sets for pod in cluster.pods_by_controller.get(each.metadata.uid))
        return decide(deployment, replica_sets, own)

    def _keys_of_pod(self, pod: core_pb2.Pod) -> Iterable[Key]:
        owner, namespace = controller_of(pod), pod.metadata.namespace
        replica_set = self._cluster.replica_sets.get(namespace, owner.name) if owner else None
        owner = controller_of(replica_set) if replica_set else None
        return _keys(self._cluster.deployments.get(namespace, owner.name)) if owner else ()
