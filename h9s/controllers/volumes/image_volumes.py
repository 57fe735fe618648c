"""Creates the claim for an image's VOLUMEs when a howbelet asks for it, and deletes the pod that asked.

That pod has not started the container yet. Admission adds the claim to the pod that replaces it.

The other pods of its localhost group lack the new claim. They stay, because a database among them may be
creating its files just then. Each is deleted only when the volume leaves its node, by a failover or a move.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import ClassVar

from h9s._pb import core_pb2, meta_pb2, volumes_pb2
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
from h9s.placement.node_affinity import matches_any
from h9s.placement.volume_matching import node_affinity_terms

#: Admission has seen a claim this long after its creation at the latest.
_LAG_SECONDS = 30


def decide(pod: core_pb2.Pod, *, has_claim: bool) -> Decision:
    """Return one commit that creates the claim if it is missing, and deletes the pod."""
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
    return Decision(tuple(changes))


def holds_group_back(
    pod: core_pb2.Pod,
    node: core_pb2.Node,
    claim: volumes_pb2.PersistentVolumeClaim,
    volume: volumes_pb2.PersistentVolume,
) -> bool:
    """Return whether the pod keeps its localhost group on a node that a companion's volume has left.

    Only a pod from before the claim can do that. Later pods have the claim, and leave together with it.
    """
    owner = controller_of(pod)
    if owner is None or owner.kind != "ReplicaSet" or not pods.is_active(pod):
        return False
    is_older = (
        pod.metadata.creation_timestamp.seconds <= claim.metadata.creation_timestamp.seconds + _LAG_SECONDS
    )
    if not is_older or stack_volumes.volume_of_claim(pod.spec, claim.metadata.name):
        return False
    terms = node_affinity_terms(volume)
    return terms is not None and not matches_any(terms, node.metadata.name, node.metadata.labels)


def _wanted(pod: core_pb2.Pod) -> list[str]:
    """Return the folders in the claim that the pod's containers wait for. The list is empty if the pod has
    the claim already, or if no controller would replace the pod after its deletion."""
    claim = pod.metadata.annotations.get(stack_volumes.IMAGE_VOLUMES)
    if not claim or STACK_LABEL not in pod.metadata.labels or stack_volumes.volume_of_claim(pod.spec, claim):
        return []
    if not pods.is_active(pod) or controller_of(pod) is None:
        return []
    return [
        stack_volumes.folder_in_claim(stack_volumes.owner_of_volumes(pod, status.name), path)
        for status in pods.container_statuses(pod.status)
        if status.state.waiting.reason == stack_volumes.NEEDS_CLAIM
        # A howbelet of the previous release does not set `volume_paths`.
        for path in status.state.waiting.volume_paths or previous_release.volume_paths(status.state.waiting)
    ]


class ImageVolumeController(Controller[Key]):
    """Creates the claims for images' VOLUMEs. Its keys are those of pods."""

    name: ClassVar[str] = "image-volume"

    def watches(self) -> Sequence[Watch[Key]]:
        return (
            Watch(self._cluster.pods, self._keys_of_pod),
            Watch(self._cluster.volumes, self._keys_of_volume),
        )

    async def decide(self, key: Key) -> Decision:
        pod = self._cluster.pods.get(*key)
        if pod is None or not self._cluster.is_active_namespace(pod.metadata.namespace):
            return NOTHING_TO_DO
        if self._holds_group_back(pod):
            return Decision((operations.delete(pod),))
        claim = pod.metadata.annotations.get(stack_volumes.IMAGE_VOLUMES, "")
        return decide(pod, has_claim=self._cluster.claims.get(pod.metadata.namespace, claim) is not None)

    def _holds_group_back(self, pod: core_pb2.Pod) -> bool:
        cluster = self._cluster
        node = cluster.nodes.get("", pod.spec.node_name)
        if node is None:
            return False
        for companion in self._group_of(pod):
            name = companion.metadata.annotations.get(stack_volumes.IMAGE_VOLUMES, "")
            claim = cluster.claims.get(pod.metadata.namespace, name)
            volume = cluster.volumes.get("", claim.spec.volume_name) if claim is not None else None
            if claim is not None and volume is not None and holds_group_back(pod, node, claim, volume):
                return True
        return False

    def _group_of(self, pod: core_pb2.Pod) -> list[core_pb2.Pod]:
        """Return the pods of the pod's localhost group, if it has one."""
        own = pod.metadata.labels
        if LOCALHOST_GROUP not in own:
            return []
        return [
            other
            for other in self._cluster.pods_by_namespace.get(pod.metadata.namespace)
            if all(other.metadata.labels.get(key) == own.get(key) for key in (STACK_LABEL, LOCALHOST_GROUP))
        ]

    def _keys_of_pod(self, _: core_pb2.Pod | None, new: core_pb2.Pod | None) -> Iterable[Key]:
        if new is None:
            return ()
        return [key_of(new)] if _wanted(new) else map(key_of, self._group_of(new))

    def _keys_of_volume(
        self, _: volumes_pb2.PersistentVolume | None, new: volumes_pb2.PersistentVolume | None
    ) -> Iterable[Key]:
        if new is None:
            return ()
        neighbors = self._cluster.pods_by_namespace.get(new.spec.claim_ref.namespace)
        return [key_of(pod) for pod in neighbors if LOCALHOST_GROUP in pod.metadata.labels]
