"""What containers get from outside their spec: values of ConfigMaps and Secrets, volumes, generated files.
This is the interface for a pod's worker."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import Protocol

from h9s._pb import core_pb2
from h9s.kubelet.containers.pull_credentials import Login
from h9s.kubelet.runtime import ContainerDevices, Mount, RuntimeFailureError


class ContainerConfigError(RuntimeFailureError):
    """The container's spec refers to something that does not exist; a retry may help."""

    waiting_reason = "CreateContainerConfigError"


class VolumeError(RuntimeFailureError):
    """A volume of the pod cannot be mounted (yet); none of its containers starts before."""

    reason = "FailedMount"
    waiting_reason = "ContainerCreating"
    event_reason = "FailedMount"


class DeviceError(RuntimeFailureError):
    """The container cannot get its devices (yet)."""

    waiting_reason = "ContainerCreating"
    event_reason = "DeviceUnavailable"


#: Waiting reasons that may end when an object that the pod refers to changes.
REFERENCE_FAILURES = frozenset(
    {ContainerConfigError.waiting_reason, VolumeError.waiting_reason, "ErrImagePull", "ErrImageNeverPull"}
)


@dataclass(frozen=True)
class PodWarning:
    """The reason and message of a Warning event for the pod."""

    reason: str
    message: str


def _nothing() -> Mapping[str, str]:
    return MappingProxyType({})


@dataclass(frozen=True)
class RunOptions:
    """All environment variables, mounts and devices of one container."""

    env: Mapping[str, str] = field(default_factory=_nothing)
    mounts: tuple[Mount, ...] = ()
    warnings: tuple[PodWarning, ...] = ()
    devices: ContainerDevices = field(default_factory=ContainerDevices)


class RunOptionsProvider(Protocol):
    """May be called for several containers of a pod at once."""

    @property
    def domain(self) -> str:
        """The cluster's DNS domain."""
        ...

    async def generate(self, pod: core_pb2.Pod, container: core_pb2.Container, *, pod_ip: str) -> RunOptions:
        """Prepare everything that the container needs. If something is missing, the pod's worker is woken
        when it may be there. Raises ContainerConfigError, VolumeError, DeviceError."""
        ...

    async def pull_logins(self, pod: core_pb2.Pod) -> tuple[Sequence[Login], Sequence[PodWarning]]:
        """The registry logins from the pod's imagePullSecrets, and warnings about those that cannot be
        used."""
        ...

    async def release(self, uid: str) -> None:
        """Remove what was prepared for the pod: nothing of it runs or will run. May be repeated."""
        ...
