"""Finds the host path behind a PersistentVolumeClaim."""

from __future__ import annotations

import asyncio
import os
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from h9s._pb import core_pb2, volumes_pb2
from h9s.api.details import Details, Fault
from h9s.api.kinds import M
from h9s.api.objects import is_controlled_by
from h9s.api.volumes import host_folders, replication, snapshots, storage
from h9s.api.volumes.pools import of_volume
from h9s.api.volumes.storage import nfs_export
from h9s.client.caches.object_watches import ObjectReader
from h9s.errors import H9sError
from h9s.kubelet.containers.run_options import VolumeError, missing_reference
from h9s.kubelet.kernel.pool_disks import NO_POOLS, PoolDisks
from h9s.kubelet.volumes import local_path
from h9s.kubelet.volumes.host_paths import ensure_host_path
from h9s.kubelet.volumes.nfs import Export

#: The mode of a new directory for a claim: any user may write.
_CLAIMED_MODE = 0o777


@dataclass(frozen=True)
class ClaimedPath:
    """Where the volume of a claim is.

    `may_change_owner` says whether the pod's fsGroup applies. `export` is what has to be mounted, in place of
    a path. `is_provisioned` says that the howbelet has made the directory.
    """

    path: str
    may_change_owner: bool
    export: Export | None = None
    is_provisioned: bool = False
    read_only: bool = False


class ReplicatedVolumes(Protocol):
    """The replicated volumes of this node. `h9s.kubelet.replication.manager.ReplicationManager` implements
    it. A `user` is who holds a volume from `acquire` until `release`. For a pod, it is the pod's uid."""

    async def acquire(self, volume: str, user: str) -> Path: ...

    def release(self, user: str) -> None: ...

    def uids(self) -> set[str]: ...


def claim_name(pod: core_pb2.Pod, volume: volumes_pb2.Volume) -> str:
    """Return the name of the volume's claim, or "" if it has none."""
    if volume.HasField("ephemeral"):
        return f"{pod.metadata.name}-{volume.name}"
    return volume.persistent_volume_claim.claim_name


async def claimed_path(
    objects: ObjectReader,
    pod: core_pb2.Pod,
    volume: volumes_pb2.Volume,
    replicated: ReplicatedVolumes | None = None,
    pools: PoolDisks = NO_POOLS,
) -> ClaimedPath:
    """Return the path of the claim's volume, which is created if need be. Raises VolumeError if the claim is
    not bound, or its volume cannot be used on this node."""
    name = claim_name(pod, volume)
    claim = await _read(objects, volumes_pb2.PersistentVolumeClaim, pod.metadata.namespace, name, pod)
    if volume.HasField("ephemeral") and not is_controlled_by(claim, pod):
        raise VolumeError(f"persistentvolumeclaim {name!r} was not made for this pod")
    if claim.status.phase != "Bound" or not claim.spec.volume_name:
        unbound = VolumeError(f"persistentvolumeclaim {name!r} is not bound yet")
        raise Details(Fault.NOT_BOUND, "PersistentVolumeClaim", name).attach_to(unbound)
    bound_volume = await _read(objects, volumes_pb2.PersistentVolume, "", claim.spec.volume_name, pod)
    if bound_volume.spec.claim_ref.uid != claim.metadata.uid:
        raise VolumeError(
            f"persistentvolume {bound_volume.metadata.name!r} is bound to another claim than {name!r}"
        )
    # A restore or a move has closed the volume, because the claim is about to get another one.
    if snapshots.CLOSED_BY in bound_volume.metadata.annotations:
        closed = VolumeError(f"persistentvolumeclaim {name!r} is getting a new volume")
        raise Details(Fault.GETTING_VOLUME, "PersistentVolumeClaim", name).attach_to(closed)
    if replicated is not None and replication.is_replicated(bound_volume):
        folder = await replicated.acquire(bound_volume.metadata.name, pod.metadata.uid)
        return ClaimedPath(str(folder), may_change_owner=True, is_provisioned=True)
    node = bound_volume.metadata.labels.get(storage.HOSTNAME_LABEL)
    if storage.is_moved_to(claim, bound_volume) and node != pod.spec.node_name:
        raise VolumeError(f"persistentvolumeclaim {name!r} was moved to node {node!r}")
    if bound_volume.spec.volume_mode == "Block":
        raise VolumeError(
            f"persistentvolume {bound_volume.metadata.name!r} is a block device, which is not mounted"
        )
    if bound_volume.spec.HasField("nfs"):
        read_only = bound_volume.spec.nfs.read_only or volume.persistent_volume_claim.read_only
        export = Export(nfs_export(bound_volume.spec.nfs), read_only, tuple(bound_volume.spec.mount_options))
        return ClaimedPath("", may_change_owner=False, export=export)
    if host_folders.is_folder(bound_volume):
        # A host folder is read-only through its claim. Only a hostPath volume may write there, because
        # admission decides on that access by the pod's hostPath volumes.
        return ClaimedPath(bound_volume.spec.host_path.path, may_change_owner=False, read_only=True)
    return await asyncio.to_thread(_path_of, bound_volume, pools)


