"""Creates, mounts and removes the volumes of this node's pods.

Below the manager's folder there are:

  volumes/<pod uid>/volumes/<name>              emptyDir; ConfigMaps and the like
  volumes/<pod uid>/sub_paths/<container>/<n>   bind mounts of subPaths
  memory/<pod uid>/<name>                       Secrets and tokens, in memory

The paths of claims and hostPath, NFS or SMB volumes are never below these directories, so removing a pod's
directory cannot delete them. All disk access runs in threads.
"""

from __future__ import annotations

import asyncio
import logging
import os
import threading
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from types import MappingProxyType

from h9s._pb import core_pb2, volumes_pb2
from h9s.api.access import token_volume
from h9s.api.stacks.stack_volumes import is_helper
from h9s.api.volumes.storage import nfs_export
from h9s.api.workloads import pods
from h9s.client.caches.object_watches import ObjectReader
from h9s.errors import InvalidError
from h9s.kubelet.containers.environment import Referenced, expand, names_in
from h9s.kubelet.containers.resource_fields import Allocatable
from h9s.kubelet.containers.run_options import ContainerConfigError, PodWarning, VolumeError
from h9s.kubelet.kernel import linux_mounts
from h9s.kubelet.kernel.pool_disks import NO_POOLS, PoolDisks
from h9s.kubelet.kernel.remove_tree import remove_tree
from h9s.kubelet.runtime.configs import Mount
from h9s.kubelet.volumes import payload, stack_volume_mounts, sub_paths
from h9s.kubelet.volumes.atomic_writer import write_payload
from h9s.kubelet.volumes.claims import ReplicatedVolumes, claimed_path, require_open_folders
from h9s.kubelet.volumes.empty_dirs import EmptyDirs
from h9s.kubelet.volumes.fs_group import set_group_ownership
from h9s.kubelet.volumes.host_paths import ensure_host_path
from h9s.kubelet.volumes.nfs import Export, NfsMounts, Source, Use
from h9s.kubelet.volumes.smb import smb_export
from h9s.kubelet.volumes.sub_paths import open_sub_path, pin, unpin

logger = logging.getLogger(__name__)

_EMPTY_DIR_MODE = 0o777
_PROPAGATION = {"HostToContainer": "rslave", "Bidirectional": "rshared"}


@dataclass(frozen=True)
class VolumePath:
    """Where a volume is on this host.

    `read_only` holds for all containers. `is_ours` says that only the howbelet writes it, and `is_of_pod`
    that it was created for the pod, and is removed with it. `export` is what `mount_nfs` mounts there.
    `is_provisioned` says that the howbelet has made it for a claim.
    """

    path: Path
    read_only: bool = False
    is_ours: bool = False
    is_of_pod: bool = False
    export: Export | None = None
    is_provisioned: bool = False


