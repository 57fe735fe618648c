"""Deletes the pods that a claim has left behind when a restore moved it to another node.

Their owners make new ones, which are scheduled to the new volume. This is not part of the restore's commit,
because the scheduler may bind a pod to the old node before it has seen that commit.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Sequence
from typing import ClassVar

from h9s._pb import core_pb2, volumes_pb2
from h9s.api import conditions
from h9s.api.volumes import replication, storage
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.client.informer import Key, key_of
from h9s.controllers.controller import Controller, Watch
from h9s.controllers.decision import NOTHING_TO_DO, Decision, first_batch

#: A pod on the old node that was created more than this long after the move was not sent there by the
#: scheduler: it names that node itself. It stays, because its replacement would name the node too.
_LATEST_SECONDS = 30


def decide(
    volume: volumes_pb2.PersistentVolume, candidates: Iterable[core_pb2.Pod], ready_nodes: Container[str]
) -> Decision:
    """Return one commit that deletes the pods which a claim has left behind. `volume` is its new volume, and
    `candidates` are the pods of its namespace."""
    # The creation of the new volume counts as the time of the move.
    latest = volume.metadata.creation_timestamp.seconds + _LATEST_SECONDS
    # A local volume names its node in a label, and a replicated one the nodes of its copies in its affinity.
    terms = volume.spec.node_affinity.required.node_selector_terms
    fields = [field for term in terms for field in term.match_fields]
    copies = [name for field in fields for name in field.values]
    volume_nodes = (volume.metadata.labels.get(storage.HOSTNAME_LABEL), *copies)
    left_behind = []
    for pod in candidates:
        if volume.spec.claim_ref.name not in storage.claim_names(pod):
            continue
        if not pod.spec.node_name or pod.spec.node_name in volume_nodes:
            continue
        if pod.metadata.creation_timestamp.seconds > latest:
            continue
        if pods.is_terminal(pod) or pods.is_deleted_for_good(pod):
            continue
        if pod.metadata.HasField("deletion_timestamp") and pod.spec.node_name in ready_nodes:
            # Its node is stopping it already.
            continue
        left_behind.append(pod)
    # A lost node cannot confirm that its pod has ended, and a StatefulSet would wait for that.
    return Decision(
        tuple(
            operations.delete(pod, grace_period_seconds=None if pod.spec.node_name in ready_nodes else 0)
            for pod in first_batch(left_behind)
        )
    )


class MovedClaimController(Controller[Key]):
    """Deletes the pods that moved claims have left behind. Its keys are those of the claims that were
    moved."""

    name: ClassVar[str] = "movedclaim"
    workers: ClassVar[int] = 1

    def watches(self) -> Sequence[Watch[Key]]:
        return (
            Watch(self._cluster.claims, lambda _old, new: self._moved([key_of(new)] if new else [])),
            Watch(self._cluster.pods, self._keys_of_pod),
        )

    async def decide(self, key: Key) -> Decision:
        cluster = self._cluster
        claim = cluster.claims.get(*key)
        volume = cluster.volumes.get("", claim.spec.volume_name) if claim is not None else None
        if claim is None or volume is None or not storage.refers_to(volume, claim):
            return NOTHING_TO_DO
        if claim.metadata.annotations.get(storage.RESTORED_VOLUME) != volume.metadata.name:
            return NOTHING_TO_DO
        if not (storage.is_local_path(volume) or replication.is_replicated(volume)):
            return NOTHING_TO_DO
        ready = {
            node.metadata.name
            for node in cluster.nodes.items()
            if conditions.is_true(node.status.conditions, "Ready")
        }
        return decide(volume, cluster.pods_by_namespace.get(key[0]), ready)

    def _keys_of_pod(self, _: core_pb2.Pod | None, new: core_pb2.Pod | None) -> Iterable[Key]:
        if new is None or not new.spec.node_name:
            return ()
        return self._moved((new.metadata.namespace, name) for name in storage.claim_names(new))

    def _moved(self, keys: Iterable[Key]) -> list[Key]:
        """Return those of the claims that a restore has given a new volume."""
        claims = filter(None, (self._cluster.claims.get(*key) for key in keys))
        return [key_of(claim) for claim in claims if storage.RESTORED_VOLUME in claim.metadata.annotations]
