"""The Docker driver: implements `Runtime` on one Docker Engine."""

from __future__ import annotations

import asyncio
import logging
import os
import socket
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from h9s.clock import Clock
from h9s.concurrency.time_limit import time_limit
from h9s.kubelet.docker import cgroup_stats, engine_answers, engine_requests, labels, old_formats
from h9s.kubelet.docker.archive_command import DockerArchive
from h9s.kubelet.docker.cgroups import CgroupReader
from h9s.kubelet.docker.client import DockerClient, says_not_running
from h9s.kubelet.docker.container_cache import ContainerCache
from h9s.kubelet.docker.container_creation import ContainerCreator
from h9s.kubelet.docker.disk_use import disk_use
from h9s.kubelet.docker.engine import DockerEngine, EngineMemory
from h9s.kubelet.docker.exec_attach import DockerAttach, DockerExec
from h9s.kubelet.docker.image_loader import DockerImageLoader
from h9s.kubelet.docker.image_store import DockerImageStore, image_folder
from h9s.kubelet.docker.images import Images
from h9s.kubelet.docker.logs import read_log
from h9s.kubelet.docker.oom_events import OomEvents
from h9s.kubelet.docker.pausing import Pauses
from h9s.kubelet.docker.pod_cgroups import PodCgroups
from h9s.kubelet.docker.sandboxes import Sandboxes, force_remove
from h9s.kubelet.docker.volume_filling import VolumeFiller
from h9s.kubelet.kernel import oom_scores
from h9s.kubelet.kernel.cgroups import PodsCgroup
from h9s.kubelet.kernel.counters import Interface
from h9s.kubelet.kernel.directories import DiskUse
from h9s.kubelet.network import connect_retries, docker_resolver, pod_connections
from h9s.kubelet.network.pod_network import PodNetwork
from h9s.kubelet.runtime.configs import ContainerConfig, Login, SandboxConfig, Size
from h9s.kubelet.runtime.interface import (
    AttachOptions,
    ContainerSample,
    CreateContainerError,
    ExecOptions,
    ExecSession,
    GoneError,
    Image,
    ImageLoader,
    LogOptions,
    RuntimeFailureError,
    RuntimeInfo,
    RuntimeUnavailableError,
)
from h9s.kubelet.runtime.observed import ObservedPod, ObservedSandbox
from h9s.kubelet.runtime.stats import ContainerStats
from h9s.network.namespaces import namespace_of
from h9s.network.nftables import NftablesError

logger = logging.getLogger(__name__)

#: The relevant events; the engine also reports every exec. "died" and "remove" are Podman's names.
_EVENTS = ("start", "die", "died", "oom", "destroy", "remove", "health_status")
_RECONNECT_SECONDS = 0.5
#: How long closing waits for the calls to an engine that has not answered its last ping.
_CLOSE_SECONDS = 2.0


def _is_local(address: str, root: str) -> bool:
    """Return whether the engine runs on this machine. A loopback address may be a tunnel to another machine,
    so it counts only if `root`, the engine's data folder, exists here."""
    is_loopback = urlsplit(address).hostname in ("localhost", "127.0.0.1", "::1")
    return "unix://" in address or (is_loopback and os.path.isdir(root))