class VolumeManager:
    """Manages the volumes of all pods of this node. Calls for the same pod must not overlap."""

    def __init__(
        self,
        folder: Path,
        *,
        may_mount: bool,
        nfs: NfsMounts | None = None,
        replicated: ReplicatedVolumes | None = None,
        pools: PoolDisks = NO_POOLS,
    ) -> None:
        """Create the manager. `may_mount` says whether this process may mount file systems. If not, Secrets
        are kept on disk."""
        self._folder = folder / "volumes"
        self._memory = folder / "memory"
        self.may_mount = may_mount
        self._replicated, self._pools = replicated, pools
        self.empty_dirs = EmptyDirs(self._folder)
        self.nfs = nfs or NfsMounts(folder / linux_mounts.NFS_FOLDER)
        #: Only one thread at a time may mount or unmount the tmpfs for Secrets.
        self._memory_lock = threading.Lock()
        #: (uid, volume) of claims whose fsGroup has been applied. It is applied only once, because that takes
        #: long on a large volume.
        self._fs_group_applied: set[tuple[str, str]] = set()
        #: What `refresh` need not write again, by uid and volume. Every change of a pod causes a refresh.
        self._written: dict[str, dict[str, payload.Payload]] = {}
        #: Pods whose volumes could not be removed so far.
        self._stuck: set[str] = set()
        #: What each helper pod of a transfer has mounted, by uid.
        self._helper_mounts: dict[str, str] = {}

    def has(self, uid: str) -> bool:
        """Return whether there is anything of that pod."""
        return (self._folder / uid).exists() or (self._memory / uid).exists()

    def has_volumes(self, uid: str) -> bool:
        """Return whether there are volumes of that pod."""
        return (self._folder / uid / "volumes").exists()

    async def mount_volumes(
        self, pod: core_pb2.Pod, objects: ObjectReader, referenced: Referenced, allocatable: Allocatable
    ) -> dict[str, VolumePath]:
        """Create or mount every volume that a container of the pod uses, with its current content. Return
        their paths by name. Raises VolumeError."""
        await require_open_folders(objects, pod)
        volume_paths = {}
        for volume in used_volumes(pod):
            if volume.HasField("ephemeral") or volume.HasField("persistent_volume_claim"):
                volume_paths[volume.name] = await self._claimed(pod, volume, objects)
            elif volume.HasField("nfs"):
                export = Export(nfs_export(volume.nfs), volume.nfs.read_only)
                volume_paths[volume.name] = self._nfs_path(pod, volume, export)
            # SMB shares are the only CSI volumes that h9s supports.
            elif volume.HasField("csi"):
                export = smb_export(volume, referenced.secrets)
                volume_paths[volume.name] = self._nfs_path(pod, volume, export)
            elif payload.has_payload(volume):
                volume_paths[volume.name] = await self._write_payload_volume(
                    pod, volume, self._payload(pod, volume, referenced, allocatable)
                )
            else:
                volume_paths[volume.name] = await asyncio.to_thread(self._make, pod, volume, {})
        return volume_paths

    async def refresh(
        self,
        pod: core_pb2.Pod,
        volumes: Sequence[volumes_pb2.Volume],
        referenced: Referenced,
        allocatable: Allocatable,
    ) -> list[VolumeError]:
        """Update those of the volumes that show API objects. Return the errors; a volume with an error stays
        unchanged."""
        problems = []
        for volume in filter(payload.has_payload, volumes):
            try:
                files = self._payload(pod, volume, referenced, allocatable)
                if files != self._written.get(pod.metadata.uid, {}).get(volume.name):
                    await self._write_payload_volume(pod, volume, files)
            except VolumeError as error:
                problems.append(error)
        return problems

    async def mount_nfs(
        self,
        pod: core_pb2.Pod,
        container: core_pb2.Container,
        volume_paths: Mapping[str, VolumePath],
        env: Mapping[str, str],
    ) -> Mapping[int, Source]:
        """Mount the pod's NFS and SMB volumes. Return the sources of the container's mounts of them, by
        position. This call may overlap with other calls. Raises VolumeError, ContainerConfigError."""
        exports = {name: place.export for name, place in volume_paths.items() if place.export is not None}
        uses = tuple(
            Use(number, wanted.name, sub_path_of(wanted, env))
            for number, wanted in enumerate(container.volume_mounts)
            if wanted.name in exports
        )
        return await self.nfs.prepare(pod.metadata.uid, container.name, exports, uses) if exports else {}

    async def container_mounts(
        self,
        pod: core_pb2.Pod,
        container: core_pb2.Container,
        volume_paths: Mapping[str, VolumePath],
        env: Mapping[str, str],
        nfs_sources: Mapping[int, Source] = MappingProxyType({}),
    ) -> tuple[Mount, ...]:
        """Return the container's mounts. `nfs_sources` comes from `mount_nfs`. Raises ContainerConfigError
        for an invalid subPath."""
        if not container.volume_mounts:
            return ()
        mounts = await asyncio.to_thread(self._mounts, pod, container, volume_paths, env, nfs_sources)
        if mounts and is_helper(pod):
            self._helper_mounts[pod.metadata.uid] = mounts[0].host_path
        return mounts

    def mounted_by_helper(self, uid: str) -> str:
        """Return the path on this host that a transfer's helper pod has mounted. It is "" unless this process
        has started the pod's container."""
        return self._helper_mounts.get(uid, "")

    async def remove(self, uid: str) -> bool:
        """Remove everything of that pod. Return whether that succeeded; if not, `uids` still lists the
        pod."""
        self._fs_group_applied = {key for key in self._fs_group_applied if key[0] != uid}
        self._written.pop(uid, None)
        self._helper_mounts.pop(uid, None)
        is_unmounted = await self.nfs.remove(uid)
        is_removed = not self.has(uid) or await asyncio.to_thread(self._remove, uid)
        if self._replicated is not None:
            self._replicated.release(uid)
        return is_removed and is_unmounted

    async def release_replicated(self, uid: str) -> None:
        """Let the pod's replicated volumes go to other nodes. Nothing of it may run again before the machine
        has restarted. Its files stay."""
        if self._replicated is None or uid not in self._replicated.uids():
            return
        try:
            # The mount of a subPath would keep its volume's device open.
            await asyncio.to_thread(self._unmount, uid)
        except OSError as error:
            logger.warning("the volumes of pod %s cannot be unmounted yet: %s", uid, error)
        else:
            self._replicated.release(uid)

    def uids(self) -> set[str]:
        """Return the pods that have something on this host."""
        folders = [folder for folder in (self._folder, self._memory) if folder.exists()]
        others = self.nfs.uids() | (self._replicated.uids() if self._replicated is not None else set())
        return {path.name for folder in folders for path in folder.iterdir()} | others

    def file(self, uid: str, name: str) -> Path:
        """Return the path of a file that the howbelet generates for the pod."""
        path = self._folder / uid / "files" / name
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        return path

    def stored_token(self, uid: str, volume: str, path: str) -> bytes:
        """Return the token that a volume has now, or b"" if there is none."""
        folder = self._memory / uid if self.may_mount else self._folder / uid / "volumes"
        try:
            return (folder / volume / path).read_bytes()
        except (OSError, ValueError):
            # Writing the volume reports what is wrong with it.
            return b""

    # -- making

    def _payload(
        self, pod: core_pb2.Pod, volume: volumes_pb2.Volume, referenced: Referenced, allocatable: Allocatable
    ) -> payload.Payload:
        return payload.payload(volume, pod, referenced, allocatable, may_chown=self.may_mount)

    async def _write_payload_volume(
        self, pod: core_pb2.Pod, volume: volumes_pb2.Volume, files: payload.Payload
    ) -> VolumePath:
        """Write the files of a volume that shows API objects, and remember them for `refresh`."""
        written = self._written.setdefault(pod.metadata.uid, {})
        written.pop(volume.name, None)
        path = await asyncio.to_thread(self._make, pod, volume, files)
        written[volume.name] = files
        return path

    def _make(self, pod: core_pb2.Pod, volume: volumes_pb2.Volume, files: payload.Payload) -> VolumePath:
        try:
            if volume.HasField("host_path"):
                ensure_host_path(volume.host_path.path, volume.host_path.type)
                return VolumePath(Path(volume.host_path.path))
            if payload.has_payload(volume):
                path = self._payload_path(pod.metadata.uid, volume)
                # Without root, setting the fsGroup may fail. It is skipped for the token volume that
                # admission adds, so that only pods which have asked for a volume fail for that.
                has_group = self.may_mount or not token_volume.is_automatic(volume)
                write_payload(path, files, group=_fs_group(pod) if has_group else None)
                return VolumePath(path, read_only=True, is_ours=True, is_of_pod=True)
            if volume.HasField("empty_dir"):
                return VolumePath(self._empty_dir(pod, volume), is_of_pod=True)
        except (OSError, ValueError, OverflowError) as error:
            raise VolumeError(f"volume {volume.name!r}: {error}") from error
        except (VolumeError, InvalidError) as error:
            raise VolumeError(f"volume {volume.name!r}: {error.message}") from error
        raise VolumeError(f"volume {volume.name!r} has no supported source")

    def _payload_path(self, uid: str, volume: volumes_pb2.Volume) -> Path:
        if not (self.may_mount and payload.holds_secrets(volume)):
            return self._path(uid, volume.name)
        # This creates the pod's folder on disk, by which `has_volumes` knows the pod.
        self._path(uid, volume.name)
        with self._memory_lock:
            if not os.path.ismount(self._memory):
                self._memory.mkdir(parents=True, exist_ok=True, mode=0o700)
                linux_mounts.mount_tmpfs(self._memory, mode=0o700)
            (self._memory / uid).mkdir(exist_ok=True, mode=0o700)
        return self._memory / uid / volume.name

    def _empty_dir(self, pod: core_pb2.Pod, volume: volumes_pb2.Volume) -> Path:
        source, path = volume.empty_dir, self._path(pod.metadata.uid, volume.name)
        if source.medium not in ("", "Memory"):
            raise VolumeError(f"medium {source.medium!r} is not supported")
        is_new = not path.exists()
        path.mkdir(exist_ok=True)
        if source.medium == "Memory" and self.may_mount and not os.path.ismount(path):
            linux_mounts.mount_tmpfs(path, size_bytes=self.empty_dirs.tmpfs_size(pod, volume))
            is_new = True
        if is_new:
            # The mode must not depend on this process's umask.
            path.chmod(source.mode if source.HasField("mode") else _EMPTY_DIR_MODE)
            _apply_fs_group(pod, path)
        return path

    async def _claimed(
        self, pod: core_pb2.Pod, volume: volumes_pb2.Volume, objects: ObjectReader
    ) -> VolumePath:
        try:
            found = await claimed_path(objects, pod, volume, self._replicated, self._pools)
            key = pod.metadata.uid, volume.name
            if found.may_change_owner and key not in self._fs_group_applied:
                await asyncio.to_thread(_apply_fs_group, pod, Path(found.path))
                self._fs_group_applied.add(key)
        except (OSError, ValueError, OverflowError) as error:
            raise VolumeError(f"volume {volume.name!r}: {error}") from error
        except VolumeError as error:
            raise VolumeError(f"volume {volume.name!r}: {error.message}") from error
        if found.export is not None:
            return self._nfs_path(pod, volume, found.export)
        read_only = found.read_only or volume.persistent_volume_claim.read_only
        return VolumePath(Path(found.path), read_only=read_only, is_provisioned=found.is_provisioned)

    def _nfs_path(self, pod: core_pb2.Pod, volume: volumes_pb2.Volume, export: Export) -> VolumePath:
        if not self.may_mount:
            raise VolumeError(f"volume {volume.name!r}: the howbelet needs root to mount {export.source}")
        path = self.nfs.path(pod.metadata.uid, volume.name)
        return VolumePath(path, read_only=export.read_only, export=export)

    def _path(self, uid: str, name: str) -> Path:
        path = self._folder / uid / "volumes" / name
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        return path

    # -- mounting

    def _mounts(
        self,
        pod: core_pb2.Pod,
        container: core_pb2.Container,
        volume_paths: Mapping[str, VolumePath],
        env: Mapping[str, str],
        nfs_sources: Mapping[int, Source],
    ) -> tuple[Mount, ...]:
        mounts = []
        for number, wanted in enumerate(container.volume_mounts):
            place = volume_paths.get(wanted.name)
            if place is None:
                raise ContainerConfigError(f"the pod has no volume {wanted.name!r}")
            sub_path = sub_path_of(wanted, env)
            source, is_directory = place.path, None
            if place.export is not None:
                source, is_directory = nfs_sources[number]
            elif sub_path:
                pinned = self._folder / pod.metadata.uid / "sub_paths" / container.name / str(number)
                try:
                    source = self._sub_path(place, sub_path, pinned)
                except (OSError, ValueError) as error:
                    raise ContainerConfigError(
                        f"subPath {sub_path!r} of volume {wanted.name!r}: {error}"
                    ) from error
            mounts.append(
                Mount(
                    str(source),
                    os.path.join("/", wanted.mount_path),
                    wanted.read_only or place.read_only,
                    _PROPAGATION.get(wanted.mount_propagation, "private"),
                    is_directory=is_directory,
                    is_ours=place.is_of_pod or place.is_provisioned,
                )
            )
        for wanted, mount in zip(container.volume_mounts, mounts, strict=True):
            if mount.read_only and volume_paths[wanted.name].is_of_pod:
                _make_mount_points(mount, mounts, container)
        names = [wanted.name for wanted in container.volume_mounts]
        if token_volume.NAME in names:
            own = [mount for name, mount in zip(names, mounts, strict=True) if volume_paths[name].is_of_pod]
            index = names.index(token_volume.NAME)
            # A token that cannot be mounted is left out, and the caller warns of that.
            if not sub_paths.prepare_token_mount(mounts[index], mounts, own=own):
                del mounts[index]
        return tuple(mounts)

    def _sub_path(self, place: VolumePath, sub_path: str, pinned: Path) -> Path:
        unpin(pinned)
        descriptor = open_sub_path(place.path, sub_path, create=not place.is_ours)
        if descriptor is None:
            # As in Kubernetes, the container gets an empty directory. It is not created in the volume itself,
            # where a key of that name may appear later.
            pinned.mkdir(parents=True)
            return pinned
        try:
            if not self.may_mount:
                return Path(os.readlink(f"/proc/self/fd/{descriptor}"))
            pin(descriptor, pinned)
            return pinned
        finally:
            os.close(descriptor)

    # -- removing

    def _unmount(self, uid: str) -> None:
        for target in linux_mounts.mounts_below(self._folder / uid):
            linux_mounts.unmount(target)

    def _remove(self, uid: str) -> bool:
        own = self._folder / uid
        secret = self._memory / uid
        try:
            if own.exists():
                self._unmount(uid)
                remove_tree(own)
            if secret.exists():
                remove_tree(secret)
            with self._memory_lock:
                if self.may_mount and os.path.ismount(self._memory) and not any(self._memory.iterdir()):
                    linux_mounts.unmount(self._memory)
                    self._memory.rmdir()
        except OSError as error:
            if uid not in self._stuck:
                self._stuck.add(uid)
                logger.warning("the volumes of pod %s cannot be removed yet: %s", uid, error)
            return False
        self._stuck.discard(uid)
        return True


