"""Generates the environment variables, mounts and devices of containers.

Volumes with ConfigMaps, Secrets, tokens and the downward API are updated for as long as their pod may run.
"""

from __future__ import annotations

import asyncio
import copy
import logging
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import NoReturn, TypeVar

from h9s._pb import config_pb2, core_pb2, volumes_pb2
from h9s.api.access import token_volume
from h9s.api.kinds import M
from h9s.api.stacks.stack_labels import is_like_docker
from h9s.api.volumes.host_folders import FOLDER_MISSING
from h9s.api.workloads import pods
from h9s.api.workloads.config_changes import CONFIG_CHANGE
from h9s.client.caches.object_watches import ObjectReader
from h9s.errors import H9sError, InvalidError, NotFoundError
from h9s.kubelet.containers import environment as env
from h9s.kubelet.containers import etc_files
from h9s.kubelet.containers.annotated import name_servers
from h9s.kubelet.containers.cluster_dns import ClusterNamesWatch
from h9s.kubelet.containers.environment import service_variables
from h9s.kubelet.containers.etc_files import ClusterNames
from h9s.kubelet.containers.pull_credentials import logins_of
from h9s.kubelet.containers.resource_fields import Allocatable
from h9s.kubelet.containers.run_options import ContainerConfigError, PodWarning, RunOptions, VolumeError
from h9s.kubelet.containers.service_lister import ServiceReader
from h9s.kubelet.context import PodEventRecorder
from h9s.kubelet.devices.manager import DeviceManager, Grant
from h9s.kubelet.docker_view.sockets import DockerSockets
from h9s.kubelet.runtime.configs import Login, Mount
from h9s.kubelet.volumes import claims, payload, stack_volume_mounts, volume_manager
from h9s.kubelet.volumes.tokens import TokenReader
from h9s.kubelet.volumes.volume_manager import VolumeManager
from h9s.network import own_name_servers

logger = logging.getLogger(__name__)

#: How soon to try again if a token could not be written. Waiting for its next renewal would be too late: the
#: token in the file expires before that.
_RETRY_SECONDS = 30.0
_NO_DNS = PodWarning(
    "MissingClusterDNS",
    "the cluster's DNS is not responding on this node, so the pod gets the machine's name servers and cannot "
    "find Services by name: once howbe-proxy serves the DNS there, replace the pod",
)

E = TypeVar("E", ContainerConfigError, VolumeError)


