"""The built-in provisioner: each volume is a directory on the node of the claim's first pod.

This module only defines the volume object. The node's howbelet creates the directory when a pod first
mounts it, and removes it when the volume is deleted. The volumes of a pool share its disk: sizes are not
enforced.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from h9s._pb import core_pb2, meta_pb2, volumes_pb2
from h9s.api import conditions
from h9s.api.objects import object_reference
from h9s.api.stacks.rehearsals import is_rehearsal
from h9s.api.volumes import pools, storage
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
    if not node.metadata.annotations.get(storage.LOCAL_PATH_DIRECTORY):
        return ProvisioningError(f"node {node.metadata.name!r} has no directory for volumes", elsewhere=True)
    name = f"pvc-{claim.metadata.uid}"
    pool = pools.for_claim(claim, storage_class)
    return ProvisionedVolume(
        new_volume(name, claim, storage_class, node, directory_on(node, pool), pool), node
    )


def directory_on(node: core_pb2.Node, pool: str) -> str:
    """Return the directory for the local volumes of a pool that the node has."""
    if pool:
        return f"{pools.of_node(node)[pool].directory}/{pools.LOCAL_FOLDER}"
    return node.metadata.annotations.get(storage.LOCAL_PATH_DIRECTORY, "")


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
    """Return the node that the scheduler has selected for the claim, or else a ready one. It can take
    a volume in the claim's pool."""
    pool = pools.for_claim(claim, storage_class)
    selected = claim.metadata.annotations.get(storage.SELECTED_NODE) or ""
    if selected:
        if selected not in nodes:
            return ProvisioningError(f"node {selected!r} not found", elsewhere=True)
        # The pod is on that node already, so the claim waits there for the pool.
        if why := pools.problem(pools.of_node(nodes[selected]), pool):
            return ProvisioningError(f"node {selected!r} cannot take the volume: {why}")
        return nodes[selected]
    # The sum of the bytes of the claim's uid picks the node. So each claim always gets the same node, and
    # different claims are spread over the nodes.
    candidates = sorted(
        node.metadata.name
        for node in nodes.values()
        if can_provision(node)
        and not pools.obstacle(pools.of_node(node), pool)
        and volume_matching.allows_node(storage_class, node.metadata.name, node.metadata.labels)
    )
    if not candidates:
        where = f" in the pool {pool}" if pool else ""
        return ProvisioningError(f"no ready node can provision volumes{where}")
    return nodes[candidates[sum(claim.metadata.uid.encode()) % len(candidates)]]


def new_volume(
    name: str,
    claim: volumes_pb2.PersistentVolumeClaim,
    storage_class: volumes_pb2.StorageClass,
    node: core_pb2.Node,
    directory: str,
    pool: str = "",
) -> volumes_pb2.PersistentVolume:
    """Return a volume for the claim, below the node's `directory`, which is in `pool`."""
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
    if pool:
        volume.metadata.annotations[pools.POOL] = pool
    if is_rehearsal(claim.metadata.namespace):
        volume.spec.persistent_volume_reclaim_policy = "Delete"
    term = volume.spec.node_affinity.required.node_selector_terms.add()
    term.match_expressions.add(key=storage.HOSTNAME_LABEL, operator="In", values=[hostname])
    return volume
