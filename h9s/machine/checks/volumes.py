"""Lists the data that the loss of one machine would take, and what hinders replicated volumes."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from h9s._pb.core_pb2 import Node
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim, StorageClass
from h9s.api import replication, storage
from h9s.client.client import Client
from h9s.client.served_objects import list_if_known
from h9s.diagnosis.verdict import Verdict, warning
from h9s.presentation import volume_copies
from h9s.presentation.columns.storage import claim_of


class Volumes(NamedTuple):
    """Those of the whole cluster."""

    volumes: Sequence[PersistentVolume] = ()
    records: Sequence[ReplicatedVolume] = ()
    claims: Sequence[PersistentVolumeClaim] = ()
    classes: Sequence[StorageClass] = ()


async def read_volumes(client: Client) -> Volumes:
    """Raises H9sError."""
    return Volumes(
        await list_if_known(client, PersistentVolume),
        await list_if_known(client, ReplicatedVolume),
        await list_if_known(client, PersistentVolumeClaim),
        await list_if_known(client, StorageClass),
    )


def volume_findings(seen: Volumes, nodes: Sequence[Node]) -> list[Verdict]:
    """Only warnings: one copy may be intended, and the cause may be on another machine. Pure."""
    found = (*_local(seen.volumes), *_replicated(seen.records), *_offers(nodes, is_used=_is_used(seen)))
    return [warning(what, remedy) for what, remedy in found]


def _local(volumes: Sequence[PersistentVolume]) -> Iterator[tuple[str, str]]:
    claims = defaultdict(list)
    for each in volumes:
        is_local = not (each.spec.HasField("nfs") or replication.is_replicated(each))
        if is_local and (claim := claim_of(each)):
            name = claim if each.status.phase == "Bound" else f"volume {each.metadata.name}"
            claims[volume_copies.home_of(each) or "one node"].append(name)
    for node, names in sorted(claims.items()):
        yield (
            f"the loss of {node} would take the only copy of {', '.join(sorted(names))}",
            "`howbectl volume move CLAIM --class replicated`, or `volume snapshot CLAIM --node OTHER`",
        )


def _replicated(records: Sequence[ReplicatedVolume]) -> Iterator[tuple[str, str]]:
    for each in records:
        status, claim = each.status, volume_copies.claim_of(each)
        more = f"`howbectl volume describe -n {each.spec.claim_namespace} {each.spec.claim_name}` says more"
        remedy = f"{status.message}\n{more}".strip()
        if status.phase == replication.DEGRADED:
            yield f"the loss of {status.primary} would take the only current copy of {claim}", remedy
        elif status.phase == replication.UNAVAILABLE:
            yield f"the volume of {claim} is unavailable", remedy
        elif status.message and status.phase != replication.DELETING:
            yield f"the volume of {claim} needs attention", remedy


def _is_used(seen: Volumes) -> bool:
    named, default = set(map(storage.class_of, seen.claims)), storage.default_class(seen.classes)
    used = (each for each in seen.classes if each is default or each.metadata.name in named)
    return bool(seen.records) or any(each.provisioner == replication.PROVISIONER for each in used)


def _offers(nodes: Sequence[Node], *, is_used: bool) -> Iterator[tuple[str, str]]:
    for node in nodes:
        name, offer = node.metadata.name, replication.offer_of(node)
        if offer.problem and is_used:
            yield f"{name} takes no copies of replicated volumes", offer.problem
        if offer.unknown:
            yield (
                f"{name} keeps copies that no volume has: {', '.join(offer.unknown)}",
                "the file `data` in their folders is an ext4 image: save what you need, then delete them",
            )
