"""The process driver: implements `Runtime` with processes of this machine.

Its state is in files, so it outlives the howbelet. Each run of a container has a directory. The driver writes
`config.json` there, and the run exists as long as that file does. The shim adds `shim.json` with its own pid,
`start.json` with the program's pid once that runs, and `exit.json` when it has ended or could not start.

The files are small and local: reading them takes tens of microseconds, and happens on the event loop.
"""

from __future__ import annotations

import asyncio
import os
import platform
import shutil
import signal
import socket
from collections.abc import AsyncGenerator, Iterator, Sequence
from contextlib import aclosing, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from h9s.api.details import Fault
from h9s.clock import Clock
from h9s.errors import UnsupportedError
from h9s.kubelet import metrics
from h9s.kubelet.kernel import directories, linux_mounts, oom_scores
from h9s.kubelet.kernel.counters import Interface
from h9s.kubelet.kernel.directories import DiskUse
from h9s.kubelet.kernel.remove_tree import remove_tree
from h9s.kubelet.network import pod_connections
from h9s.kubelet.process import images, mounting, pausing, records
from h9s.kubelet.process.addresses import Addresses
from h9s.kubelet.process.exec_attach import ProcessAttach, ProcessExec
from h9s.kubelet.process.logs import read_log
from h9s.kubelet.process.records import (
    ContainerId,
    PodDirectory,
    observed_container,
    read_json,
    send_signal,
    stop_signal,
    write_json,
)
from h9s.kubelet.process.watcher import ProcessWatcher
from h9s.kubelet.runtime import process_usage
from h9s.kubelet.runtime.configs import ContainerConfig, Login, SandboxConfig, Security, Size
from h9s.kubelet.runtime.interface import (
    GO_ARCHITECTURES,
    AttachOptions,
    ContainerSample,
    CreateContainerError,
    ExecOptions,
    ExecSession,
    GoneError,
    Image,
    ImageLoader,
    ImagePullError,
    LogOptions,
    RuntimeFailureError,
    RuntimeInfo,
    SandboxError,
    StartContainerError,
)
from h9s.kubelet.runtime.observed import CANNOT_RUN, ObservedContainer, ObservedPod, ObservedSandbox
from h9s.kubelet.runtime.stats import ContainerStats
from h9s.programs.runner import start_program

_SHIM = Path(__file__).resolve().parent / "shim.py"
_NO_LIMITS = "the process runtime does not enforce cpu and memory limits"
_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


