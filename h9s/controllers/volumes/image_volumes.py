"""Creates the claim for an image's VOLUMEs when a howbelet asks for it, and deletes the pod that asked.

That pod has not started the container yet. Admission adds the claim to the pod that replaces it.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import ClassVar

from h9s._pb import core_pb2, meta_pb2
from h9s.api import previous_release
from h9s.api.objects import controller_of
from h9s.api.stacks import stack_volumes
from h9s.api.stacks.stack_labels import LOCALHOST_GROUP, STACK_LABEL
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.client.informer import Key, key_of
from h9s.controllers.controller import Controller, Watch
from h9s.controllers.decision import NOTHING_TO_DO, Decision
from h9s.controllers.job.changes import without_tracking_finalizer
from h9s.controllers.job.job_spec import is_tracked


def decide(pod: core_pb2.Pod, *, has_claim: bool, neighbors: Iterable[core_pb2.Pod] = ()) -> Decision:
    """Return one commit that creates the claim if it is missing, and deletes the pod.

    `neighbors` has the pods of its namespace. Those of its localhost group need a new claim too.
    """
    if not (folders := _wanted(pod)):
        return NOTHING_TO_DO
    metadata = meta_pb2.ObjectMeta(
        name=pod.metadata.annotations[stack_volumes.IMAGE_VOLUMES],
        namespace=pod.metadata.namespace,
        labels={STACK_LABEL: pod.metadata.labels[STACK_LABEL]},
        annotations={stack_volumes.UNNAMED: "\n".join(folders)},
    )
    changes = [] if has_claim else [operations.create(stack_volumes.new_claim(metadata))]
    changes.append(operations.delete_unchanged(pod))
    if is_tracked(pod):
        # Its Job must not count it as failed.
        changes.append(operations.update(without_tracking_finalizer(pod)))
    if not has_claim:
        changes += [operations.delete(other) for other in neighbors if _is_companion(other, pod)]
    return Decision(tuple(changes))


def _is_companion(other: core_pb2.Pod, pod: core_pb2.Pod) -> bool:
    """Return whether `other` is a lasting pod that has to stay on one machine with this one."""
    group, owner = pod.metadata.labels.get(LOCALHOST_GROUP), controller_of(other)
    if not group or other.metadata.labels.get(LOCALHOST_GROUP) != group:
        return False
    is_another = other.metadata.uid != pod.metadata.uid
    return is_another and pods.is_active(other) and owner is not None and owner.kind == "ReplicaSet"


def _wanted(pod: core_pb2.Pod) -> list[str]:
    """Return the folders in the claim that the pod's containers wait for. The list is empty if the pod has
    the claim already, or if no controller would replace the pod after its deletion."""
    claim = pod.metadata.annotations.get(stack_volumes.IMAGE_VOLUMES)
    if not claim or STACK_LABEL not in pod.metadata.labels or stack_volumes.volume_of_claim(pod.spec, claim):
        return []
    if not pods.is_active(pod) or controller_of(pod) is None:
        return []
    return [
        stack_volumes.folder_in_claim(status.name, path)
        for status in pods.container_statuses(pod.status)
        if status.state.waiting.reason == stack_volumes.NEEDS_CLAIM
        # A howbelet of the previous release does not set `volume_paths`.
        for path in status.state.waiting.volume_paths or previous_release.volume_paths(status.state.waiting)
    ]


class ImageVolumeController(Controller[Key]):
    """Creates the claims for images' VOLUMEs. Its keys are those of pods."""

    name: ClassVar[str] = "image-volume"

    def watches(self) -> Sequence[Watch[Key]]:
        return (Watch(self._cluster.pods, _keys_of_pod),)

    async def decide(self, key: Key) -> Decision:
        pod = self._cluster.pods.get(*key)
        if pod is None or not self._cluster.is_active_namespace(pod.metadata.namespace):
            return NOTHING_TO_DO
        claim = pod.metadata.annotations.get(stack_volumes.IMAGE_VOLUMES, "")
        has_claim = self._cluster.claims.get(pod.metadata.namespace, claim) is not None
        neighbors = self._cluster.pods_by_namespace.get(pod.metadata.namespace)
        return decide(pod, has_claim=has_claim, neighbors=neighbors)


def _keys_of_pod(_: core_pb2.Pod | None, new: core_pb2.Pod | None) -> Iterable[Key]:
    return [key_of(new)] if new is not None and _wanted(new) else ()