def _make_mount_points(outer: Mount, mounts: Sequence[Mount], container: core_pb2.Container) -> None:
    """Create the mount points that the container needs inside the read-only mount `outer`. The runtime cannot
    create them there."""
    if not os.path.isdir(outer.host_path):
        return
    for point in sub_paths.missing_below(outer, mounts, termination_log=container.termination_message_path):
        try:
            sub_paths.make(Path(outer.host_path), point)
        except (OSError, ValueError) as error:
            raise ContainerConfigError(
                f"{outer.container_path} has no mount point {point.path}: {error}"
            ) from error


def used_volumes(pod: core_pb2.Pod) -> list[volumes_pb2.Volume]:
    """Return the volumes that a container mounts; the others are not created."""
    names = {mount.name for container in pods.all_containers(pod) for mount in container.volume_mounts}
    # With Compose's `volumes_from`, a container also mounts volumes that other containers lend to it.
    names |= {
        name for each in pods.all_containers(pod) for name, *_ in stack_volume_mounts.lenders(pod, each.name)
    }
    return [volume for volume in pod.spec.volumes if volume.name in names]


def sub_path_of(mount: volumes_pb2.VolumeMount, env: Mapping[str, str]) -> str:
    """Return the mount's subPath, or "" for the whole volume. Raises ContainerConfigError if subPathExpr
    refers to a variable that the container does not have."""
    if not mount.sub_path_expr:
        return mount.sub_path
    missing = [name for name in names_in(mount.sub_path_expr) if name not in env]
    if missing:
        raise ContainerConfigError(
            f"subPathExpr {mount.sub_path_expr!r}: the container has no variable {missing[0]!r}"
        )
    return expand(mount.sub_path_expr, env)


def warnings(pod: core_pb2.Pod, *, may_mount: bool) -> tuple[PodWarning, ...]:
    """Return warnings about the unsupported settings of the pod's volumes."""
    return tuple(
        PodWarning(
            "NotEnforced", f"volume {volume.name!r} is on disk: the howbelet needs root to mount a tmpfs"
        )
        for volume in used_volumes(pod)
        if volume.empty_dir.medium == "Memory" and not may_mount
    )


def _fs_group(pod: core_pb2.Pod) -> int | None:
    context = pod.spec.security_context
    return context.fs_group if context.HasField("fs_group") else None


def _apply_fs_group(pod: core_pb2.Pod, path: Path) -> None:
    group = _fs_group(pod)
    if group is not None:
        policy = pod.spec.security_context.fs_group_change_policy or "Always"
        set_group_ownership(path, group, policy=policy)
