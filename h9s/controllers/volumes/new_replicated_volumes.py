"""The objects of a new replicated volume. Pure.

A record is only ever created with its volume, or for a restore. So a PersistentVolume that `undo` or a
manifest brings back never gets empty copies in place of its data.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from h9s._pb import core_pb2, meta_pb2, volumes_pb2
from h9s._pb.replication_pb2 import ReplicatedVolume, ReplicatedVolumeSpec
from h9s.api.volumes import pools, replication, storage
from h9s.controllers.decision import format_names
from h9s.controllers.volumes import local_path
from h9s.placement.volume_matching import requested_bytes

#: The path in the PersistentVolume is a placeholder: each node has its own mount point.
_FOLDER = "/h9s-replicated"


def new_record(
    name: str, claim: volumes_pb2.PersistentVolumeClaim, storage_class: volumes_pb2.StorageClass, node: str
) -> ReplicatedVolume:
    """Return the record of an empty volume whose primary is to be on this node."""
    return ReplicatedVolume(
        metadata=meta_pb2.ObjectMeta(name=name, finalizers=[replication.PROVISIONER]),
        spec=ReplicatedVolumeSpec(
            claim_namespace=claim.metadata.namespace,
            claim_name=claim.metadata.name,
            storage_class_name=storage_class.metadata.name,
            size_bytes=replication.volume_bytes(requested_bytes(claim)),
            node_name=node,
            mount_options=storage_class.mount_options,
            pool=pools.for_claim(claim, storage_class),
        ),
    )


def new_volume(
    name: str,
    claim: volumes_pb2.PersistentVolumeClaim,
    storage_class: volumes_pb2.StorageClass,
    node: core_pb2.Node,
    pool: str = "",
) -> volumes_pb2.PersistentVolume:
    """Return the volume for the record of that name."""
    volume = local_path.new_volume(name, claim, storage_class, node, _FOLDER, pool)
    volume.metadata.finalizers[:] = [storage.VOLUME_PROTECTION, replication.PROVISIONER]
    place(volume, node.metadata.name, [node.metadata.name])
    return volume


def place(volume: volumes_pb2.PersistentVolume, primary: str, nodes: Iterable[str]) -> None:
    """Tell the scheduler that pods may use the volume on `nodes`, and need no switchover on `primary`."""
    volume.metadata.labels[storage.HOSTNAME_LABEL] = primary
    terms = volume.spec.node_affinity.required.node_selector_terms
    del terms[:]
    for name in nodes:
        terms.add().match_fields.add(key="metadata.name", operator="In", values=[name])


def provision(
    claim: volumes_pb2.PersistentVolumeClaim,
    storage_class: volumes_pb2.StorageClass,
    nodes: Mapping[str, core_pb2.Node],
) -> local_path.ProvisionedVolume | local_path.ProvisioningError:
    """Return a replicated volume for the claim, as `local_path.provision` does a local one. The volume needs
    its `new_record` in the same commit."""
    if why := replication.refusal(claim):
        return local_path.ProvisioningError(why)
    pool = pools.for_claim(claim, storage_class)
    if storage.SELECTED_NODE not in claim.metadata.annotations:
        size = replication.volume_bytes(requested_bytes(claim))
        obstacles = {
            name: replication.offer_of(node, pool).obstacle(size) for name, node in sorted(nodes.items())
        }
        nodes = {name: node for name, node in nodes.items() if not obstacles[name]}
        if not nodes:
            reasons = format_names([f"{name}: {why}" for name, why in obstacles.items()])
            return local_path.ProvisioningError(f"no node can store a copy ({reasons})")
    node = local_path.node_for(claim, storage_class, nodes)
    if isinstance(node, local_path.ProvisioningError):
        return node
    return local_path.ProvisionedVolume(
        new_volume(f"pvc-{claim.metadata.uid}", claim, storage_class, node, pool), node
    )
