"""A container runtime in memory: all operations finish at once.

Tests and simulations also play the outside world: a container exits, is killed or removed, or the engine
becomes unavailable. The fake implements `h9s.kubelet.runtime.interface.Runtime`, and fails if a container
runs twice at a time.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncGenerator, Callable, Collection, Sequence
from dataclasses import replace
from pathlib import Path

from h9s.clock import Clock
from h9s.kubelet.kernel.counters import Interface
from h9s.kubelet.kernel.directories import DiskUse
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
    ImagePullError,
    LogOptions,
    RuntimeFailureError,
    RuntimeInfo,
    RuntimeUnavailableError,
    StartContainerError,
)
from h9s.kubelet.runtime.observed import (
    CANNOT_RUN,
    COMPLETED,
    ERROR,
    EXIT_KILLED,
    ObservedContainer,
    ObservedPod,
    ObservedSandbox,
    PodIdentity,
    State,
)
from h9s.kubelet.runtime.stats import ContainerStats

#: The exit code of a program that SIGTERM has ended: 128 + 15.
_TERMINATED = 143


class FakeRuntime:
    """A runtime whose containers are only records. Every image exists but those in `missing_images`."""

    name = "fake"
    has_own_files = True
    has_own_network = True
    image_loader: ImageLoader | None = None

    def __init__(self, *, clock: Clock) -> None:
        self._clock = clock
        self._sandboxes: dict[str, tuple[PodIdentity, ObservedSandbox]] = {}
        #: The ids of paused containers.
        self.paused: set[str] = set()
        self._containers: dict[str, tuple[PodIdentity, ObservedContainer]] = {}
        self._output: dict[str, list[bytes]] = {}
        #: For each open call of `events`: the uids of the pods that have changed.
        self._event_queues: list[asyncio.Queue[str]] = []
        self._address_count = 0
        #: Images that nobody has.
        self.missing_images: set[str] = set()
        #: Images whose program cannot be started.
        self.broken_images: set[str] = set()
        #: Containers, by name, that do nothing on SIGTERM.
        self.stubborn: set[str] = set()
        #: Called with the name of every operation before it is done; may raise.
        self.before: Callable[[str], None] = lambda operation: None
        #: What containers use, by id.
        self.disk: dict[str, DiskUse] = {}
        self.samples: dict[str, ContainerSample] = {}
        #: By port, for all pods: the function that accepts a connection. It gets the pod's end of the socket.
        self.listeners: dict[int, Callable[[socket.socket], object]] = {}
        #: What `unsupported` says.
        self.warnings: list[str] = []
        #: While this is False, `ping` and the recorded operations raise RuntimeUnavailableError.
        self.available = True
        #: The fake also plays the daemon behind the runtime.
        self.engine = self
        #: If set, `events` reports no changes.
        self.is_mute = False
        #: Every operation that was done, in order, for assertions.
        self.operations: list[str] = []
        #: What each container was created with, or resized to, by id.
        self.configs: dict[str, ContainerConfig] = {}

    async def prepare(self) -> RuntimeInfo:
        self._begin("prepare")
        return RuntimeInfo("fake://1", 4000, 8 << 30, "6.1", "Fake OS", "linux", "amd64")

    async def close(self) -> None:
        pass

    async def ping(self, *, thorough: bool = False) -> None:
        del thorough
        if not self.available:
            raise RuntimeUnavailableError("the fake runtime is away")

    async def ended(self, container_ids: Collection[str]) -> set[str] | None:
        return set(container_ids) - {run.id for run in self.running()}

    async def stop(self, pod_uid: str, container_ids: Collection[str], *, kill: bool) -> bool:
        """Signal the pod's running containers. Return whether none was running before this call."""
        del container_ids
        running = self._observe(pod_uid).running
        for run in running:
            if kill or run.name not in self.stubborn:
                self._end(run.id, EXIT_KILLED if kill else _TERMINATED)
        return not running

    def unsupported(self, sandbox: SandboxConfig, container: ContainerConfig) -> list[str]:
        del sandbox, container
        return self.warnings

    async def ensure_image(
        self, image: str, pull_policy: str, *, has_command: bool, logins: Sequence[Login] = ()
    ) -> Image:
        del has_command, logins
        self._begin("ensure_image")
        if image in self.missing_images:
            reason = "ErrImageNeverPull" if pull_policy == "Never" else "ErrImagePull"
            raise ImagePullError(reason, f"nobody has an image {image}")
        return Image(f"sha256:{image}")

    async def create_sandbox(self, config: SandboxConfig) -> str:
        self._begin("create_sandbox")
        sandbox_id = f"sandbox-{config.pod.uid}-{config.attempt}"
        if sandbox_id in self._sandboxes:
            raise RuntimeFailureError(f"there is a {sandbox_id} already")
        self._address_count += 1
        address = f"10.0.{self._address_count // 250}.{self._address_count % 250 + 1}"
        sandbox = ObservedSandbox(sandbox_id, config.attempt, ready=True, address=address)
        self._sandboxes[sandbox_id] = (config.pod, replace(sandbox, created_at=self._clock.wall()))
        self._notify(config.pod.uid)
        return sandbox_id

    async def remove_sandbox(self, sandbox_id: str) -> None:
        self._begin("remove_sandbox")
        if found := self._sandboxes.pop(sandbox_id, None):
            self._notify(found[0].uid)

    async def create_container(self, config: ContainerConfig) -> str:
        self._begin("create_container")
        if config.sandbox_id not in self._sandboxes:
            raise GoneError(f"there is no sandbox {config.sandbox_id}")
        container_id = f"{config.name}-{config.pod.uid}-{config.attempt}"
        if container_id in self._containers:
            raise CreateContainerError(f"there is a container {container_id} already")
        container = ObservedContainer(
            id=container_id,
            name=config.name,
            attempt=config.attempt,
            state=State.CREATED,
            sandbox_id=config.sandbox_id,
            sandbox_attempt=self._sandboxes[config.sandbox_id][1].attempt,
            image=config.image,
            image_id=config.image_id,
            spec_hash=config.spec_hash,
            grace_seconds=config.grace_seconds,
            created_at=self._clock.wall(),
        )
        self._containers[container_id] = (config.pod, container)
        self.configs[container_id] = config
        self._notify(config.pod.uid)
        return container_id

    async def start_container(self, container_id: str) -> None:
        """Mark the container as running. An assertion fails if another run of it is still running."""
        self._begin("start_container")
        pod, container = self._container(container_id)
        twins = [
            other
            for owner, other in self._containers.values()
            if owner.uid == pod.uid and other.name == container.name and other.state is State.RUNNING
        ]
        assert not twins, f"{container.name} of {pod} runs already, as attempt {twins[0].attempt}"
        if container.image in self.broken_images:
            message = f"{container.image} has no program that can be run"
            self._end(container_id, 127, reason=CANNOT_RUN, message=message)
            raise StartContainerError(message)
        self._set(container_id, replace(container, state=State.RUNNING, started_at=self._clock.wall()))

    async def resize_container(self, container_id: str, size: Size) -> list[str]:
        self._begin("resize_container")
        self.configs[container_id] = replace(self.configs[container_id], **size._asdict())
        return self.warnings

    async def terminate_container(self, container_id: str) -> None:
        self._begin("terminate_container")
        _, container = self._container(container_id)
        if container.name not in self.stubborn:
            self._end(container_id, _TERMINATED)

    async def kill_container(self, container_id: str) -> None:
        self._begin("kill_container")
        self._end(container_id, EXIT_KILLED)

    async def pause_container(self, container_id: str) -> None:
        self._begin("pause_container")
        self.paused.add(container_id)

    def unpause_command(self, container_ids: Sequence[str]) -> list[str]:
        return ["true", *container_ids]

    async def unpause_container(self, container_id: str) -> None:
        self._begin("unpause_container")
        self.paused.discard(container_id)

    async def remove_container(self, container_id: str) -> None:
        self._begin("remove_container")
        if found := self._containers.pop(container_id, None):
            self._notify(found[0].uid)

    async def observe(self, pod_uid: str) -> ObservedPod:
        self._begin("observe")
        return self._observe(pod_uid)

    async def observe_all(self) -> dict[str, ObservedPod]:
        self._begin("observe_all")
        owners = [pod for pod, _ in (*self._sandboxes.values(), *self._containers.values())]
        return {pod.uid: self._observe(pod.uid) for pod in owners}

    async def sample(self, container_ids: Sequence[str]) -> dict[str, ContainerSample]:
        """Return what a test has put into `samples`."""
        self._begin("sample")
        return {each: self.samples[each] for each in container_ids if each in self.samples}

    async def stats(self, container_ids: Sequence[str]) -> dict[str, ContainerStats]:
        samples = await self.sample(container_ids)
        return {each: ContainerStats(found.cpu_nanos, found.memory_bytes) for each, found in samples.items()}

    async def disk_use(self, pod: ObservedPod) -> dict[str, DiskUse]:
        """Return what a test has put into `disk`."""
        return {run.id: self.disk[run.id] for run in pod.containers if run.id in self.disk}

    async def interfaces(self, sandbox_ids: Sequence[str]) -> dict[str, tuple[Interface, ...]]:
        """Return nothing, because these pods have no interfaces of their own."""
        del sandbox_ids
        return {}

    async def log_file(self, container_id: str) -> Path | None:
        """Return a path at which there is no file."""
        return Path("/nonexistent", container_id)

    async def events(self) -> AsyncGenerator[str, None]:
        queue: asyncio.Queue[str] = asyncio.Queue()
        self._event_queues.append(queue)
        try:
            # As in a real runtime, the first event is "", which says that changes may have been missed.
            yield ""
            while True:
                yield await queue.get()
        finally:
            self._event_queues.remove(queue)

    async def logs(self, container_id: str, options: LogOptions) -> AsyncGenerator[bytes, None]:
        """Yield what the container has written so far. Following is not supported."""
        self._begin("logs")
        self._container(container_id)
        lines = self._output.get(container_id, [])
        if options.tail_lines is not None:
            lines = lines[-options.tail_lines :]
        for line in lines:
            yield line

    async def exec(self, container_id: str, options: ExecOptions) -> ExecSession:
        """Raise RuntimeFailureError, because these containers have no processes."""
        self._begin("exec")
        raise RuntimeFailureError(f"cannot run {options.command} in {container_id}: it has no processes")

    async def attach(self, container_id: str, options: AttachOptions) -> ExecSession:
        """Raise RuntimeFailureError, because these containers have no processes."""
        del options
        self._begin("attach")
        raise RuntimeFailureError(f"cannot join {container_id}: it has no processes")

    async def connect(self, sandbox_id: str, port: int) -> socket.socket:
        """Return one end of a connection. The other end goes to the function in `listeners`."""
        self._begin("connect")
        if sandbox_id not in self._sandboxes:
            raise GoneError(f"there is no sandbox {sandbox_id}")
        if port not in self.listeners:
            raise ConnectionRefusedError(f"nobody listens on {port}")
        ours, theirs = socket.socketpair()
        ours.setblocking(False)
        self.listeners[port](theirs)
        return ours

    # -- the outside world

    def exit(self, container_id: str, code: int = 0, *, reason: str = "") -> None:
        """Let the container's program end by itself, or be killed (137)."""
        self._end(container_id, code, reason=reason)

    def lose_container(self, container_id: str) -> None:
        """Remove the container, as somebody outside h9s might."""
        pod, _ = self._containers.pop(container_id)
        self._notify(pod.uid)

    def outdate_sandbox(self, sandbox_id: str) -> None:
        """Mark the sandbox as one of an earlier version."""
        pod, sandbox = self._sandboxes[sandbox_id]
        self._sandboxes[sandbox_id] = (pod, replace(sandbox, is_outdated=True))

    def lose_sandbox(self, sandbox_id: str, *, leave_dead: bool = False) -> None:
        """Kill the sandbox, as somebody outside h9s might, and remove it unless `leave_dead` is set."""
        pod, sandbox = self._sandboxes.pop(sandbox_id)
        if leave_dead:
            self._sandboxes[sandbox_id] = (pod, replace(sandbox, ready=False, address=""))
        self._notify(pod.uid)

    def write(self, container_id: str, line: bytes) -> None:
        """Let the container's program write a line."""
        self._output.setdefault(container_id, []).append(line)

    def running(self) -> list[ObservedContainer]:
        """Return all running containers."""
        return [one for _, one in self._containers.values() if one.state is State.RUNNING]

    def everything(self, pod_uid: str) -> ObservedPod:
        """Return what `observe` would, for assertions."""
        return self._observe(pod_uid)

    # -- inside

    def _begin(self, operation: str) -> None:
        if not self.available:
            raise RuntimeUnavailableError("the fake runtime is away")
        self.before(operation)
        self.operations.append(operation)

    def _container(self, container_id: str) -> tuple[PodIdentity, ObservedContainer]:
        try:
            return self._containers[container_id]
        except KeyError:
            raise GoneError(f"there is no container {container_id}") from None

    def _set(self, container_id: str, container: ObservedContainer) -> None:
        pod, _ = self._containers[container_id]
        self._containers[container_id] = (pod, container)
        self._notify(pod.uid)

    def _end(self, container_id: str, code: int, *, reason: str = "", message: str = "") -> None:
        _, container = self._container(container_id)
        if container.state is State.EXITED:
            return
        ended = replace(
            container,
            state=State.EXITED,
            exit_code=code,
            reason=reason or (ERROR if code else COMPLETED),
            message=message,
            finished_at=self._clock.wall(),
        )
        self._set(container_id, ended)

    def _observe(self, pod_uid: str) -> ObservedPod:
        sandboxes = [(pod, box) for pod, box in self._sandboxes.values() if pod.uid == pod_uid]
        containers = [(pod, one) for pod, one in self._containers.values() if pod.uid == pod_uid]
        owners = [pod for pod, _ in (*sandboxes, *containers)]
        return ObservedPod(
            owners[0] if owners else PodIdentity(pod_uid, "", ""),
            tuple(box for _, box in sandboxes),
            tuple(one for _, one in containers),
        )

    def _notify(self, pod_uid: str) -> None:
        if self.is_mute:
            return
        for queue in self._event_queues:
            queue.put_nowait(pod_uid)
