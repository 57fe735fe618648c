"""What containers get beside their spec: values of ConfigMaps and Secrets, volumes, generated files."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from h9s.api.details import Details, Fault
from h9s.api.kinds import find_kind
from h9s.kubelet.runtime.configs import ContainerDevices, Mount
from h9s.kubelet.runtime.interface import RuntimeFailureError


class ContainerConfigError(RuntimeFailureError):
    """The container's spec refers to something that does not exist; a retry may help."""

    waiting_reason = "CreateContainerConfigError"


class VolumeError(RuntimeFailureError):
    """A volume of the pod cannot be mounted (yet); none of the pod's containers starts until it is."""

    reason = "FailedMount"
    waiting_reason = "ContainerCreating"
    event_reason = "FailedMount"


def missing_reference(
    cls: type[RuntimeFailureError], kind: str, name: str, key: str = ""
) -> RuntimeFailureError:
    """Return the error about an object that a pod refers to, if it does not exist or lacks `key`."""
    error = cls(f"{kind} {name!r} has no key {key!r}" if key else f"{kind} {name!r} not found")
    return Details(
        Fault.KEY_NOT_FOUND if key else Fault.NOT_FOUND, find_kind(kind).kind, name, key
    ).attach_to(error)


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


@dataclass(frozen=True)
class RunOptions:
    """All environment variables, mounts and devices of one container."""

    env: Mapping[str, str] = field(default_factory=dict)
    mounts: tuple[Mount, ...] = ()
    warnings: tuple[PodWarning, ...] = ()
    devices: ContainerDevices = field(default_factory=ContainerDevices)
    #: See `ContainerConfig.resolver`.
    resolver: str = ""
