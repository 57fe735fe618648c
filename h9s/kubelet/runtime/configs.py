"""What a runtime is given to create a sandbox or a container, and to pull an image. Only data."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from h9s.api.workloads.container_extras import Extras
from h9s.kubelet.runtime.observed import PodIdentity


@dataclass(frozen=True)
class Login:
    """A login for a registry. `registry` is a host, optionally with a port and the beginning of a path; each
    part of the host may be a pattern. `settings` are in the Docker Engine's format."""

    registry: str
    settings: tuple[tuple[str, str], ...]

    # `settings` has the password, which must not get into a log.
    def __repr__(self) -> str:
        return f"Login({self.registry!r})"


@dataclass(frozen=True)
class PortMapping:
    """A host port that is forwarded to one of the pod's ports. Protocol is TCP or UDP."""

    container_port: int
    host_port: int
    host_ip: str
    protocol: str


@dataclass(frozen=True)
class Mount:
    """A directory or file of the host, mounted into a container. Both paths are absolute; `host_path` exists.
    `propagation` is private, rslave or rshared."""

    host_path: str
    container_path: str
    read_only: bool = False
    propagation: str = "private"
    #: Whether an empty `host_path` is first filled with what the image has at `container_path`.
    fill_from_image: bool = False
    #: Whether the path is a directory. It is given only for a path that the howbelet must not look at, since
    #: its file server may not answer.
    is_directory: bool | None = None
    #: Whether the howbelet has created the path for pods, so that it may be relabelled for SELinux. It is
    #: never true for a hostPath or NFS.
    is_ours: bool = False


@dataclass(frozen=True)
class DeviceFile:
    """A device that a container may read and write. The container joins its `group`, unless that is 0."""

    host_path: str
    container_path: str
    group: int = 0


@dataclass(frozen=True)
class ContainerDevices:
    """The devices of a container. `gpus` are the UUIDs of NVIDIA's GPUs."""

    files: tuple[DeviceFile, ...] = ()
    gpus: tuple[str, ...] = ()


@dataclass(frozen=True)
class Security:
    """The security settings of one container. Numbers are user and group ids, and None means not
    specified."""

    user: int | None = None
    group: int | None = None
    #: In place of the image's user: `user` or `user:group`, with names from the image.
    named_user: str = ""
    #: The container must not start as root, whatever its image says.
    non_root: bool = False
    supplemental_groups: tuple[int, ...] = ()
    #: Further supplemental groups, with names from the image.
    named_groups: tuple[str, ...] = ()
    privileged: bool = False
    read_only_root: bool = False
    #: Capabilities are named without `CAP_`, and `ALL` stands for all.
    added_capabilities: tuple[str, ...] = ()
    dropped_capabilities: tuple[str, ...] = ()
    no_new_privileges: bool = False
    #: RuntimeDefault, Unconfined, or the path of a profile on the node.
    seccomp: str = "RuntimeDefault"
    #: RuntimeDefault, Unconfined, or the name of a profile that the node has loaded.
    apparmor: str = "RuntimeDefault"
    #: The SELinux options that were given, as pairs of a name (user, role, type or level) and a value.
    selinux: tuple[tuple[str, str], ...] = ()
    #: Whether /proc also shows the parts that are hidden by default.
    unmasked_proc: bool = False


@dataclass(frozen=True)
class SandboxConfig:
    """The configuration of a sandbox."""

    pod: PodIdentity
    attempt: int
    hostname: str
    ports: tuple[PortMapping, ...] = ()
    #: The machine's own network, processes or IPC instead of the pod's own.
    host_network: bool = False
    host_pid: bool = False
    host_ipc: bool = False
    #: Kernel settings of the pod's namespaces.
    sysctls: tuple[tuple[str, str], ...] = ()
    #: Whether `hostname` also holds in the machine's network, where a pod otherwise has the machine's name.
    keeps_hostname: bool = False
    domain_name: str = ""


class Size(NamedTuple):
    """The resources that can change in a running container, or that a pod has as a whole. 0 means no limit,
    or no request."""

    cpu_request_millis: int = 0
    cpu_limit_millis: int = 0
    memory_limit_bytes: int = 0


@dataclass(frozen=True)
class ContainerConfig:
    """The configuration of a container; all references are resolved."""

    pod: PodIdentity
    name: str
    attempt: int
    sandbox_id: str
    image: str
    image_id: str
    #: If this is empty, the image's ENTRYPOINT runs, with its CMD if `args` is empty too.
    command: tuple[str, ...] = ()
    args: tuple[str, ...] = ()
    env: tuple[tuple[str, str], ...] = ()
    working_dir: str = ""
    mounts: tuple[Mount, ...] = ()
    devices: ContainerDevices = ContainerDevices()
    extras: Extras = field(default_factory=Extras)
    #: 0 means no limit, or no request.
    cpu_limit_millis: int = 0
    cpu_request_millis: int = 0
    memory_limit_bytes: int = 0
    memory_request_bytes: int = 0
    #: The resources that it shares with the pod's other containers, or None if the pod sets none as a whole.
    pod_size: Size | None = None
    #: Guaranteed, Burstable or BestEffort.
    qos_class: str = "BestEffort"
    security: Security = field(default_factory=Security)
    #: The user that the image names, or "" for root.
    image_user: str = ""
    #: Whether the image must be run by `image_id`, because its name may mean another image.
    by_id: bool = False
    #: The image that fills the mounts which ask for it, or "" for the container's own.
    fill_image_id: str = ""
    host_pid: bool = False
    host_ipc: bool = False
    #: Its processes and those of the pod's other containers see each other.
    shared_processes: bool = False
    #: Its process 1 is the runtime's init, which passes signals on to the program and reaps orphans.
    has_init: bool = False
    #: The running container whose PID namespace it joins, if any.
    target_id: str = ""
    stdin: bool = False
    #: Whether standard input ends with the first client that writes to it.
    stdin_once: bool = False
    tty: bool = False
    #: The hash of the container's spec in the pod, which identifies the spec that it is created from.
    spec_hash: str = ""
    grace_seconds: int = 30
    #: The stop signal, as signal(7) names it. If it is "", the image's own is used, or else SIGTERM.
    stop_signal: str = ""
    #: The settings for the image's health check, or None if the check is not to run; see
    #: `stack_labels.HEALTH_CHECK`.
    health_check: Mapping[str, int] | None = None
    #: The pod's host name.
    hostname: str = ""
    #: The address of the name server that is to answer at Docker's 127.0.0.11, or "" for none.
    resolver: str = ""

    @property
    def size(self) -> Size:
        """The part that a resize changes."""
        return Size(self.cpu_request_millis, self.cpu_limit_millis, self.memory_limit_bytes)