class ProcessRuntime:
    """The `Runtime` that runs pods as processes of this machine."""

    name = "process"
    has_own_files = False
    has_own_network = False
    image_loader: ImageLoader | None = None
    engine = None

    def __init__(self, root: Path, *, addresses: Path, clock: Clock) -> None:
        """Create the driver. `root` is this node's directory, and `addresses` the directory that all
        howbelets of the machine share."""
        self._root = root.resolve()
        self._addresses = Addresses(addresses)
        self._clock = clock
        self._may_mount = linux_mounts.may_mount()
        self._watcher = ProcessWatcher()
        self._events: asyncio.Queue[str] = asyncio.Queue()

    async def prepare(self) -> RuntimeInfo:
        """Take over the containers that an earlier howbelet has started."""
        self._root.mkdir(parents=True, exist_ok=True, mode=0o700)
        # As `Runtime.events` promises, the first event says that events may have been missed.
        self._events.put_nowait("")
        await self.observe_all()
        for pod in records.pod_directories(self._root):
            if any(pod.sandboxes()):
                # The shared directory may have been cleared since, by a restart of the machine.
                self._addresses.reserve(pod.uid, pod.path)
        return replace(machine_info(), container_folder=str(self._root))

    async def close(self) -> None:
        self._watcher.close()

    async def ensure_image(
        self, image: str, pull_policy: str, *, has_command: bool, logins: Sequence[Login] = ()
    ) -> Image:
        """Return a stand-in for the image. This driver has no images, but a few names stand for programs of
        this machine."""
        del pull_policy, logins
        if images.find(image) is not None:
            return Image(f"program:{image}")
        if not has_command:
            raise ImagePullError("ErrImagePull", images.explanation(image), Fault.NO_PROGRAM)
        return Image(
            f"none:{image}",
            warning=f"the process runtime has no image {image!r}: this machine's own programs are run",
        )

    def unsupported(self, sandbox: SandboxConfig, container: ContainerConfig) -> list[str]:
        caveats = mounting.unsupported(container, may_mount=self._may_mount)
        if container.cpu_limit_millis or container.memory_limit_bytes:
            caveats.append(_NO_LIMITS)
        if container.devices.files:
            caveats.append("the process runtime does not keep other containers from its devices")
        extras = container.extras
        asked = {"ulimits": extras.ulimits, "devices": extras.devices, "dns": extras.name_servers}
        caveats += [f"the process runtime ignores h9s.io/{name}" for name, value in asked.items() if value]
        if extras.tmpfs:
            caveats.append("the process runtime ignores h9s.io/tmpfs: such a folder outlives a restart")
        if sandbox.ports:
            caveats.append("the process runtime does not support host ports: use the pod's own address")
        if container.security != Security():
            caveats.append(
                "the process runtime runs everything as its own user: securityContext has no effect"
            )
        if sandbox.host_network or sandbox.host_pid or sandbox.host_ipc:
            caveats.append("the process runtime does not support hostNetwork, hostPID and hostIPC")
        if container.shared_processes:
            caveats.append("the process runtime always lets containers see each other's processes")
        return caveats

    # -- sandboxes

    async def create_sandbox(self, config: SandboxConfig) -> str:
        """Create a sandbox, which here only reserves the pod's address."""
        pod = PodDirectory(self._root, config.pod.uid)
        with metrics.OPERATION_SECONDS.labels("create_sandbox").time(), _as_failure(SandboxError, "sandbox"):
            pod.work.mkdir(parents=True, exist_ok=True, mode=0o700)
            write_json(pod.path / "pod.json", {"namespace": config.pod.namespace, "name": config.pod.name})
            address = self._addresses.reserve(config.pod.uid, pod.path)
            record = {"hostname": config.hostname, "address": address, "at": self._clock.wall()}
            write_json(pod.sandbox(config.attempt), record)
        return f"{config.pod.uid}.{config.attempt}"

    async def remove_sandbox(self, sandbox_id: str) -> None:
        uid, _, attempt = sandbox_id.rpartition(".")
        pod = PodDirectory(self._root, uid)
        record = read_json(pod.sandbox(int(attempt)))
        pod.sandbox(int(attempt)).unlink(missing_ok=True)
        if record is not None and not any(pod.sandboxes()):
            self._addresses.release(record["address"], pod.path)
        await self._clean_up(pod)

    # -- containers

    async def create_container(self, config: ContainerConfig) -> str:
        pod = PodDirectory(self._root, config.pod.uid)
        sandbox_uid, _, sandbox_attempt = config.sandbox_id.rpartition(".")
        sandbox = read_json(PodDirectory(self._root, sandbox_uid).sandbox(int(sandbox_attempt)))
        if sandbox is None:
            raise GoneError(f"there is no sandbox {config.sandbox_id}")
        mounts = mounting.wanted_mounts(config, may_mount=self._may_mount)
        cwd = mounting.working_directory(pod.work, config.working_dir, mounts)
        directory = pod.container(config.name, config.attempt)
        environment = {
            "PATH": _PATH,
            "HOSTNAME": sandbox["hostname"],
            "HOME": str(pod.work),
            "POD_IP": sandbox["address"],
        }
        record = {
            "argv": images.command_line(config.image, config.command, config.args),
            "env": environment | dict(config.env),
            "cwd": str(cwd),
            "mounts": mounting.record(mounts),
            "scratch": str(directory / "scratch"),
            "stdin": config.stdin,
            "tty": config.tty,
            "image": config.image,
            "image_id": config.image_id,
            "sandbox_id": config.sandbox_id,
            "spec_hash": config.spec_hash,
            "grace_seconds": config.grace_seconds,
            "stop_signal": config.stop_signal,
            "oom_score": oom_scores.container_score(
                config.qos_class,
                request_bytes=config.memory_request_bytes,
                node_bytes=_memory_bytes(),
                may_protect=oom_scores.is_protected(),
            ),
            "at": self._clock.wall(),
        }
        with _as_failure(CreateContainerError, f"container {config.name}"):
            if cwd.is_relative_to(pod.work):
                cwd.mkdir(parents=True, exist_ok=True)
            if mounts:
                (directory / "scratch").mkdir(parents=True, exist_ok=True, mode=0o700)
            write_json(directory / "config.json", record)
        return str(ContainerId(config.pod.uid, config.name, config.attempt))

    async def resize_container(self, container_id: str, size: Size) -> list[str]:
        """Change nothing, and return a caveat if the size has limits. Requests only count for scheduling and
        eviction here."""
        del container_id
        return [_NO_LIMITS] if size.cpu_limit_millis or size.memory_limit_bytes else []

    async def start_container(self, container_id: str) -> None:
        """Start a shim, which starts the program and supervises it."""
        directory = self._directory(container_id)
        failing = _as_failure(StartContainerError, "cannot start a shim")
        with metrics.OPERATION_SECONDS.labels("start_container").time(), failing:
            process = await start_program(
                *images.PYTHON, str(_SHIM), str(directory), env={"PATH": _PATH}, start_new_session=True
            )
            # This does not wait for the container to end. The process forks the shim, and exits as soon as
            # the program runs or has failed to start.
            await process.wait()
        ended = read_json(directory / "exit.json")
        if ended is not None and ended["reason"] == CANNOT_RUN:
            metrics.OPERATION_ERRORS.labels("start_container", CANNOT_RUN).inc()
            raise StartContainerError(ended["message"])
        if process.returncode and read_json(directory / "shim.json") is None:
            raise CreateContainerError(f"its shim failed: {_shim_error(directory)}")
        self._watch_shim(ContainerId.parse(container_id).pod_uid, directory)

    async def terminate_container(self, container_id: str) -> None:
        """Signal the main process alone, as an engine does."""
        directory = self._directory(container_id)
        config = read_json(directory / "config.json") or {}
        self._signal(directory, stop_signal(config.get("stop_signal", "")))

    async def kill_container(self, container_id: str) -> None:
        if (pids := self._main_and_shim(container_id)) is not None:
            with _as_failure(RuntimeFailureError, f"cannot kill container {container_id}"):
                await asyncio.to_thread(pausing.kill, *pids)

    async def pause_container(self, container_id: str) -> None:
        pids = self._main_and_shim(container_id)
        with _as_failure(RuntimeFailureError, f"cannot pause container {container_id}"):
            if pids is not None and not await asyncio.to_thread(pausing.pause, *pids):
                raise RuntimeFailureError(f"the processes of container {container_id} do not pause")

    def unpause_command(self, container_ids: Sequence[str]) -> list[str]:
        parsed = map(ContainerId.parse, container_ids)
        found = (PodDirectory(self._root, each.pod_uid).container(each.name, each.attempt) for each in parsed)
        return [*pausing.RESUME, *map(str, found)]

    async def unpause_container(self, container_id: str) -> None:
        if (pids := self._main_and_shim(container_id)) is not None:
            with _as_failure(RuntimeFailureError, f"cannot unpause container {container_id}"):
                await asyncio.to_thread(pausing.resume, *pids)

    def _main_and_shim(self, container_id: str) -> tuple[int, int] | None:
        return pausing.main_and_shim(self._directory(container_id))

    async def remove_container(self, container_id: str) -> None:
        parsed = ContainerId.parse(container_id)
        pod = PodDirectory(self._root, parsed.pod_uid)
        directory = pod.container(parsed.name, parsed.attempt)
        self._signal(directory, signal.SIGKILL, to_group=True)
        # The shim may be writing its last files. Without the configuration, those no longer count as a
        # container.
        (directory / "config.json").unlink(missing_ok=True)
        shutil.rmtree(directory, ignore_errors=True)
        await self._clean_up(pod)

    # -- looking

    async def observe(self, pod_uid: str) -> ObservedPod:
        pod = PodDirectory(self._root, pod_uid)
        sandboxes = [
            ObservedSandbox(f"{pod_uid}.{attempt}", attempt, True, record["address"], record["at"])
            for attempt, path in pod.sandboxes()
            if (record := read_json(path)) is not None
        ]
        containers = [
            self._observe_container(ContainerId(pod_uid, name, attempt), directory, config)
            for name, attempt, directory in pod.containers()
            if (config := read_json(directory / "config.json")) is not None
        ]
        return ObservedPod(pod.identity(), tuple(sandboxes), tuple(containers))

    async def observe_all(self) -> dict[str, ObservedPod]:
        found = {pod.uid: await self.observe(pod.uid) for pod in records.pod_directories(self._root)}
        return {uid: pod for uid, pod in found.items() if not pod.is_empty}

    def _observe_container(
        self, container_id: ContainerId, directory: Path, config: dict[str, Any]
    ) -> ObservedContainer:
        # Check the shim first: it writes the exit code before it ends.
        is_alive = self._watch_shim(container_id.pod_uid, directory)
        return observed_container(container_id, directory, config, shim_is_alive=is_alive, clock=self._clock)

    async def sample(self, container_ids: Sequence[str]) -> dict[str, ContainerSample]:
        stats = await self.stats(container_ids)
        return {each: ContainerSample(one.cpu_nanos, one.working_set_bytes) for each, one in stats.items()}

    async def stats(self, container_ids: Sequence[str]) -> dict[str, ContainerStats]:
        main_pids = {}
        for container_id in container_ids:
            parsed = ContainerId.parse(container_id)
            pod = PodDirectory(self._root, parsed.pod_uid)
            started = read_json(pod.container(parsed.name, parsed.attempt) / "start.json")
            if started is not None and records.is_alive(started):
                main_pids[container_id] = int(started["pid"])
        return await asyncio.to_thread(lambda: process_usage.stats(main_pids, process_usage.processes()))

    async def disk_use(self, pod: ObservedPod) -> dict[str, DiskUse]:
        """Return the disk use of the logs by container id, and that of the working directory under "". What
        programs write elsewhere is not removed with the pod, and does not count."""
        own = PodDirectory(self._root, pod.identity.uid)
        folders = {"": own.work} | {run.id: own.container(run.name, run.attempt) for run in pod.containers}
        return await asyncio.to_thread(lambda: {key: directories.disk_use([folders[key]]) for key in folders})

    async def interfaces(self, sandbox_ids: Sequence[str]) -> dict[str, tuple[Interface, ...]]:
        """Return no interfaces, because pods have none of their own."""
        del sandbox_ids
        return {}

    async def log_file(self, container_id: str) -> Path | None:
        try:
            return self._directory(container_id) / "log"
        except GoneError:
            return None

    async def events(self) -> AsyncGenerator[str, None]:
        while True:
            yield await self._events.get()

    # -- into a container

    async def logs(self, container_id: str, options: LogOptions) -> AsyncGenerator[bytes, None]:
        async with aclosing(read_log(self._directory(container_id), options)) as pieces:
            async for piece in pieces:
                yield piece

    async def exec(self, container_id: str, options: ExecOptions) -> ExecSession:
        if options.is_archive:
            options = replace(options, command=images.archive_command(*options.command))
        directory = self._directory(container_id)
        started = read_json(directory / "start.json")
        if started is None or (directory / "exit.json").exists():
            raise GoneError(f"container {container_id} is not running")
        config = read_json(directory / "config.json") or {}
        # The command must not inherit the howbelet's protection from the OOM killer, if that has any.
        score = config.get("oom_score", 0) if oom_scores.is_protected() else None
        if not config.get("mounts"):
            return await ProcessExec.start(
                options, env=config["env"], cwd=Path(config["cwd"]), oom_score=score
            )
        inside = replace(options, command=mounting.command_inside(config, started["pid"], options.command))
        return await ProcessExec.start(inside, env=config["env"], cwd=Path("/"), oom_score=score)

    async def attach(self, container_id: str, options: AttachOptions) -> ExecSession:
        """Attach to the program's output, which comes in whole lines. Its input cannot be attached to."""
        if options.stdin:
            raise UnsupportedError("the process runtime does not support attaching to a container's input")
        return ProcessAttach(self._directory(container_id), options)

    async def connect(self, sandbox_id: str, port: int) -> socket.socket:
        """Connect to the pod's own address, and not to 127.0.0.1, which all pods share."""
        uid, _, attempt = sandbox_id.rpartition(".")
        record = read_json(PodDirectory(self._root, uid).sandbox(int(attempt)))
        if record is None:
            raise GoneError(f"there is no sandbox {sandbox_id}")
        return await pod_connections.connect(record["address"], port)

    # -- inside

    def _directory(self, container_id: str) -> Path:
        parsed = ContainerId.parse(container_id)
        directory = PodDirectory(self._root, parsed.pod_uid).container(parsed.name, parsed.attempt)
        if not (directory / "config.json").exists():
            raise GoneError(f"there is no container {container_id}")
        return directory

    def _watch_shim(self, pod_uid: str, directory: Path) -> bool | None:
        """Send an event when the container's shim ends. Return whether it runs, or None before its start."""
        shim = read_json(directory / "shim.json")
        return None if shim is None else self._watcher.watch(shim, lambda: self._events.put_nowait(pod_uid))

    def _signal(self, directory: Path, number: int, *, to_group: bool = False) -> None:
        started = read_json(directory / "start.json")
        if started is not None and not (directory / "exit.json").exists():
            send_signal(started, number, to_group=to_group)

    async def _clean_up(self, pod: PodDirectory) -> None:
        """Remove the pod's directory if it has no sandbox and no container any more."""
        has_containers = any((directory / "config.json").exists() for *_, directory in pod.containers())
        if pod.path.exists() and not any(pod.sandboxes()) and not has_containers:
            with suppress(OSError):
                await asyncio.to_thread(remove_tree, pod.path)


