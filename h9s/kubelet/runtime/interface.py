"""The container runtime interface: what every driver implements, like Kubernetes' CRI.

A driver executes single operations and reports what exists. It decides nothing: no restarts, no back-off,
no clean-up of its own. Everything that it creates has labels by which a restarted howbelet finds it. It
never reports anything of another howbelet on the same machine.
"""

from __future__ import annotations

import socket
from collections.abc import AsyncGenerator, AsyncIterable, Collection, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from h9s.api.details import Details
from h9s.errors import H9sError
from h9s.kubelet.kernel.counters import Interface
from h9s.kubelet.kernel.directories import DiskUse
from h9s.kubelet.runtime.configs import (
    ContainerConfig,
    Login,
    SandboxConfig,
    Size,
)
from h9s.kubelet.runtime.observed import ObservedPod
from h9s.kubelet.runtime.stats import ContainerStats

#: Go's names of architectures, by the names that the kernel gives them.
GO_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64", "armv7l": "arm"}


class RuntimeFailureError(H9sError):
    """The runtime could not execute an operation. `waiting_reason` is the reason in a waiting container's
    status, and `event_reason` that of the pod's event."""

    reason = "RuntimeFailure"
    waiting_reason = "RuntimeFailure"
    event_reason = "Failed"


class RuntimeUnavailableError(RuntimeFailureError):
    """The runtime does not answer; the state of its pods is unknown."""

    reason = "RuntimeUnavailable"


class GoneError(RuntimeFailureError):
    """There is no sandbox or container of that id (any more)."""

    reason = "Gone"


class SandboxError(RuntimeFailureError):
    """The pod's sandbox could not be created."""

    waiting_reason = "ContainerCreating"


class CreateContainerError(RuntimeFailureError):
    """The runtime refused to create the container."""

    waiting_reason = "CreateContainerError"


class StartContainerError(RuntimeFailureError):
    """The container was created but its program could not be started; it is observed as EXITED with the
    reason ContainerCannotRun."""

    waiting_reason = "RunContainerError"


class ImagePullError(RuntimeFailureError):
    """The image is not available. `waiting_reason` is ErrImagePull, ErrImageNeverPull or InvalidImageName."""

    def __init__(self, waiting_reason: str, message: str, fault: str = "") -> None:
        super().__init__(message)
        self.details = Details(fault).written()
        self.waiting_reason = waiting_reason


@dataclass(frozen=True)
class RuntimeInfo:
    """What a node reports about the machine and the runtime."""

    #: The driver and its version, such as `docker://20.10.24`.
    version: str
    cpu_millis: int
    memory_bytes: int
    kernel_version: str
    os_image: str
    operating_system: str
    #: As Go names it: amd64, arm64.
    architecture: str
    #: What users should change in the runtime's settings; "" if nothing.
    warning: str = ""
    #: A directory on the disk of the images and containers; "" if that is not on this machine.
    container_folder: str = ""
    #: Why the runtime does not answer; "" if it does. While it does not, the other fields have what an
    #: earlier howbelet has saved.
    problem: str = ""


@dataclass(frozen=True)
class Image:
    """A local image.

    `pulled` says that it was just pulled. `warning` is what the user should know about it, or "" if nothing.
    `user` is the user of its programs, or "" for root. `by_id` says that it must be run by its id, because
    its name may mean another image. `volumes` are the paths of its VOLUMEs.
    """

    id: str
    user: str = ""
    pulled: bool = False
    warning: str = ""
    by_id: bool = False
    volumes: tuple[str, ...] = ()
    #: Its names in registries: `repository@sha256:...`.
    digests: tuple[str, ...] = ()
    #: Whether its id is also its digest, as with containerd's image store. There, an image loses its digests
    #: with its tag.
    id_is_digest: bool = False
    #: A checksum of its layers and settings, which is the same in every engine.
    content: str = ""
    size_bytes: int = 0
    #: When it was built, and when it last got a name here; seconds since 1970, 0 if unknown.
    created_at: float = 0.0
    tagged_at: float = 0.0
    #: What it is built for, such as `linux/amd64`; "" if unknown.
    platform: str = ""


@dataclass(frozen=True)
class LogOptions:
    """Selects a part of a container's log. `since` is in seconds since 1970. Without `tail_lines`, all lines
    are selected."""

    follow: bool = False
    timestamps: bool = False
    tail_lines: int | None = None
    since: float | None = None


@dataclass(frozen=True)
class ContainerSample:
    """The CPU time that a container has used since it started, and its current memory, without caches that
    can be dropped."""

    cpu_nanos: int
    memory_bytes: int


