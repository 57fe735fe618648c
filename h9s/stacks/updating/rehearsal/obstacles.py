"""Finds what a service needs and a rehearsal cannot give it. Pure.

Without such a thing the service would fail, or would come up without having tried the update. Either verdict
would be false, so the rehearsal is refused before it begins.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from h9s._pb.core_pb2 import Container
from h9s._pb.volumes_pb2 import Volume
from h9s.api.stacks import stack_labels
from h9s.api.stacks.docker_view import DOCKER_SOCKET
from h9s.api.volumes import host_folders
from h9s.stacks.updating.rehearsal.services import RehearsedService, containers_of

#: These host paths are sockets, or have sockets below them. A socket works even in a read-only mount.
_SOCKETS = re.compile(r"/|/var|/(var/)?run(?!/media(/|$))(/.*)?|/tmp/\.X11-unix.*|.*\.(sock|socket)")
_DEVICES = re.compile(r"/dev(?!/(null|zero|u?random)$)(/.*)?")
#: With these capabilities a container stays inside its pod. All but the last four are Docker's defaults.
_HARMLESS_CAPABILITIES = frozenset(
    {"AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE"}
    | {"NET_RAW", "SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT"}
    | {"IPC_LOCK", "SYS_NICE", "SYS_PTRACE", "SYS_RESOURCE"}
)


def obstacle_of(service: RehearsedService) -> str:
    """Return a clause that says why the service cannot be rehearsed, or "" if it can."""
    return next(_obstacles(service), "")


def _obstacles(service: RehearsedService) -> Iterator[str]:
    spec, annotations = service.spec, service.workload.spec.template.metadata.annotations
    for each in service.outside_hosts:
        yield f"{each.place} names a database or broker outside the stack, which a rehearsal cannot reach"
    if spec.host_network:
        yield "it uses the network of its machine, where nothing would isolate it"
    if spec.host_pid or spec.host_ipc:
        yield "it shares the processes or the memory of its machine"
    for container in containers_of(spec):
        if stack_labels.container_annotation(annotations, DOCKER_SOCKET, container.name):
            yield "it needs Docker's socket, which a rehearsal does not get"
        has_device = stack_labels.container_annotation(annotations, stack_labels.DEVICES, container.name)
        if has_device or any("/" in name for name in container.resources.limits):
            yield "it needs a device, which a rehearsal does not get"
        yield from _privileges(container)
    for volume in spec.volumes:
        yield from _host_access(volume)


def _privileges(container: Container) -> Iterator[str]:
    context = container.security_context
    if context.privileged:
        yield "it is privileged, so nothing would isolate it"
    for name in context.capabilities.add:
        if name.upper().removeprefix("CAP_") not in _HARMLESS_CAPABILITIES:
            yield f"it needs the capability {name}, which a rehearsal does not get"


def _host_access(volume: Volume) -> Iterator[str]:
    if not volume.HasField("host_path"):
        return
    path = host_folders.plain(volume.host_path.path)
    if volume.host_path.type == "Socket" or _SOCKETS.fullmatch(path):
        yield f"it mounts {path}, through which it could reach the programs of its machine"
    elif volume.host_path.type.endswith("Device") or _DEVICES.fullmatch(path):
        yield f"it needs the device {path}, which a rehearsal does not get"
