"""Says which volumes have their only copy on some machines, for `plan` and `doctor`."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence

from h9s._pb.core_pb2 import Node
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.objects import controller_of, key_of
from h9s.api.volumes import host_folders, replication, storage
from h9s.api.volumes.last_copies import can_do_without, has_data, ready_names
from h9s.diagnosis.verdict import Verdict
from h9s.placement.node_affinity import matches_any
from h9s.placement.volume_matching import node_affinity_terms

ONLY_COPY = "OnlyCopy"


class Copies:
    """Where the volumes of a cluster are."""

    def __init__(
        self,
        nodes: Sequence[Node],
        volumes: Iterable[PersistentVolume],
        records: Iterable[ReplicatedVolume],
        claims: Iterable[PersistentVolumeClaim],
    ) -> None:
        self._ready = ready_names(nodes)
        self._claims = {key_of(each): each for each in claims}
        self._records = list(filter(has_data, records))
        nodes_taking_copies = sum(not replication.offer_of(node).refusal for node in nodes)
        self._can_replicate = nodes_taking_copies >= replication.COPY_COUNT
        #: The volumes with a node affinity, each with the names of the nodes that can use it.
        self._local: list[tuple[PersistentVolume, set[str]]] = []
        #: The claimed host paths that name no node. Their data is wherever their pods have run.
        self.unplaced: list[PersistentVolume] = []
        for volume in volumes:
            if not volume.spec.claim_ref.name or replication.is_replicated(volume):
                continue
            if (terms := node_affinity_terms(volume)) is not None:
                usable = (
                    it.metadata for it in nodes if matches_any(terms, it.metadata.name, it.metadata.labels)
                )
                self._local.append((volume, {each.name for each in usable}))
            elif volume.spec.HasField("host_path"):
                self.unplaced.append(volume)

    def is_only_on(self, lost: Collection[str], holders: Iterable[str]) -> bool:
        """Return whether some of the nodes that hold something are lost, and none of the others is ready."""
        names = set(holders)
        return not names.isdisjoint(lost) and self._ready.isdisjoint(names.difference(lost))

    def only_on(self, lost: Collection[str]) -> Iterator[tuple[ApiObject, Verdict]]:
        """Yield each claim, or volume without one, whose data would be lost with the nodes in `lost`.

        The verdict's cause continues a sentence that starts with the object's name, such as "has its only
        copy there". "There" means those nodes.
        """
        for volume in (volume for volume, holders in self._local if self.is_only_on(lost, holders)):
            claim = self._claims.get((volume.spec.claim_ref.namespace, volume.spec.claim_ref.name))
            if claim is None or not storage.refers_to(volume, claim):
                yield volume, Verdict("idle", ONLY_COPY, "has no claim, and its only copy is there")
            # A claim that a pod controls is deleted with that pod anyway, so it is not reported.
            elif (owner := controller_of(claim)) is None or owner.kind != "Pod":
                folder = f"({volume.spec.host_path.path}) " if host_folders.is_folder(volume) else ""
                yield (
                    claim,
                    Verdict("error", ONLY_COPY, f"{folder}has its only copy there", self._advice(volume)),
                )
        for record in self._records:
            namespace, name, primary = (
                record.spec.claim_namespace,
                record.spec.claim_name,
                record.status.primary,
            )
            if primary in lost and not can_do_without(record, primary, self._ready.difference(lost)):
                step = f"`howbectl volume describe -n {namespace} {name}` shows its other copy"
                verdict = Verdict("error", ONLY_COPY, "has its only usable copy there", step)
                yield self._claims.get((namespace, name), record), verdict

    def _advice(self, volume: PersistentVolume) -> str:
        claim, step = volume.spec.claim_ref, "use a claim with the storage class replicated"
        if storage.is_local_path(volume) or host_folders.is_folder(volume):
            step = f"run `howbectl volume move -n {claim.namespace} {claim.name} --class replicated`"
        if not self._can_replicate:
            step += ". Two nodes must be able to hold a copy first: see `howbectl describe node`"
        return step
