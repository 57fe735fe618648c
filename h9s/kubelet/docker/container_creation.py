"""Creates containers so that they get the same conditions on every engine, whatever its version and settings:
enough open files, a log that loses no lines, volumes that SELinux lets them read, and GPUs that survive a
reload of systemd."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterator, Mapping
from typing import Any

from h9s.kubelet.docker import cdi, engine_answers, sandboxes, selinux
from h9s.kubelet.docker.cgroups import CgroupReader
from h9s.kubelet.docker.client import DockerClient
from h9s.kubelet.docker.container_cache import ContainerCache
from h9s.kubelet.runtime.configs import ContainerConfig
from h9s.kubelet.runtime.interface import GoneError, RuntimeFailureError, RuntimeUnavailableError

#: The limit of open files that containerd 1 gave to containers. Since version 2 they inherit systemd's soft
#: limit of 1,024.
_OPEN_FILES = 1 << 20
_OPEN_FILES_LINE = re.compile(r"^Max open files +(\d+) +(\d+)", re.MULTILINE)
#: The engine adds its own `log-opts` to a container's. If they include this option, it refuses the log mode
#: `blocking`, in which no line is lost. The container is then created without that mode.
_LOG_BUFFER = "max-buffer-size"


class ContainerCreator:
    """Creates containers, and makes up for the differences between engines. It belongs to one event loop."""

    def __init__(self, engine: DockerClient, cache: ContainerCache, control_groups: CgroupReader) -> None:
        self._engine = engine
        self._cache = cache
        self._control_groups = control_groups
        #: The engine's last answer to `/info`.
        self.info: Mapping[str, Any] = {}
        #: The GPUs that the CDI specifications described when they were last read.
        self._cdi_gpus: set[str] = set()
        self._drops_log_lines = False

    async def create(self, name: str, body: Mapping[str, Any], config: ContainerConfig) -> str:
        """Create the container of this request, and return its id. Raises the engine's errors."""
        host_config = dict(body["HostConfig"])
        has_own_limit = any(each.name == "nofile" for each in config.extras.ulimits)
        if not has_own_limit and (limit := await self._open_files(config.sandbox_id)):
            open_files = {"Name": "nofile", "Soft": limit[0], "Hard": limit[1]}
            host_config["Ulimits"] = [*host_config.get("Ulimits", ()), open_files]
        if config.devices.gpus and await self._has_cdi_for(config.devices.gpus):
            devices = [f"{cdi.KIND}={gpu}" for gpu in config.devices.gpus]
            other_cdi_requests = [each for each in host_config["DeviceRequests"] if each["Driver"] == "cdi"]
            host_config["DeviceRequests"] = [{"Driver": "cdi", "DeviceIDs": devices}, *other_cdi_requests]
        if engine_answers.uses_selinux(self.info):
            await asyncio.to_thread(_label_own_mounts, config)
        log = host_config["LogConfig"]
        blocking = {**log, "Config": {**log["Config"], "mode": "blocking"}}
        try:
            created = await self._post(name, {**body, "HostConfig": {**host_config, "LogConfig": blocking}})
            self._drops_log_lines = False
        except (RuntimeUnavailableError, GoneError):
            raise
        except RuntimeFailureError as error:
            if _LOG_BUFFER not in error.message:
                raise RuntimeFailureError(self._with_cause(error.message)) from error
            created = await self._post(name, {**body, "HostConfig": host_config})
            self._drops_log_lines = True
        return created

    def caveats(self, config: ContainerConfig) -> Iterator[str]:
        """Yield what a container that was just created lacks on this engine, as texts for people."""
        if self._drops_log_lines:
            yield (
                "its log loses lines when it writes faster than Docker stores them: remove "
                f"{_LOG_BUFFER} from log-opts in /etc/docker/daemon.json, and restart Docker"
            )
        if self.info.get("CgroupDriver") == "systemd" and not self._cdi_gpus.issuperset(config.devices.gpus):
            turn_on = ""
            if not self.info.get("CDISpecDirs"):
                turn_on = (
                    'put "features": {"cdi": true} into /etc/docker/daemon.json of Docker 25 or later, '
                    "restart Docker, "
                )
            yield (
                "it loses its GPUs at `systemctl daemon-reload`, since they do not come through CDI: "
                f"{turn_on}run `{cdi.GENERATE}` on the node, and restart the pod"
            )
        is_confined = not (config.security.privileged or config.host_pid or config.host_ipc)
        foreign = [mount.container_path for mount in config.mounts if not mount.is_ours]
        if foreign and is_confined and engine_answers.uses_selinux(self.info):
            yield (
                f"SELinux may deny it {', '.join(foreign)}, since h9s labels only its own volumes: run "
                "`chcon -R -t container_file_t` on a hostPath, `setsebool -P virt_use_nfs on` for NFS"
            )

    async def _post(self, name: str, body: Mapping[str, Any]) -> str:
        return await sandboxes.create(self._engine, "create_container", name, body)

    def _with_cause(self, refusal: str) -> str:
        if "bind source path does not exist" in refusal and engine_answers.is_snap(self.info):
            return f"{refusal}: {engine_answers.SNAP_PROBLEM}"
        return refusal

    async def _open_files(self, sandbox_id: str) -> tuple[int, int] | None:
        """Return the soft and hard limit of open files to ask for.

        A container that asks for more than the engine's own hard limit may not start. That limit is read from
        the sandbox's process, so the result is None if that process cannot be seen from here. It is also None
        if the engine's `default-ulimits` set the limit.
        """
        sandbox = await self._cache.get_or_inspect(sandbox_id)
        if sandbox.has_open_files_limit:
            return None
        return await asyncio.to_thread(self._raised_limit, sandbox_id, sandbox.process_id)

    def _raised_limit(self, sandbox_id: str, process_id: int) -> tuple[int, int] | None:
        if not self._control_groups.is_of(sandbox_id, process_id):
            return None
        try:
            limits = (self._control_groups.proc / str(process_id) / "limits").read_text(encoding="ascii")
        except (FileNotFoundError, ProcessLookupError):
            raise GoneError(f"sandbox {sandbox_id} is not running") from None
        found = _OPEN_FILES_LINE.search(limits)
        if found is None:
            return None
        soft, hard = map(int, found.groups())
        return max(soft, min(hard, _OPEN_FILES)), hard

    async def _has_cdi_for(self, gpus: tuple[str, ...]) -> bool:
        """Return whether CDI describes all these GPUs. The specifications are read each time, so that the
        advice in `caveats` works without a restart of the howbelet."""
        self.info = await self._engine.call("info", "GET", "/info")
        try:
            self._cdi_gpus = await asyncio.to_thread(cdi.described_gpus, self.info.get("CDISpecDirs") or ())
        except OSError as error:
            raise RuntimeFailureError(f"cannot read the CDI specifications: {error}") from error
        return self._cdi_gpus.issuperset(gpus)


def _label_own_mounts(config: ContainerConfig) -> None:
    for mount in config.mounts:
        if mount.is_ours:
            try:
                selinux.share_with_containers(mount.host_path)
            except OSError as error:
                raise RuntimeFailureError(f"cannot label {mount.host_path} for SELinux: {error}") from error