@dataclass(frozen=True)
class ExecOptions:
    """A command to run in a container. Columns and rows matter only with a terminal."""

    command: Sequence[str]
    stdin: bool = False
    tty: bool = False
    columns: int = 0
    rows: int = 0
    #: Whether to run the howbelet's own replacement for tar (`stack_volumes.ARCHIVE`), with `command` as its
    #: arguments. Probes and hooks cannot choose this, because it acts as root.
    is_archive: bool = False


@dataclass(frozen=True)
class AttachOptions:
    """How to attach to a container's own program. With `logs`, the log is sent first, and the program may
    have ended. Columns and rows matter only with a terminal."""

    stdin: bool = False
    logs: bool = False
    columns: int = 0
    rows: int = 0


@dataclass(frozen=True)
class ExecOutput:
    """A piece of output; with a terminal everything is stdout."""

    data: bytes
    is_stderr: bool = False


class ExecSession(Protocol):
    """A process started by `Runtime.exec`, or attached to by `Runtime.attach`. The session must be closed."""

    async def started(self) -> None:
        """Wait until the program runs or has ended, as far as the runtime knows: `Runtime.exec` may return
        before."""
        ...

    def output(self) -> AsyncGenerator[ExecOutput, None]:
        """Yield all output until the process ends. It may be iterated only once."""
        ...

    async def write(self, data: bytes) -> None:
        """Write to its standard input; returns when it can take more. It does nothing once it has ended."""
        ...

    async def close_stdin(self) -> None:
        """Close its standard input."""
        ...

    async def resize(self, columns: int, rows: int) -> None:
        """Set the size of its terminal."""
        ...

    async def exit_code(self) -> int:
        """Return the process's exit code, after the end of `output`. Raises GoneError if its container ended
        before it could start, and RuntimeUnavailableError if the runtime has lost the code."""
        ...

    async def kill(self) -> None:
        """Kill it with all processes that it has started. Raises RuntimeFailureError if that is not
        possible."""
        ...

    async def close(self) -> None:
        """Close the session. What happens to a process that still runs depends on the runtime."""
        ...


class ImageLoader(Protocol):
    """Changes the images of a runtime without a registry. Every method may raise RuntimeFailureError."""

    async def find(self, image: str) -> str | None:
        """Return the id of the image with this name or id, or None if there is none."""
        ...

    async def load(self, archive: AsyncIterable[bytes]) -> str:
        """Load an archive of `docker save` that has one image without a name. Return its id."""
        ...

    async def tag(self, image_id: str, name: str) -> None:
        """Give the image this name, which another one may have had."""
        ...

    async def untag(self, name: str) -> None:
        """Remove a name, and its image unless that has another name or a running container."""
        ...

    async def remove_if_unused(self, image_id: str) -> None:
        """Remove an image unless it has a name or a container."""
        ...


class Engine(Protocol):
    """The daemon behind a runtime. Containers may keep running while the daemon is down, so all methods but
    `ping` work without it. Every method may raise RuntimeFailureError."""

    async def ping(self, *, thorough: bool = False) -> None:
        """Return when the engine answers, however many operations wait. With `thorough`, also check all that
        running a command in a container needs, which costs more."""
        ...

    async def ended(self, container_ids: Collection[str]) -> set[str] | None:
        """Return those of the containers that have no process any more, or None if that cannot be seen."""
        ...

    async def stop(self, pod_uid: str, container_ids: Collection[str], *, kill: bool) -> bool:
        """Send these and all other containers of the pod their stop signal, once. With `kill`, send SIGKILL.

        Return whether they had no process left. That proves their end only if this howbelet can see their
        processes, which it cannot if `ended` returns None.
        """
        ...


