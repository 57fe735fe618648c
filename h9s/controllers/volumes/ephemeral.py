"""Creates the claims of pods' ephemeral volumes. They are deleted with their pod."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import ClassVar

from h9s._pb import core_pb2, volumes_pb2
from h9s.api.objects import is_controlled_by
from h9s.api.volumes import storage
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.client.informer import Index, Key, key_of
from h9s.controllers.adoption import metadata_for
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller, Watch
from h9s.controllers.decision import NOTHING_TO_DO, Decision, EventNote


def decide(pod: core_pb2.Pod, claims: Mapping[str, volumes_pb2.PersistentVolumeClaim]) -> Decision:
    """Create the missing claims of a pod's ephemeral volumes. `claims` are the pod's claims that exist, by
    name."""
    if not pods.is_active(pod):
        return Decision()
    changes, event_notes = [], []
    for volume in pod.spec.volumes:
        if not volume.HasField("ephemeral"):
            continue
        name = storage.ephemeral_claim_name(pod, volume)
        found = claims.get(name)
        if found is None:
            changes.append(operations.create(_claim(pod, volume, name)))
        elif not is_controlled_by(found, pod):
            message = f"PVC {name!r} was not created for the pod"
            event_notes.append(EventNote(pod, "Warning", "FailedBinding", message))
    if not changes:
        return Decision((), tuple(event_notes))
    return Decision((operations.check(pod, uid=pod.metadata.uid), *changes), tuple(event_notes))


def _claim(pod: core_pb2.Pod, volume: volumes_pb2.Volume, name: str) -> volumes_pb2.PersistentVolumeClaim:
    template = volume.ephemeral.volume_claim_template
    metadata = metadata_for(pod, template.metadata, name=name)
    return volumes_pb2.PersistentVolumeClaim(metadata=metadata, spec=template.spec)


class EphemeralVolumeController(Controller[Key]):
    """Creates the claims of pods' ephemeral volumes. Its keys are those of pods."""

    name: ClassVar[str] = "ephemeralvolume"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._pods_by_claim = Index(cluster.pods, _ephemeral_claims)

    def watches(self) -> Sequence[Watch[Key]]:
        return (
            Watch(self._cluster.pods, _keys_of_pod),
            Watch(self._cluster.claims, self._keys_of_claim),
        )

    async def decide(self, key: Key) -> Decision:
        pod = self._cluster.pods.get(*key)
        if pod is None or not self._cluster.is_active_namespace(pod.metadata.namespace):
            return NOTHING_TO_DO
        found = {
            name: claim
            for name in storage.claim_names(pod)
            if (claim := self._cluster.claims.get(pod.metadata.namespace, name)) is not None
        }
        return decide(pod, found)

    def _keys_of_claim(
        self,
        old: volumes_pb2.PersistentVolumeClaim | None,
        new: volumes_pb2.PersistentVolumeClaim | None,
    ) -> Iterable[Key]:
        """If a claim was deleted, return the pods whose ephemeral volume needs a claim of that name."""
        if new is not None or old is None:
            return ()
        return [key_of(pod) for pod in self._pods_by_claim.get(key_of(old))]


def _ephemeral_claims(pod: core_pb2.Pod) -> Iterable[Key]:
    return [
        (pod.metadata.namespace, storage.ephemeral_claim_name(pod, volume))
        for volume in pod.spec.volumes
        if volume.HasField("ephemeral")
    ]


def _keys_of_pod(old: core_pb2.Pod | None, new: core_pb2.Pod | None) -> Iterable[Key]:
    """Return a pod with ephemeral volumes that is created or deleted."""
    if old is not None and new is not None and old.metadata.uid == new.metadata.uid:
        return ()
    return [key_of(pod) for pod in (old, new) if pod is not None and _ephemeral_claims(pod)]
