"""Immutable views of the sandboxes and containers that a runtime has. All decisions are based on these.

All times are seconds since 1970 on this machine's clock.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple

# The reasons why a container has exited.
COMPLETED = "Completed"
ERROR = "Error"
OOM_KILLED = "OOMKilled"
#: The container was created, but its program could not be started.
CANNOT_RUN = "ContainerCannotRun"
#: The container vanished without leaving an exit code.
STATUS_UNKNOWN = "ContainerStatusUnknown"

#: The verdicts of an image's health check.
STARTING, HEALTHY, UNHEALTHY = "starting", "healthy", "unhealthy"

#: The exit code after SIGKILL; also reported if the real one is unknown.
EXIT_KILLED = 137


class PodIdentity(NamedTuple):
    """Identifies a pod. The uid is sufficient; the names are for people."""

    uid: str
    namespace: str
    name: str

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"


class State(enum.Enum):
    """The state of a container; it only moves forward."""

    CREATED = "created"
    RUNNING = "running"
    EXITED = "exited"


@dataclass(frozen=True)
class ObservedSandbox:
    """A sandbox, which holds the pod's address and network. It is `ready` while it runs and containers can
    join it."""

    id: str
    attempt: int
    ready: bool
    address: str = ""
    created_at: float = 0.0
    #: Whether an earlier howbelet version created it with the wrong host name. Running containers may stay in
    #: it. The sandbox is replaced before another container starts, unless that would interrupt a container
    #: that should run to its end.
    is_outdated: bool = False


@dataclass(frozen=True)
class ObservedContainer:
    """One run of a container. Each restart is a new run with the next `attempt`, from 0."""

    id: str
    name: str
    attempt: int
    state: State
    sandbox_id: str = ""
    #: The attempt of that sandbox, if the driver knows it; else -1.
    sandbox_attempt: int = -1
    image: str = ""
    image_id: str = ""
    #: The hash of the spec that it was created from.
    spec_hash: str = ""
    #: The grace period after SIGTERM; the howbelet may no longer know the pod's spec.
    grace_seconds: int = 30
    created_at: float = 0.0
    started_at: float | None = None
    finished_at: float | None = None
    exit_code: int = 0
    signal: int = 0
    #: While EXITED: Completed, Error, OOMKilled, ContainerCannotRun or ContainerStatusUnknown.
    reason: str = ""
    message: str = ""
    #: While EXITED: whether it, or its sandbox, was told to stop. If so, exit code 0 does not mean that its
    #: work is done.
    was_stopped: bool = False
    #: While RUNNING: what its image's health check says, if that runs; and why it is unhealthy.
    health: str = ""
    health_message: str = ""
    #: The ports that its image names, such as `80/tcp`.
    exposed_ports: tuple[str, ...] = ()


@dataclass(frozen=True)
class ObservedPod:
    """All sandboxes and containers of one pod, running or not."""

    identity: PodIdentity
    sandboxes: tuple[ObservedSandbox, ...] = ()
    containers: tuple[ObservedContainer, ...] = ()

    def newest(self, name: str) -> ObservedContainer | None:
        """Return the container of that name with the highest attempt."""
        mine = (container for container in self.containers if container.name == name)
        return max(mine, key=lambda container: container.attempt, default=None)

    def newest_run(self, name: str) -> ObservedContainer | None:
        """Return the same as `newest`, but only of runs that were started."""
        mine = (run for run in self.containers if run.name == name and run.state is not State.CREATED)
        return max(mine, key=lambda run: run.attempt, default=None)

    @property
    def sandbox(self) -> ObservedSandbox | None:
        """The newest sandbox that is ready."""
        ready = [sandbox for sandbox in self.sandboxes if sandbox.ready]
        return max(ready, key=lambda sandbox: sandbox.attempt, default=None)

    @property
    def running(self) -> tuple[ObservedContainer, ...]:
        """The containers that run."""
        return tuple(container for container in self.containers if container.state is State.RUNNING)

    def at_address(self, address: str) -> ObservedPod:
        """Return a copy with that address for sandboxes that have none of their own."""
        sandboxes = (replace(box, address=box.address or address) for box in self.sandboxes)
        return replace(self, sandboxes=tuple(sandboxes))

    def with_messages(self, messages: Mapping[str, str]) -> ObservedPod:
        """Return a copy with these termination messages, by container id, in place of the runtime's."""
        containers = (replace(run, message=messages.get(run.id, run.message)) for run in self.containers)
        return replace(self, containers=tuple(containers))

    @property
    def is_empty(self) -> bool:
        """Whether the runtime has nothing of the pod."""
        return not self.sandboxes and not self.containers