def _shim_error(directory: Path) -> str:
    """Return the last line of the shim's error file."""
    path = directory / "shim.err"
    lines = path.read_text(encoding="utf-8").splitlines() if path.exists() else []
    return lines[-1] if lines else "it left no reason"


@contextmanager
def _as_failure(error_class: type[RuntimeFailureError], doing: str) -> Iterator[None]:
    """Convert an OSError into an error of the runtime."""
    try:
        yield
    except (OSError, ValueError) as error:
        # ValueError is raised for characters that no path may have.
        raise error_class(f"{doing}: {error}") from error


def machine_info() -> RuntimeInfo:
    """Return the machine's properties, from the kernel and /etc/os-release."""
    system = platform.uname()
    return RuntimeInfo(
        version=f"process://{system.release}",
        cpu_millis=(os.cpu_count() or 1) * 1000,
        memory_bytes=_memory_bytes(),
        kernel_version=system.release,
        os_image=_os_image(Path("/etc/os-release")),
        operating_system=system.system.lower(),
        architecture=GO_ARCHITECTURES.get(system.machine, system.machine),
    )


def _memory_bytes() -> int:
    return os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")


def _os_image(release_file: Path) -> str:
    if not release_file.exists():
        return platform.system()
    for line in release_file.read_text(encoding="utf-8").splitlines():
        name, _, value = line.partition("=")
        if name == "PRETTY_NAME":
            return value.strip('"')
    return platform.system()
