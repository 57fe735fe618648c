"""Claims, volumes and storage classes for the scheduler, and which claims are used by pods that have a
node."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Any

from h9s._pb import volumes_pb2
from h9s.placement.volume_binding import UNCLAIMED, ClaimKey, PodClaims, StorageObjects, claim_ref_of

CLASSES = (volumes_pb2.PersistentVolumeClaim, volumes_pb2.PersistentVolume, volumes_pb2.StorageClass)


class StorageCache:
    """The claims, volumes and storage classes, and the pods that use each claim. It must be told of each
    change, in order."""

    def __init__(self) -> None:
        self._claims: dict[ClaimKey, volumes_pb2.PersistentVolumeClaim] = {}
        self._volumes: dict[str, volumes_pb2.PersistentVolume] = {}
        self._classes: dict[str, volumes_pb2.StorageClass] = {}
        self._volumes_by_claim: defaultdict[ClaimKey, dict[str, volumes_pb2.PersistentVolume]] = defaultdict(
            dict
        )
        #: A view of this cache: always current.
        self.objects = StorageObjects(self._claims, self._volumes, self._classes, self._volumes_by_claim)
        #: By claim: the node of each assigned pod that uses it. Pods and claims both have the key (namespace,
        #: name), so `ClaimKey` serves for both.
        self._pods: defaultdict[ClaimKey, dict[ClaimKey, str]] = defaultdict(dict)

    def observe(self, old: Any, new: Any) -> None:
        """Note that an object of one of `CLASSES` has been created, changed or deleted."""
        obj = old if new is None else new
        metadata = obj.metadata
        objects: Any
        key: Any
        if isinstance(obj, volumes_pb2.PersistentVolumeClaim):
            objects, key = self._claims, (metadata.namespace, metadata.name)
        elif isinstance(obj, volumes_pb2.PersistentVolume):
            objects, key = self._volumes, metadata.name
            self._index_volume(self._volumes.get(obj.metadata.name), new)
        else:
            objects, key = self._classes, metadata.name
        if new is None:
            objects.pop(key, None)
        else:
            objects[key] = new

    def _index_volume(
        self, old: volumes_pb2.PersistentVolume | None, new: volumes_pb2.PersistentVolume | None
    ) -> None:
        if old is not None:
            volumes = self._volumes_by_claim[claim_ref_of(old)]
            volumes.pop(old.metadata.name, None)
            if not volumes:
                del self._volumes_by_claim[claim_ref_of(old)]
        if new is not None:
            self._volumes_by_claim[claim_ref_of(new)][new.metadata.name] = new

    def add_pod(self, pod: ClaimKey, claims: PodClaims, node: str) -> None:
        """Note that a pod with these claims has been assigned to a node."""
        for claim in claims.claims:
            self._pods[claim][pod] = node

    def remove_pod(self, pod: ClaimKey, claims: PodClaims) -> None:
        """Note that the pod has no node any more."""
        for claim in claims.claims:
            self._pods[claim].pop(pod, None)
            if not self._pods[claim]:
                del self._pods[claim]

    def nodes_using(self, claim: ClaimKey) -> Iterable[str]:
        """Return the nodes of the pods that use the claim."""
        return self._pods.get(claim, {}).values()

    def pods_using(self, claim: ClaimKey) -> Mapping[ClaimKey, str]:
        """Return the pods that use the claim, each with its node."""
        return self._pods.get(claim, {})


def is_relevant(obj: Any, claims: PodClaims) -> bool:
    """Return whether a change of the object may make a pod with these claims fit."""
    if isinstance(obj, volumes_pb2.PersistentVolumeClaim):
        return (obj.metadata.namespace, obj.metadata.name) in claims.claims
    if isinstance(obj, volumes_pb2.PersistentVolume):
        return claim_ref_of(obj) == UNCLAIMED or claim_ref_of(obj) in claims.claims
    return True
