"""The watches and views of the StatefulSet controller."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import ClassVar

from h9s._pb import apps_pb2, volumes_pb2
from h9s.client.informer import Index, Key
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Watch, keys_of_old_and_new, watch_own
from h9s.controllers.controller_revisions import new_revision
from h9s.controllers.decision import NOTHING_TO_DO, Decision
from h9s.controllers.stateful_set import identity
from h9s.controllers.stateful_set.decide import ObservedStatefulSet, decide
from h9s.controllers.workloads import WorkloadController


class StatefulSetController(WorkloadController):
    """Keeps the pods and claims of StatefulSets. Its keys are those of StatefulSets."""

    name: ClassVar[str] = "statefulset"
    events_on = apps_pb2.StatefulSet

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        #: A claim's stem is its name without the pod's ordinal at the end.
        self._claims_by_stem = Index(cluster.claims, _stem)

    def watches(self) -> Sequence[Watch[Key]]:
        cluster = self._cluster
        return (
            watch_own(cluster.stateful_sets),
            Watch(cluster.pods, keys_of_old_and_new(self._keys_of_part)),
            Watch(cluster.controller_revisions, keys_of_old_and_new(self._keys_of_part)),
            Watch(cluster.claims, keys_of_old_and_new(self._keys_of_claim)),
            # Refused pods are tried again when a quota may admit more, or a service account is new.
            *self._watch_obstacles(_is_short),
        )

    async def decide(self, key: Key) -> Decision:
        cluster = self._cluster
        stateful_set = cluster.stateful_sets.get(*key)
        if stateful_set is None:
            return NOTHING_TO_DO
        # Only the name is needed, which does not depend on the revision's number.
        next_name = new_revision(stateful_set, 0).metadata.name
        return decide(
            ObservedStatefulSet(
                stateful_set=stateful_set,
                pods=cluster.pods_by_controller.candidates(stateful_set),
                revisions=cluster.controller_revisions_by_controller.candidates(
                    stateful_set, next_name=next_name
                ),
                claims=self._claims(stateful_set),
                now=self._clock.wall(),
                namespace_active=cluster.is_active_namespace(key[0]),
            )
        )

    def _claims(self, stateful_set: apps_pb2.StatefulSet) -> dict[str, volumes_pb2.PersistentVolumeClaim]:
        """Return all claims whose names match the StatefulSet's claim templates, with any ordinal."""
        namespace = stateful_set.metadata.namespace
        return {
            claim.metadata.name: claim
            for stem in identity.claim_stems(stateful_set)
            for claim in self._claims_by_stem.get((namespace, stem))
        }

    def _keys_of_claim(self, claim: volumes_pb2.PersistentVolumeClaim) -> Iterable[Key]:
        """Return the StatefulSet that the claim's name matches. Most claims match none."""
        return self._keys_in(
            claim.metadata.namespace,
            lambda each: any(
                identity.ordinal_in(claim.metadata.name, stem) is not None
                for stem in identity.claim_stems(each)
            ),
        )


def _stem(claim: volumes_pb2.PersistentVolumeClaim) -> Iterable[tuple[str, str]]:
    """Return the claim's namespace and its name without the ordinal, if the name ends with one."""
    found = identity.numbered(claim.metadata.name)
    return ((claim.metadata.namespace, found[0]),) if found is not None else ()


def _is_short(stateful_set: apps_pb2.StatefulSet) -> bool:
    """Return whether the StatefulSet has fewer pods than it should."""
    return stateful_set.status.replicas < stateful_set.spec.replicas