async def require_open_folders(objects: ObjectReader, pod: core_pb2.Pod) -> None:
    """Raise VolumeError if a host folder of the pod is being moved into a volume, or has been. What the pod
    wrote there would be lost."""
    for claim, volume in await _folder_claims(objects, pod):
        if (
            host_folders.is_adopted(claim)
            or volume is None
            or snapshots.CLOSED_BY in volume.metadata.annotations
        ):
            raise VolumeError(f"a volume is taking the place of {host_folders.folder_of(claim)}")


async def lost_folders(objects: ObjectReader, pod: core_pb2.Pod) -> list[str]:
    """Return the pod's host folders that do not exist, although they are not new.

    A folder is not new if the pod has run before, or if the folder's PersistentVolume is older than the pod.
    """
    has_run = any(each.container_id for each in pod.status.container_statuses)
    created = pod.metadata.creation_timestamp.ToSeconds()
    paths = []
    for claim, volume in await _folder_claims(objects, pod):
        if volume is None or not host_folders.is_folder(volume):
            continue
        if has_run or volume.metadata.creation_timestamp.ToSeconds() < created:
            paths.append(host_folders.folder_of(claim))
    return [path for path in paths if not await asyncio.to_thread(os.path.exists, path)]


async def _folder_claims(
    objects: ObjectReader, pod: core_pb2.Pod
) -> list[tuple[volumes_pb2.PersistentVolumeClaim, volumes_pb2.PersistentVolume | None]]:
    """Return the bound claims of the pod's host folders, each with its volume, or None if that is gone."""
    ties = []
    for name in sorted(host_folders.possible_claims(pod).intersection(storage.claim_names(pod))):
        claim = await _find(objects, volumes_pb2.PersistentVolumeClaim, pod.metadata.namespace, name, pod)
        if claim is not None and host_folders.folder_of(claim) and (bound := claim.spec.volume_name):
            ties.append((claim, await _find(objects, volumes_pb2.PersistentVolume, "", bound, pod)))
    return ties


def _path_of(volume: volumes_pb2.PersistentVolume, pools: PoolDisks) -> ClaimedPath:
    name, spec = volume.metadata.name, volume.spec
    try:
        if spec.HasField("host_path"):
            ensure_host_path(spec.host_path.path, spec.host_path.type, new_directory_mode=_CLAIMED_MODE)
            return ClaimedPath(spec.host_path.path, may_change_owner=False)
    except VolumeError as error:
        raise VolumeError(f"persistentvolume {name!r}: {error.message}") from error
    if not spec.HasField("local"):
        raise VolumeError(f"persistentvolume {name!r} has neither a hostPath nor a local path")
    try:
        if pool := of_volume(volume):
            local_path.directory_of(volume, pools.local_root(pool))
        local_path.ensure(volume)
    except H9sError as error:
        raise VolumeError(f"this node cannot reach persistentvolume {name!r}: {error.message}") from error
    except OSError as error:
        raise VolumeError(f"persistentvolume {name!r}: {error}") from error
    if not os.path.isdir(spec.local.path):
        raise VolumeError(f"persistentvolume {name!r}: there is no directory {spec.local.path} on this node")
    return ClaimedPath(spec.local.path, may_change_owner=True, is_provisioned=storage.is_local_path(volume))


async def _read(objects: ObjectReader, cls: type[M], namespace: str, name: str, pod: core_pb2.Pod) -> M:
    found = await _find(objects, cls, namespace, name, pod)
    if found is None:
        raise missing_reference(VolumeError, cls.__name__.lower(), name)
    return found


async def _find(
    objects: ObjectReader, cls: type[M], namespace: str, name: str, pod: core_pb2.Pod
) -> M | None:
    try:
        return await objects.get(cls, namespace, name, user=pod.metadata.uid)
    except H9sError as error:
        raise VolumeError(error.message) from error