class RunOptionsGenerator:
    """Prepares what the containers of this node get beside their spec. It may be called for several
    containers of a pod at once."""

    def __init__(
        self,
        objects: ObjectReader,
        volumes: VolumeManager,
        *,
        services: ServiceReader,
        tokens: TokenReader,
        recorder: PodEventRecorder,
        find: Callable[[str], core_pb2.Pod | None],
        host_ip: str,
        names: ClusterNamesWatch | None = None,
        connects: bool = False,
        can_mount: bool = True,
        devices: DeviceManager | None = None,
        sockets: DockerSockets | None = None,
    ) -> None:
        """Create the generator.

        `find` returns a pod of this node by its uid. `names` is the cluster's DNS, or None if there is none.
        `connects` says that the howbelet connects the pods to the network, and not their runtime.
        `can_mount` says whether the runtime can give containers any volume. `devices` is None if the node has
        none. `sockets` provides the Docker sockets that containers mount.
        """
        self._objects = objects
        self._volumes = volumes
        self._devices = devices
        self._sockets = sockets
        self._services = services
        self._tokens = tokens
        self._can_mount = can_mount
        self._recorder = recorder
        self._find = find
        self._connects = connects
        self._host_ip = host_ip
        self._names = names
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        #: The uids of the pods whose volumes `run` has to update.
        self._changed: set[str] = set()
        self._wakeup = asyncio.Event()
        #: Pods with a token that could not be written, and is to be written again.
        self._retries: set[str] = set()
        #: The node's resources, once they are known.
        self.allocatable = Allocatable()

    @property
    def domain(self) -> str:
        """The cluster's DNS domain."""
        return (self._names.current if self._names else etc_files.NO_NAMES).domain

    async def generate(self, pod: core_pb2.Pod, container: core_pb2.Container, *, pod_ip: str) -> RunOptions:
        """Prepare everything that the container needs. If something is missing, the pod's worker is woken
        when it may be there. Raises ContainerConfigError, VolumeError, DeviceError."""
        names = await self._names.settled() if self._names else etc_files.NO_NAMES
        grant = await self._devices.grant(pod, container) if self._devices else Grant()
        # The reasons why the container gets no service account token. Each becomes a warning.
        no_token: list[str] = []
        if not self._can_mount and _mounts_token(container):
            no_token.append("the process runtime can mount it only as root")
            pod, container = _without_token(pod, container)
        async with self._locks[pod.metadata.uid]:
            # The event is recorded at once, because the folder exists from here on, even if this start fails.
            for path in await claims.lost_folders(self._objects, pod):
                text = f"{path} is gone from this machine, so the pod gets an empty folder"
                self._recorder.record(pod, "Warning", FOLDER_MISSING, text)
            volume_paths = await self._prepare(pod, no_token)
            # This is Compose's `volumes_from`: the container also mounts the unnamed volumes of others.
            if any(stack_volume_mounts.lenders(pod, container.name)):
                # Volumes of an NFS server are left out, since the server could keep a thread forever.
                places = {name: each.path for name, each in volume_paths.items() if each.export is None}
                container = await asyncio.to_thread(
                    stack_volume_mounts.with_lent_volumes, pod, container, places
                )
            environment = env.environment(
                pod,
                container,
                await self._referenced(pod, pods.references_in([container]), ContainerConfigError),
                pod_ip=pod_ip,
                host_ip=self._host_ip,
                allocatable=self.allocatable,
                # Like those of Services, the variables of devices come before the container's own.
                services={**await self._service_variables(pod), **grant.variables},
            )
        # NFS is mounted without the lock, because updates of the volumes of all pods wait for that lock.
        nfs = await self._volumes.mount_nfs(pod, container, volume_paths, environment.variables)
        async with self._locks[pod.metadata.uid]:
            mounts = await self._volumes.container_mounts(
                pod, container, volume_paths, environment.variables, nfs
            )
            # The token's mount is the only one that `container_mounts` leaves out.
            if len(mounts) < len(container.volume_mounts):
                no_token.append(f"{token_volume.PATH} would be inside a read-only volume")
            mounts += self._network_files(pod, mounts, pod_ip, names)
        if self._sockets:
            mounts += await self._sockets.mounts(pod, container)
        warnings = volume_manager.warnings(pod, may_mount=self._volumes.may_mount)
        warnings += tuple(
            PodWarning("NoServiceAccountToken", f"container {container.name} starts without a token: {why}")
            for why in no_token
        )
        if self._connects and not names.server and etc_files.asks_cluster(pod):
            warnings += (_NO_DNS,)
        return RunOptions(
            {**environment.variables, **grant.enforced},
            mounts,
            environment.warnings + warnings,
            grant.devices,
            # As in Docker, a container in the machine's network has no such resolver.
            resolver=names.server if is_like_docker(pod) and not pod.spec.host_network else "",
        )

    async def pull_logins(self, pod: core_pb2.Pod) -> tuple[list[Login], list[PodWarning]]:
        """Return the registry logins from the pod's imagePullSecrets, and warnings about those that cannot be
        used."""
        logins: list[Login] = []
        warnings = []
        for name in (reference.name for reference in pod.spec.image_pull_secrets if reference.name):
            try:
                found = await self._objects.get(
                    config_pb2.Secret, pod.metadata.namespace, name, user=pod.metadata.uid
                )
                if found is None:
                    raise NotFoundError(f"secret {name!r} not found")
                logins += logins_of(found)
            except H9sError as error:
                text = f"images are pulled without imagePullSecret {name!r}: {error.message}"
                warnings.append(PodWarning("FailedToRetrieveImagePullSecret", text))
        return logins, warnings

    async def release(self, uid: str) -> None:
        """Remove what was prepared for a pod of which nothing runs or will run. The call may be repeated."""
        if self._devices:
            await self._devices.release(uid)
        if self._sockets:
            await self._sockets.release(uid)
        async with self._locks[uid]:
            await self._volumes.remove(uid)
            # These are released only now: the previous holder of the lock may just have read an object.
            self._objects.release(uid)
            self._tokens.release(uid)
        self._locks.pop(uid, None)

    async def release_replicated(self, uid: str) -> None:
        """Call `VolumeManager.release_replicated` while holding the pod's lock."""
        async with self._locks[uid]:
            await self._volumes.release_replicated(uid)

    def touch(self, uid: str) -> None:
        """Have the pod's volumes updated, because the pod or an object that it refers to has changed."""
        self._changed.add(uid)
        self._wakeup.set()

    async def run(self) -> NoReturn:
        """Update the volumes of changed pods until cancelled."""
        while True:
            await self._wakeup.wait()
            self._wakeup.clear()
            changed = sorted(self._changed)
            self._changed = set()
            # The pods are updated concurrently, so that one that waits for an object does not delay the
            # others.
            results = await asyncio.gather(*map(self.refresh, changed), return_exceptions=True)
            for uid, result in zip(changed, results, strict=True):
                if isinstance(result, Exception):
                    # An error in one pod's volumes must not stop the howbelet.
                    logger.error("cannot update the volumes of pod %s", uid, exc_info=result)
                elif result is not None:
                    raise result

    async def refresh(self, uid: str) -> None:
        """Update the volumes of a pod, if it has any yet. If that fails, they stay unchanged, and an event
        says why."""
        pod = self._find(uid)
        if pod is None or pods.is_terminal(pod) or not self._volumes.has_volumes(uid):
            return
        async with self._locks[uid]:
            if not self._volumes.has_volumes(uid):
                return
            used = volume_manager.used_volumes(pod)
            # Volumes with tokens are updated first, and one by one: a token must not expire because another
            # volume's Secret cannot be read.
            for volume in filter(_has_tokens, used):
                if not await self._refresh_volumes(pod, [volume]) and uid not in self._retries:
                    self._retries.add(uid)
                    asyncio.get_running_loop().call_later(_RETRY_SECONDS, self._retry, uid)
            await self._refresh_volumes(pod, [volume for volume in used if not _has_tokens(volume)])

    async def _refresh_volumes(self, pod: core_pb2.Pod, volumes: Sequence[volumes_pb2.Volume]) -> bool:
        """Update these volumes of the pod, and return whether all are current now."""
        try:
            referenced = await self._shown(pod, volumes, [])
        except VolumeError as error:
            problems = [error]
        else:
            problems = await self._volumes.refresh(pod, volumes, referenced, self.allocatable)
        for problem in problems:
            self._recorder.record(pod, "Warning", problem.event_reason, problem.message)
        return not problems

    def _retry(self, uid: str) -> None:
        self._retries.discard(uid)
        self.touch(uid)

    async def sweep(self, wanted: Iterable[str]) -> None:
        """Remove the volumes of all pods but these, and take back their devices."""
        uids = self._volumes.uids() | (self._devices.uids() if self._devices else set())
        for uid in sorted(uids.difference(wanted)):
            # This may take long, and the pod may have been created meanwhile.
            if self._find(uid) is None:
                await self.release(uid)

    async def _service_variables(self, pod: core_pb2.Pod) -> dict[str, str]:
        if is_like_docker(pod):
            return {}
        try:
            return service_variables(pod, await self._services.for_pod(pod))
        except H9sError as error:
            raise ContainerConfigError(error.message) from error

    async def _prepare(self, pod: core_pb2.Pod, no_token: list[str]) -> dict[str, volume_manager.VolumePath]:
        """Set up the pod's volumes, and return their paths by name. `no_token` is as for `_shown`."""
        used = volume_manager.used_volumes(pod)
        if not used:
            return {}
        referenced = await self._shown(pod, used, no_token)
        return await self._volumes.mount_volumes(pod, self._objects, referenced, self.allocatable)

    async def _shown(
        self, pod: core_pb2.Pod, volumes: Sequence[volumes_pb2.Volume], no_token: list[str]
    ) -> env.Referenced:
        """Return the objects and tokens that the volumes show. If a token is missing that the pod does not
        wait for, the reason is added to `no_token`."""
        names = pods.references_in(volumes=volumes)
        # The node makes this ConfigMap itself. So it needs no watch for each namespace, and does not wait for
        # the controller that publishes it.
        names.config_maps.discard(token_volume.ROOT_CA_CONFIG_MAP)
        found = await self._referenced(pod, names, VolumeError)
        tokens = {}
        for volume in volumes:
            for path, spec in payload.tokens_of(volume).items():
                stored = partial(self._volumes.stored_token, pod.metadata.uid, volume.name, path)
                try:
                    tokens[spec] = await self._tokens.get(pod, spec, stored=stored)
                except H9sError as error:
                    if not token_volume.is_automatic(volume):
                        raise VolumeError(f"volume {volume.name!r} has no token: {error.message}") from error
                    no_token.append(f"{error.message}; volume {volume.name!r} gets it later")
        root_ca = {token_volume.ROOT_CA_CONFIG_MAP: self._tokens.root_ca(pod.metadata.uid)}
        return replace(found, config_maps={**found.config_maps, **root_ca}, tokens=tokens)

    def _network_files(
        self, pod: core_pb2.Pod, mounts: Iterable[Mount], pod_ip: str, names: ClusterNames
    ) -> tuple[Mount, ...]:
        """Return the mounts of /etc/hosts and /etc/resolv.conf, unless the container mounts its own."""
        taken = {mount.container_path for mount in mounts}
        try:
            texts = etc_files.files(pod, pod_ip=pod_ip, names=names, connected=self._connects)
            if names.server and pod_ip and not pod.spec.host_network:
                # Tell the cluster's DNS which name servers of its own the pod has, or that it has none.
                servers = "\n".join(name_servers(pod))
                file = self._write(pod.metadata.uid, "name-servers", servers) if servers else None
                own_name_servers.announce(pod_ip, file)
            return tuple(
                Mount(str(self._write(pod.metadata.uid, path, text)), path, is_ours=True)
                for path, text in texts.items()
                if path not in taken
            )
        except InvalidError as error:
            raise ContainerConfigError(error.message) from error
        except OSError as error:
            raise VolumeError(f"cannot write the pod's /etc/hosts or /etc/resolv.conf: {error}") from error

    def _write(self, uid: str, path: str, text: str) -> Path:
        file = self._volumes.file(uid, path.rpartition("/")[2])
        content = text.encode()
        if not _holds(file, content):
            # Written in place: other containers of the pod have mounted this file.
            file.write_bytes(content)
            file.chmod(0o644)
        return file

    async def _referenced(
        self, pod: core_pb2.Pod, names: pods.References, error_class: type[E]
    ) -> env.Referenced:
        return env.Referenced(
            await self._read(config_pb2.ConfigMap, pod, names.config_maps, error_class),
            await self._read(config_pb2.Secret, pod, names.secrets, error_class),
        )

    async def _read(
        self, cls: type[M], pod: core_pb2.Pod, names: set[str], error_class: type[E]
    ) -> dict[str, M]:
        ordered = sorted(names)
        reads = (
            self._objects.get(
                cls,
                pod.metadata.namespace,
                name,
                user=pod.metadata.uid,
                # `rollout-on-change` replaces pods for a new version of an object, so such a pod must not get
                # an old one from a cache.
                fresh=CONFIG_CHANGE in pod.metadata.annotations,
            )
            for name in ordered
        )
        try:
            found = await asyncio.gather(*reads)
        except H9sError as error:
            raise error_class(error.message) from error
        return {name: obj for name, obj in zip(ordered, found, strict=True) if obj is not None}


def _has_tokens(volume: volumes_pb2.Volume) -> bool:
    return any(source.HasField("service_account_token") for source in volume.projected.sources)


def _mounts_token(container: core_pb2.Container) -> bool:
    return any(mount.name == token_volume.NAME for mount in container.volume_mounts)


def _without_token(
    pod: core_pb2.Pod, container: core_pb2.Container
) -> tuple[core_pb2.Pod, core_pb2.Container]:
    """Return copies of the pod and the container without the token volume that admission has added."""
    pod = copy.deepcopy(pod)
    token_volume.remove(pod.spec)
    return pod, next(each for each in pods.all_containers(pod) if each.name == container.name)


def _holds(file: Path, content: bytes) -> bool:
    """Return whether the file exists and has exactly this content. Containers may write to it."""
    try:
        with file.open("rb") as opened:
            return opened.read(len(content) + 1) == content
    except FileNotFoundError:
        return False