class DockerRuntime:
    """The `Runtime` that runs pods as containers of one Docker Engine."""

    name = "docker"
    has_own_files = True
    has_own_network = True

    def __init__(
        self,
        engine: DockerClient,
        *,
        owner: labels.Owner,
        clock: Clock,
        network: PodNetwork | None = None,
        allow_cached_images: bool = False,
        bounds_pods: bool = False,
        memory_file: Path | None = None,
    ) -> None:
        """Create the driver.

        `network` connects the pods; if it is None, the engine does. With `allow_cached_images`, the local
        image is used where its registry cannot be reached. With `bounds_pods`, all containers get one parent
        cgroup, if this process can set its limits. `memory_file` keeps what `prepare_from` needs.
        """
        self._bounds_pods = bounds_pods
        #: `pods_cgroup` is the one cgroup around all pods, and `_pod_cgroups` manages those of single pods.
        #: `prepare` sets each if this node uses it.
        self.pods_cgroup: PodsCgroup | None = None
        self._pod_cgroups: PodCgroups | None = None
        #: Why a pod's last container was created without the pod's own cgroup, by pod uid.
        self._unbounded: dict[str, str] = {}
        #: The client for the engine's API. It is not the same as `self.engine` below.
        self._engine = engine
        self._pauses = Pauses(engine, clock=clock)
        self._network = network
        self._control_groups = CgroupReader()
        self._owner = owner
        self._images = Images(engine, clock=clock, allow_cached=allow_cached_images)
        self.image_loader: ImageLoader | None = DockerImageLoader(engine)
        self.image_store = DockerImageStore(engine, self._images)
        self._oom_events = OomEvents()
        self._filler = VolumeFiller(engine)
        self._cache = ContainerCache(
            engine,
            owner=owner,
            clock=clock,
            remove=self.remove_container,
            oom_events=self._oom_events,
            network=network,
        )
        self._sandboxes = Sandboxes(engine, self._cache, owner=owner, network=network)
        self._creator = ContainerCreator(engine, self._cache, self._control_groups)
        #: Pings the engine, and finds and stops containers without its help.
        self.engine = DockerEngine(
            engine,
            self._cache,
            reconnect=self._reconnect,
            memory_file=memory_file,
            connects_pods=network is not None,
        )
        #: Whether the sandbox image exists and the sandboxes of the last run have been taken over.
        self._is_open = False
        self._node_memory_bytes = 0
        #: Whether the engine may give containers a negative OOM score.
        self._may_protect = False

    async def prepare(self) -> RuntimeInfo:
        """Connect to the engine, and create the sandbox image if it is missing."""
        await self._engine.connect()
        prepared = await self._configure(await self._engine.call("info", "GET", "/info"))
        await self._open()
        return prepared

    async def prepare_from(self, memory: EngineMemory, problem: str) -> RuntimeInfo:
        """Prepare the driver from what it remembers, in place of `prepare`, while the engine does not answer.
        The first successful ping completes the preparation."""
        self.engine.has_answered, self.engine.sees_processes = False, memory.sees_processes
        if self._network is not None:
            self._network.hold()
        return replace(await self._configure(memory.info), problem=problem)

    async def _reconnect(self) -> None:
        await self._engine.connect()
        if not self._is_open:
            await self._open()
            if self._network is not None:
                self._network.resume()

    async def _open(self) -> None:
        info = self._creator.info
        await self._sandboxes.open(architecture=str(info["Architecture"]), may_protect=self._may_protect)
        await self.engine.learn(info)
        self._is_open = True

    async def _configure(self, info: Mapping[str, Any]) -> RuntimeInfo:
        self._creator.info = info
        self._node_memory_bytes = int(info["MemTotal"])
        is_local = _is_local(self._engine.address, info.get("DockerRootDir", ""))
        is_root = os.geteuid() == 0 and "name=rootless" not in (info.get("SecurityOptions") or ())
        # Protecting a process from the OOM killer needs a privilege. If this process is protected, a local
        # engine that runs as root has that privilege too.
        self._may_protect = is_local and is_root and oom_scores.is_protected()
        if is_local and is_root and info.get("CgroupDriver") in ("systemd", "cgroupfs"):
            self._use_pods_cgroup(PodsCgroup(info["CgroupDriver"]))
            self._pod_cgroups = await asyncio.to_thread(
                PodCgroups,
                info["CgroupDriver"],
                self._owner,
                below_all_pods=self._bounds_pods,
                components=lambda: self._engine.components,
            )
            await self._pod_cgroups.outlast_shutdown()
        elif self._bounds_pods:
            logger.warning(
                "only eviction stops pods from using reserved resources: a shared limit for all pods "
                "requires root, and an engine on this machine that runs as root"
            )
        folder = image_folder(info) if is_local and "DockerRootDir" in info else ""
        return replace(engine_answers.runtime_info(info), container_folder=folder)

    def _use_pods_cgroup(self, group: PodsCgroup) -> None:
        """Use the common cgroup of all pods, or lift its limits if pods are not to be bounded."""
        if self._bounds_pods:
            self.pods_cgroup = group
            return
        try:
            group.lift()
        except OSError as error:
            logger.warning("running pods keep their common limit: %s", error)

    async def close(self) -> None:
        if self._network is not None:
            await self._network.close()
        with suppress(TimeoutError):
            async with time_limit(None if self.engine.has_answered else _CLOSE_SECONDS):
                await self._engine.close()

    async def ensure_image(
        self, image: str, pull_policy: str, *, has_command: bool, logins: Sequence[Login] = ()
    ) -> Image:
        del has_command
        return await self._images.ensure(image, pull_policy, logins)

    def unsupported(self, sandbox: SandboxConfig, container: ContainerConfig) -> tuple[str, ...]:
        del sandbox
        found = [*engine_requests.unsupported(container.size), *self._creator.caveats(container)]
        if why := self._unbounded.get(container.pod.uid):
            found.append(f"the pod's limits apply to each container separately, not to all together: {why}")
        return tuple(found)

    # -- sandboxes and containers

    async def create_sandbox(self, config: SandboxConfig) -> str:
        return await self._sandboxes.create(config)

    async def remove_sandbox(self, sandbox_id: str) -> None:
        await self._sandboxes.remove(sandbox_id)

    async def create_container(self, config: ContainerConfig) -> str:
        body = engine_requests.container_body(
            config,
            owner=self._owner,
            node_memory_bytes=self._node_memory_bytes,
            may_protect=self._may_protect,
        )
        group = self.pods_cgroup
        if group is not None:
            body["HostConfig"].update(CgroupParent=group.parent, PidsLimit=group.container_pids)
        if config.pod_size is not None:
            parent = await self._limit_pod(config.pod.uid, config.pod_size)
            if parent:
                body["HostConfig"]["CgroupParent"] = parent
        name = labels.container_name(config.pod, config.name, config.attempt)
        try:
            await self._filler.fill(config)
            if config.resolver and self._network is not None:
                await self._prepare_network(config.sandbox_id, config.resolver)
            return await self._creator.create(name, body, config)
        except (RuntimeUnavailableError, GoneError):
            raise
        except RuntimeFailureError as error:
            raise CreateContainerError(error.message) from error

    async def _prepare_network(self, sandbox_id: str, server: str) -> None:
        """Make Docker's resolver answer in the sandbox of a stack's pod, and let its connections find a
        replacement soon. Raises GoneError and RuntimeFailureError."""
        process_id = (await self._cache.get_or_inspect(sandbox_id)).process_id
        # The number of a process that has ended may belong to another one by now.
        if not await asyncio.to_thread(self._control_groups.is_of, sandbox_id, process_id):
            raise GoneError(f"sandbox {sandbox_id} is not running")
        try:
            await asyncio.to_thread(docker_resolver.forward_queries, namespace_of(process_id), server)
        except (NftablesError, OSError) as error:
            raise RuntimeFailureError(
                f"cannot set up {docker_resolver.ADDRESS} in the pod: {error}"
            ) from error
        try:
            await asyncio.to_thread(connect_retries.retry_every_second, namespace_of(process_id))
        except OSError as error:
            logger.warning("connections of sandbox %s may find a replacement late: %s", sandbox_id, error)

    async def _limit_pod(self, uid: str, size: Size) -> str:
        """Give the pod its own cgroup, and return its name, or "" if the pod cannot have one."""
        if self._pod_cgroups is None:
            self._unbounded[uid] = "that requires root, and an engine on this machine that runs as root"
            return ""
        try:
            parent = await self._pod_cgroups.limit(uid, size)
        except OSError as error:
            self._unbounded[uid] = (
                "systemd is not responding" if isinstance(error, TimeoutError) else str(error)
            )
            return ""
        self._unbounded.pop(uid, None)
        return parent

    async def resize_container(self, container_id: str, size: Size) -> Sequence[str]:
        body = engine_requests.size_settings(size)
        answer = await self._engine.call("update", "POST", f"/containers/{container_id}/update", body=body)
        return (*engine_requests.unsupported(size), *(answer.get("Warnings") or ()))

    async def start_container(self, container_id: str) -> None:
        await self._cache.start(container_id, lambda: self._start(container_id))
        await self.engine.learn(self._creator.info)
        if self.pods_cgroup is not None:
            # The engine creates that cgroup with the first container, so it may be new.
            await asyncio.to_thread(self.pods_cgroup.enforce, must_exist=True)

    async def _start(self, container_id: str) -> None:
        try:
            await self._engine.call("start_container", "POST", f"/containers/{container_id}/start")
        except (RuntimeUnavailableError, GoneError):
            raise
        except RuntimeFailureError as error:
            raise engine_answers.start_error(error.message) from error

    async def terminate_container(self, container_id: str) -> None:
        inspection = await self._cache.get_or_inspect(container_id)
        await self._signal(container_id, inspection.stop_signal)

    async def kill_container(self, container_id: str) -> None:
        self._oom_events.expect_none(container_id)
        await self._signal(container_id, "SIGKILL")

    async def _signal(self, container_id: str, name: str) -> None:
        try:
            await self._engine.call(
                "kill", "POST", f"/containers/{container_id}/kill", query={"signal": name}
            )
        except (RuntimeUnavailableError, GoneError):
            raise
        except RuntimeFailureError as error:
            if not says_not_running(error):
                raise

    async def pause_container(self, container_id: str) -> None:
        await self._pauses.pause(container_id)

    def unpause_command(self, container_ids: Sequence[str]) -> list[str]:
        return self._pauses.unpause_command(container_ids)

    async def unpause_container(self, container_id: str) -> None:
        await self._pauses.unpause(container_id)

    async def remove_container(self, container_id: str) -> None:
        await force_remove(self._engine, container_id)

    # -- looking

    async def observe(self, pod_uid: str) -> ObservedPod:
        return await self._cache.observe_pod(pod_uid)

    async def observe_all(self) -> dict[str, ObservedPod]:
        """Return what the engine has of all pods. Also remove the cgroups of pods that are gone, which the
        engine leaves behind."""
        # These uids are taken before the engine's list is read. A pod that gets a cgroup meanwhile may be
        # missing from that list, and its cgroup must not be removed.
        uids_with_limits = self._unbounded.keys() | (self._pod_cgroups.uids if self._pod_cgroups else ())
        found = await self._cache.observe_all()
        await self.engine.learn(self._creator.info)
        gone = uids_with_limits - found.keys()
        self._unbounded = {uid: why for uid, why in self._unbounded.items() if uid not in gone}
        if self._pod_cgroups is not None:
            await self._pod_cgroups.remove(gone)
        return found

    async def sample(self, container_ids: Sequence[str]) -> dict[str, ContainerSample]:
        """Read usage from the kernel's cgroup files where they are accessible, else ask the engine. It
        is asked for all containers at once, since each answer waits a second for its next measurement."""
        found = await asyncio.to_thread(self._control_groups.samples, self._process_ids(container_ids))
        rest = [container_id for container_id in container_ids if container_id not in found]
        answers = await asyncio.gather(*map(self._ask_for_sample, rest))
        return found | {
            each: sample for each, sample in zip(rest, answers, strict=True) if sample is not None
        }

    async def stats(self, container_ids: Sequence[str]) -> dict[str, ContainerStats]:
        """Return the usage of the containers. Where the kernel's cgroup files are not accessible, it has only
        CPU time and memory."""
        process_ids = self._process_ids(container_ids)
        found = await asyncio.to_thread(cgroup_stats.container_stats, self._control_groups, process_ids)
        rest = await self.sample([each for each in container_ids if each not in found])
        return found | {each: ContainerStats(one.cpu_nanos, one.memory_bytes) for each, one in rest.items()}

    async def disk_use(self, pod: ObservedPod) -> dict[str, DiskUse]:
        return await disk_use(self._engine, pod)

    async def interfaces(self, sandbox_ids: Sequence[str]) -> dict[str, tuple[Interface, ...]]:
        process_ids = self._process_ids(sandbox_ids)
        return await asyncio.to_thread(cgroup_stats.sandbox_interfaces, self._control_groups, process_ids)

    async def log_file(self, container_id: str) -> Path | None:
        try:
            path = (await self._cache.get_or_inspect(container_id)).log_path
        except GoneError:
            return None
        return Path(path) if path else None

    def _process_ids(self, container_ids: Sequence[str]) -> dict[str, int]:
        return {
            container_id: inspection.process_id
            for container_id in container_ids
            if (inspection := self._cache.get(container_id)) is not None
        }

    async def _ask_for_sample(self, container_id: str) -> ContainerSample | None:
        try:
            stats = await self._engine.call(
                "stats", "GET", f"/containers/{container_id}/stats", query={"stream": 0, "one-shot": 1}
            )
        except GoneError:
            return None
        return engine_answers.container_sample(stats)

    async def events(self) -> AsyncGenerator[str, None]:
        query = {"filters": engine_requests.event_filters(self._owner.filters(), _EVENTS)}
        is_unreachable = False
        while True:
            try:
                request = self._engine.stream("GET", "/events", query=query)
                async with request as response, aclosing(response.json_lines()) as lines:
                    if is_unreachable:
                        logger.info("the Docker Engine is responding again")
                        is_unreachable = False
                    self._cache.invalidate_all()
                    # Events may have been missed, so the caller has to look at all pods again.
                    yield ""
                    async for line in lines:
                        actor = line["Actor"]
                        if line["Action"] == "oom":
                            self._oom_events.record(actor["ID"])
                        if not self._cache.is_external_change(actor["ID"], line["Action"]):
                            continue
                        attributes = actor["Attributes"]
                        if labels.POD_UID in attributes:
                            yield attributes[labels.POD_UID]
                        elif not old_formats.is_unassigned(attributes["name"]):
                            yield old_formats.assigned_pod(attributes["name"])[0].uid
                logger.warning("the Docker Engine closed the event stream; reconnecting")
            except RuntimeFailureError as error:
                if not is_unreachable:
                    logger.warning("no events from the Docker Engine: %s; trying again", error.message)
                    is_unreachable = True
            await asyncio.sleep(_RECONNECT_SECONDS)

    # -- into a container

    def logs(self, container_id: str, options: LogOptions) -> AsyncGenerator[bytes, None]:
        return read_log(self._engine, self._cache, container_id, options)

    async def exec(self, container_id: str, options: ExecOptions) -> ExecSession:
        if options.is_archive:
            return DockerArchive(self._engine, container_id, *options.command)
        return await self._pauses.start_command(
            container_id, lambda: DockerExec.start(self._engine, container_id, options)
        )

    async def attach(self, container_id: str, options: AttachOptions) -> ExecSession:
        inspection = await self._cache.get_or_inspect(container_id)
        return await DockerAttach.start(self._engine, container_id, options, tty=inspection.tty)

    async def connect(self, sandbox_id: str, port: int) -> socket.socket:
        """Connect from inside the pod's network namespace where the howbelet may enter it."""
        inspection = await self._cache.get_or_inspect(sandbox_id)
        if not (inspection.is_running and isinstance(inspection.found, ObservedSandbox)):
            raise GoneError(f"sandbox {sandbox_id} is not running")
        address, process_id = inspection.found.address, inspection.process_id
        try:
            if await asyncio.to_thread(self._control_groups.is_of, sandbox_id, process_id):
                return await pod_connections.connect_inside(namespace_of(process_id), address, port)
        except (PermissionError, FileNotFoundError):
            logger.debug("cannot enter the network of sandbox %s", sandbox_id)
        # A sandbox without an address uses the host's network.
        return await pod_connections.connect(address or "127.0.0.1", port)
