"""Which volumes a claim can be bound to, and which nodes can use a volume. Kubernetes' rules."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from h9s._pb import core_pb2, volumes_pb2
from h9s.api.labels import Selector
from h9s.api.volumes import host_folders, pools, storage
from h9s.errors import InvalidError
from h9s.placement.node_affinity import Requirement, Term, Terms, matches_any, read_terms
from h9s.syntax import quantity


def satisfies(volume: volumes_pb2.PersistentVolume, claim: volumes_pb2.PersistentVolumeClaim) -> bool:
    """Return whether the volume meets the claim's size, modes and attributes class. Class and labels are not
    checked."""
    wanted, requested = claim.spec, _bytes(claim.spec.resources.requests)
    return (
        requested is not None
        and capacity(volume) >= requested
        and (volume.spec.volume_mode or "Filesystem") == (wanted.volume_mode or "Filesystem")
        and volume.spec.volume_attributes_class_name == wanted.volume_attributes_class_name
        and set(wanted.access_modes) <= set(volume.spec.access_modes)
    )


def is_candidate(volume: volumes_pb2.PersistentVolume, claim: volumes_pb2.PersistentVolumeClaim) -> bool:
    """Return whether the volume is free and the claim can be bound to it."""
    return (
        not volume.spec.HasField("claim_ref")
        # The claim of a stack's host folder takes no free volume.
        and host_folders.FOLDER not in claim.metadata.annotations
        and not volume.metadata.HasField("deletion_timestamp")
        and storage.class_of(volume) == (storage.class_of(claim) or "")
        and satisfies(volume, claim)
        and _is_selected(volume, claim)
        and claim.metadata.annotations.get(pools.POOL, "") in ("", pools.of_volume(volume) or pools.DEFAULT)
    )


def is_reserved_for(volume: volumes_pb2.PersistentVolume, claim: volumes_pb2.PersistentVolumeClaim) -> bool:
    """Return whether the volume's claimRef reserves it for the claim. A claimRef with the claim's uid always
    does. One with only its name does if the volume satisfies the claim, and is not being deleted."""
    if not storage.refers_to(volume, claim):
        return False
    return bool(volume.spec.claim_ref.uid) or (
        satisfies(volume, claim) and not volume.metadata.HasField("deletion_timestamp")
    )


def volumes_for_claim(
    volumes: Iterable[volumes_pb2.PersistentVolume], claim: volumes_pb2.PersistentVolumeClaim
) -> list[volumes_pb2.PersistentVolume]:
    """Return the volumes that the claim can be bound to: first those reserved for it, then the free ones by
    size."""
    return sorted(
        (each for each in volumes if is_reserved_for(each, claim) or is_candidate(each, claim)),
        key=lambda each: (not is_reserved_for(each, claim), capacity(each), each.metadata.name),
    )


def is_only_on(volume: volumes_pb2.PersistentVolume, node: str, nodes: Iterable[core_pb2.Node]) -> bool:
    """Return whether no other node than this one can use the volume."""
    terms = node_affinity_terms(volume)
    return terms is not None and [node] == [
        one.metadata.name for one in nodes if matches_any(terms, one.metadata.name, one.metadata.labels)
    ]


def node_affinity_terms(volume: volumes_pb2.PersistentVolume) -> Terms | None:
    """Return the terms for nodes that can use the volume; None: all can."""
    if not volume.spec.node_affinity.HasField("required"):
        return None
    return read_terms(volume.spec.node_affinity.required)


def allows_node(storage_class: volumes_pb2.StorageClass, name: str, labels: Mapping[str, str]) -> bool:
    """Return whether the class's allowedTopologies let a volume be provisioned on a node with this name and
    labels."""
    if not storage_class.allowed_topologies:
        return True
    return any(
        Term(
            tuple(
                Requirement(each.key, "In", tuple(each.values)) for each in topology.match_label_expressions
            )
        ).matches(name, labels)
        for topology in storage_class.allowed_topologies
    )


def capacity(volume: volumes_pb2.PersistentVolume) -> int:
    """Return the volume's capacity in bytes, or 0 if the quantity is not valid."""
    return _bytes(volume.spec.capacity) or 0


def requested_bytes(claim: volumes_pb2.PersistentVolumeClaim) -> int:
    """Return the size that the claim requests; 0 if the quantity is not valid."""
    return _bytes(claim.spec.resources.requests) or 0


def _bytes(amounts: Mapping[str, str]) -> int | None:
    try:
        return quantity.byte_count(amounts.get("storage") or "0")
    except InvalidError:
        return None


def _is_selected(volume: volumes_pb2.PersistentVolume, claim: volumes_pb2.PersistentVolumeClaim) -> bool:
    try:
        return Selector.from_label_selector(claim.spec.selector).matches(volume.metadata.labels)
    except InvalidError:
        return False
