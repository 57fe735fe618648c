"""The actions that a pod's worker can execute. Only data."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import TypeAlias

from h9s.kubelet.runtime.observed import ObservedContainer, ObservedSandbox

#: One value of `why` in the actions that stop a container. The executor compares with it, because it reports
#: a stop as `Fault.INTERRUPTED` unless the stop has this reason or follows a failed check.
SANDBOX_DIED = "its sandbox died, and its network with it"


@dataclass(frozen=True)
class CreateSandbox:
    """The action to create the pod's sandbox, and with it its address."""

    attempt: int


@dataclass(frozen=True)
class RemoveSandbox:
    """The action to kill and remove a sandbox."""

    sandbox_id: str


@dataclass(frozen=True)
class RunContainer:
    """The action to pull the image, create the container and start it. `container_id` is set if the container
    is created already."""

    name: str
    attempt: int
    sandbox: ObservedSandbox
    container_id: str = ""
    #: The id of a running container whose processes the new container can see, or "".
    target_id: str = ""


@dataclass(frozen=True)
class ResizeContainer:
    """The action to give a running container the resources that are granted."""

    container: ObservedContainer


@dataclass(frozen=True)
class RunPreStop:
    """The action to start the preStop hook, which is the first part of stopping a container. `why` is a text
    for people, and `address` is the pod's."""

    container: ObservedContainer
    why: str
    address: str
    is_crash: bool = False


@dataclass(frozen=True)
class TerminateContainer:
    """The action to send the stop signal. `why` is a text for people. With `is_crash`, the end counts as a
    crash."""

    container: ObservedContainer
    why: str
    is_crash: bool = False


@dataclass(frozen=True)
class KillContainer:
    """The action to send SIGKILL, once the grace period is over."""

    container: ObservedContainer


@dataclass(frozen=True)
class RemoveContainer:
    """The action to remove a container that does not run, with its log."""

    container_id: str


Action: TypeAlias = (
    CreateSandbox
    | RemoveSandbox
    | RunContainer
    | ResizeContainer
    | RunPreStop
    | TerminateContainer
    | KillContainer
    | RemoveContainer
)


@dataclass(frozen=True)
class Waiting:
    """Why a container that should run does not, as its status shows it."""

    reason: str
    message: str = ""
    #: The VOLUMEs of the image, if the container waits until its pod has a claim for them.
    volume_paths: tuple[str, ...] = ()
    #: The code of the failure, if it has one.
    fault: str = ""


@dataclass(frozen=True)
class PodActions:
    """What to do next for a pod.

    The `actions` are independent of each other. Unless something changes, nothing else is to be done before
    `wake_at`, in seconds since 1970; None means never. `waiting` says what each container waits for, by its
    name.
    """

    actions: tuple[Action, ...] = ()
    wake_at: float | None = None
    waiting: Mapping[str, Waiting] = field(default_factory=dict)
    #: Whether the pod is terminating and has been removed completely.
    finished: bool = False


def merge(parts: Iterable[PodActions]) -> PodActions:
    """Return the actions of all parts together. `finished` is never set."""
    parts = list(parts)
    moments = [pod_actions.wake_at for pod_actions in parts if pod_actions.wake_at is not None]
    waiting = {name: why for pod_actions in parts for name, why in pod_actions.waiting.items()}
    return PodActions(
        tuple(action for pod_actions in parts for action in pod_actions.actions),
        min(moments, default=None),
        waiting,
    )
