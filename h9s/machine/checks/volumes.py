"""Lists the data that would be lost with one machine, and the nodes that hinder replicated volumes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from h9s._pb.core_pb2 import Node
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim, StorageClass
from h9s.api.kinds import ApiObject
from h9s.api.volumes import replication, storage
from h9s.diagnosis.copies import Copies
from h9s.diagnosis.snapshot import Snapshot
from h9s.diagnosis.verdict import Verdict, warning


def volume_findings(nodes: Sequence[Node], snapshot: Snapshot) -> list[Verdict]:
    """Return the findings about volumes. All are warnings, since a single copy may be intended. Raises
    UnreadError."""
    return [*_only_copies(nodes, snapshot), *_offers(nodes, snapshot)]


def _only_copies(nodes: Sequence[Node], snapshot: Snapshot) -> Iterator[Verdict]:
    find = snapshot.find
    copies = Copies(nodes, find(PersistentVolume), find(ReplicatedVolume), find(PersistentVolumeClaim))
    for name in (node.metadata.name for node in nodes):
        if found := list(copies.only_on([name])):
            names = ", ".join(sorted(_name(obj) for obj, _ in found))
            step = found[0][1].next_step if len(found) == 1 else ""
            yield warning(
                f"if {name} is lost, so is the only copy of {names}",
                step or f"`howbectl plan --without-node {name}` shows what to do about each",
            )
    # Unplaced volumes are host paths that name no node, so it is not known which node has their data.
    if names := ", ".join(map(_name, copies.unplaced)):
        yield warning(
            f"if one node is lost, so is the only copy of {names}",
            "use a claim with the storage class replicated",
        )


def _name(obj: ApiObject) -> str:
    metadata = obj.metadata
    return f"{metadata.namespace}/{metadata.name}" if metadata.namespace else f"volume {metadata.name}"


def _uses_replication(snapshot: Snapshot) -> bool:
    classes = snapshot.find(StorageClass)
    named = set(map(storage.class_of, snapshot.find(PersistentVolumeClaim)))
    default = storage.default_class(classes)
    used = {each.provisioner for each in classes if each is default or each.metadata.name in named}
    return bool(snapshot.find(ReplicatedVolume)) or replication.PROVISIONER in used


def _offers(nodes: Sequence[Node], snapshot: Snapshot) -> Iterator[Verdict]:
    """Yield the problems that nodes report with replicated volumes. Unless the cluster uses such volumes,
    only copies that belong to no volume count."""
    is_used = _uses_replication(snapshot)
    volumes = {each.metadata.name for each in snapshot.find(ReplicatedVolume)}
    for node in nodes:
        # A node's offer is what it says about its ability to store copies.
        name, offer = node.metadata.name, replication.offer_of(node)
        if offer.problem and is_used:
            yield warning(f"{name} cannot store copies of replicated volumes", offer.problem)
        elif offer.fence_problem and is_used:
            cause = (
                f"{name} accepts no new copies, and the copies that it has cannot keep working without their "
                "peers"
            )
            yield warning(cause, offer.fence_problem)
        # A copy that was set aside is reported with its volume, for as long as that exists.
        set_aside = replication.folders_set_aside(node)
        left = [folder for folder, volume in set_aside.items() if volume not in volumes]
        if unknown := [*offer.unknown, *left]:
            yield warning(
                f"{name} has copies that belong to no volume: {', '.join(unknown)}",
                "the file `data` in their folders is an ext4 image: save what you need, then delete them",
            )