class Runtime(Protocol):
    """A driver. Every method may raise RuntimeUnavailableError; those that take an id, GoneError.

    An operation that was cancelled or timed out may have happened. Sandboxes and containers are named by
    pod, name and attempt, so a repetition finds the existing one and never creates a second one.
    """

    #: The driver's name, `docker` or `process`. It is the scheme of container ids and of the version.
    name: str
    #: Whether containers have a file system of their own, in which anything may be mounted anywhere.
    has_own_files: bool
    #: Whether pods have ports of their own, or share the machine's.
    has_own_network: bool
    #: This is None if the runtime has no images.
    image_loader: ImageLoader | None

    @property
    def engine(self) -> Engine | None:
        """The daemon behind the runtime, or None if it needs none."""
        ...

    async def prepare(self) -> RuntimeInfo:
        """Connect to the runtime and prepare it for the first pod. Return its properties."""
        ...

    async def close(self) -> None:
        """Disconnect from the runtime; the pods stay."""
        ...

    async def ensure_image(
        self, image: str, pull_policy: str, *, has_command: bool, logins: Sequence[Login] = ()
    ) -> Image:
        """Make the image available, by the pull policy (Always, IfNotPresent or Never). Raises
        ImagePullError.

        `has_command` says that the container has its own command, which is all that a driver without images
        needs. `logins` are the logins to try, in order.
        """
        ...

    def unsupported(self, sandbox: SandboxConfig, container: ContainerConfig) -> Sequence[str]:
        """Return what a container that was just created does not get from the driver, as texts for people."""
        ...

    async def create_sandbox(self, config: SandboxConfig) -> str:
        """Create and start a sandbox. Return its id. Raises SandboxError, leaving nothing behind."""
        ...

    async def remove_sandbox(self, sandbox_id: str) -> None:
        """Kill and remove a sandbox. It does nothing if it is gone."""
        ...

    async def create_container(self, config: ContainerConfig) -> str:
        """Create a container without starting it. Return its id. Raises CreateContainerError; GoneError if
        its sandbox is gone."""
        ...

    async def start_container(self, container_id: str) -> None:
        """Start a CREATED container. Raises StartContainerError."""
        ...

    async def resize_container(self, container_id: str, size: Size) -> Sequence[str]:
        """Change a running container; a limit is never taken away. Return what it does not get, as
        `unsupported` does. Raises RuntimeFailureError."""
        ...

    async def terminate_container(self, container_id: str) -> None:
        """Send SIGTERM, or the container's own stop signal. It does not wait."""
        ...

    async def kill_container(self, container_id: str) -> None:
        """Send SIGKILL. It does not wait."""
        ...

    async def pause_container(self, container_id: str) -> None:
        """Freeze all its processes, and wait for that. It is still observed as running. It does nothing if it
        is paused or has ended."""
        ...

    async def unpause_container(self, container_id: str) -> None:
        """Let a paused container continue. It does nothing if it is not paused."""
        ...

    def unpause_command(self, container_ids: Sequence[str]) -> list[str]:
        """Return the command line of a program that lets these containers continue without the howbelet."""
        ...

    async def remove_container(self, container_id: str) -> None:
        """Remove a container with its log; kill it if it runs. It does nothing if it is gone."""
        ...

    async def observe(self, pod_uid: str) -> ObservedPod:
        """Return the sandboxes and containers of one pod."""
        ...

    async def observe_all(self) -> dict[str, ObservedPod]:
        """Return all pods of this node that have a sandbox or container, by uid."""
        ...

    async def sample(self, container_ids: Sequence[str]) -> dict[str, ContainerSample]:
        """Return the usage of running containers, by id. Containers whose usage is unknown are left out."""
        ...

    async def stats(self, container_ids: Sequence[str]) -> dict[str, ContainerStats]:
        """Return the same as `sample`, with all that the driver can measure."""
        ...

    async def disk_use(self, pod: ObservedPod) -> dict[str, DiskUse]:
        """Return the disk space that is freed when each of the pod's containers is removed, by id. What the
        containers share is under the key ""."""
        ...

    async def interfaces(self, sandbox_ids: Sequence[str]) -> dict[str, tuple[Interface, ...]]:
        """Return the network interfaces of running sandboxes, by id. Those that are unknown are left out."""
        ...

    async def log_file(self, container_id: str) -> Path | None:
        """Return the newest file of a started container's log, in CRI's or Docker's format, or None if it has
        none, or is gone."""
        ...

    def events(self) -> AsyncGenerator[str, None]:
        """Yield the uid of a pod whenever one of its containers has changed. Yield "" when events may have
        been missed, which is at the start and after every reconnection. The generator never ends, and never
        raises."""
        ...

    def logs(self, container_id: str, options: LogOptions) -> AsyncGenerator[bytes, None]:
        """Yield a container's log, both streams in order of arrival. Following ends with the container."""
        ...

    async def exec(self, container_id: str, options: ExecOptions) -> ExecSession:
        """Run a command in a running container. Raises GoneError if the container does not run,
        RuntimeFailureError if the command cannot be started."""
        ...

    async def attach(self, container_id: str, options: AttachOptions) -> ExecSession:
        """Attach to a container's own program; closing the session does not affect it. Raises GoneError,
        and UnsupportedError if the driver does not support input."""
        ...

    async def connect(self, sandbox_id: str, port: int) -> socket.socket:
        """Open a TCP connection to a port of a pod, if possible from inside its network, so that ports on the
        pod's loopback address work too. It does not block. Raises OSError as connect(2) does, GoneError if
        the sandbox does not run."""
        ...


async def end_of_log(
    runtime: Runtime, container_id: str, *, lines: int, max_bytes: int = 0, timestamps: bool = False
) -> bytes:
    """Return the last lines of a container's log, or their last `max_bytes`. The result is empty if the
    container is gone."""
    output = b""
    try:
        async with aclosing(
            runtime.logs(container_id, LogOptions(tail_lines=lines, timestamps=timestamps))
        ) as pieces:
            async for piece in pieces:
                output += piece
                if max_bytes:
                    output = output[-max_bytes:]
    except GoneError:
        return b""
    return output
