"""The built-in provisioner: each volume is a directory on the node of the claim's first pod.

This module only defines the volume object. The node's howbelet creates the directory when a pod first
mounts it, and removes it when the volume is deleted. All volumes share the node's disk: sizes are not
enforced.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from h9s._pb import core_pb2, meta_pb2, volumes_pb2
from h9s.api import conditions
from h9s.api.objects import object_reference
from h9s.api.stacks.rehearsals import is_rehearsal
from h9s.api.volumes import storage
from h9s.placement import volume_matching


class ProvisioningError(NamedTuple):
    """The reason why no volume can be provisioned. `elsewhere` says that it may be possible on another
    node."""

    message: str
    elsewhere: bool = False


class ProvisionedVolume(NamedTuple):
    """A volume to create, and its node."""

    volume: volumes_pb2.PersistentVolume
    node: core_pb2.Node


def provision(
    claim: volumes_pb2.PersistentVolumeClaim,
    storage_class: volumes_pb2.StorageClass,
    nodes: Mapping[str, core_pb2.Node],
) -> ProvisionedVolume | ProvisioningError:
    """Return the volume for a claim of the class. It is on the node that the scheduler has selected for the
    claim, or, if the class binds immediately, on a ready node."""
    if claim.spec.volume_mode == "Block":
        return ProvisioningError("local-path does not support volumeMode Block")
    if claim.spec.HasField("selector"):
        return ProvisioningError("claims with a selector are not supported for dynamic provisioning")
    node = node_for(claim, storage_class, nodes)
    if isinstance(node, ProvisioningError):
        return node
    directory = node.metadata.annotations.get(storage.LOCAL_PATH_DIRECTORY) or ""
    if not directory:
        return ProvisioningError(f"node {node.metadata.name!r} has no directory for volumes", elsewhere=True)
    name = f"pvc-{claim.metadata.uid}"
    return ProvisionedVolume(new_volume(name, claim, storage_class, node, directory), node)


def can_provision(node: core_pb2.Node) -> bool:
    """Return whether the node can get a volume of a class that binds immediately."""
    return (
        conditions.is_true(node.status.conditions, "Ready")
        and not node.spec.unschedulable
        and storage.LOCAL_PATH_DIRECTORY in node.metadata.annotations
    )


def node_for(
    claim: volumes_pb2.PersistentVolumeClaim,
    storage_class: volumes_pb2.StorageClass,
    nodes: Mapping[str, core_pb2.Node],
) -> core_pb2.Node | ProvisioningError:
    """Return the node that the scheduler has selected for the claim, or else a ready one."""
    selected = claim.metadata.annotations.get(storage.SELECTED_NODE) or ""
    if selected:
        return nodes.get(selected) or ProvisioningError(f"node {selected!r} not found", elsewhere=True)
    # The sum of the bytes of the claim's uid picks the node. So each claim always gets the same node, and
    # different claims are spread over the nodes.
    candidates = sorted(
        node.metadata.name
        for node in nodes.values()
        if can_provision(node)
        and volume_matching.allows_node(storage_class, node.metadata.name, node.metadata.labels)
    )
    if not candidates:
        return ProvisioningError("no ready node can provision volumes")
    return nodes[candidates[sum(claim.metadata.uid.encode()) % len(candidates)]]


def new_volume(
    name: str,
    claim: volumes_pb2.PersistentVolumeClaim,
    storage_class: volumes_pb2.StorageClass,
    node: core_pb2.Node,
    directory: str,
) -> volumes_pb2.PersistentVolume:
    """Return a volume for the claim, below the node's `directory`."""
    hostname = node.metadata.labels.get(storage.HOSTNAME_LABEL) or node.metadata.name
    volume = volumes_pb2.PersistentVolume(
        metadata=meta_pb2.ObjectMeta(
            name=name,
            labels={storage.HOSTNAME_LABEL: hostname},
            annotations={storage.PROVISIONED_BY: storage_class.provisioner},
            finalizers=[storage.VOLUME_PROTECTION, storage.LOCAL_PATH_FINALIZER],
        ),
        spec=volumes_pb2.PersistentVolumeSpec(
            access_modes=claim.spec.access_modes,
            capacity={"storage": claim.spec.resources.requests.get("storage") or "0"},
            claim_ref=object_reference(claim),
            local=volumes_pb2.LocalVolumeSource(path=f"{directory}/{name}"),
            mount_options=storage_class.mount_options,
            persistent_volume_reclaim_policy=storage_class.reclaim_policy or "Delete",
            storage_class_name=storage_class.metadata.name,
            volume_mode=claim.spec.volume_mode or "Filesystem",
        ),
    )
    if is_rehearsal(claim.metadata.namespace):
        volume.spec.persistent_volume_reclaim_policy = "Delete"
    term = volume.spec.node_affinity.required.node_selector_terms.add()
    term.match_expressions.add(key=storage.HOSTNAME_LABEL, operator="In", values=[hostname])
    return volume
