"""Labels and annotations of the objects that a Compose file becomes.

Some ask the cluster for what Docker does and Kubernetes' fields cannot say. They work on any object.
"""

from __future__ import annotations

from collections.abc import Mapping

from h9s._pb import core_pb2, services_pb2

STACK_LABEL = "h9s.io/stack"
SERVICE_LABEL = "h9s.io/service"
#: Of a workload: replicated, global, replicated-job, or one-off for a Job that need not end.
MODE = "h9s.io/mode"

#: A pod's scheduling gate, and its annotation that says what it waits for: `db=service_healthy,...`.
DEPENDS_ON = "h9s.io/depends-on"
STARTED, HEALTHY, COMPLETED = "service_started", "service_healthy", "service_completed_successfully"
#: Of a pod: `user` or `user:group`, with names from the image. It replaces the image's user.
USER = "h9s.io/user"
#: Of a pod: the mount paths, one per line, whose volumes get the image's files while they are empty.
FILL_FROM_IMAGE = "h9s.io/fill-from-image"
#: Of a pod: `nofile=1024:2048,...`, the soft and hard limits of its processes; -1 is no limit.
ULIMITS = "h9s.io/ulimits"
#: Of a pod: devices of its machine, one per line: `/dev/sda:/dev/xvda:rwm`, or a name of CDI.
DEVICES = "h9s.io/devices"
#: Of a pod: further groups of its processes, with names from the image, separated by commas.
GROUPS = "h9s.io/groups"
#: Of a pod: `/run:size=64m,noexec`, one per line. The emptyDir that is mounted there gives way to a tmpfs
#: with these options, which ends with the container.
TMPFS = "h9s.io/tmpfs"
#: Of a pod: host names, separated by commas, that stand for its machine.
HOST_GATEWAY = "h9s.io/host-gateway"
#: Of a pod: addresses, separated by commas, of the servers that the cluster's DNS asks for its other names.
DNS = "h9s.io/dns"
#: Of a Service: `true` forwards every port of its cluster IP to the same port of an endpoint.
ALL_PORTS = "h9s.io/all-ports"
#: Of a Service: further DNS names in its namespace, separated by commas.
ALIASES = "h9s.io/aliases"
MAX_ALIASES = 100
#: The label of a node on a server: what Swarm calls a manager.
SERVER_LABEL = "h9s.io/server"


def for_container(annotation: str, container: str) -> str:
    """The form of a pod's annotation that holds for one container alone: `web.container.h9s.io/user`."""
    return f"{container}.container.{annotation}"


def container_annotation(annotations: Mapping[str, str], annotation: str, container: str) -> str:
    """What a pod's annotations say for one container: its own value, or else that of the whole pod."""
    own = for_container(annotation, container)
    return annotations[own] if own in annotations else annotations.get(annotation, "")


def dependencies(pod: core_pb2.Pod) -> dict[str, str]:
    """The services that the pod still waits for before it is scheduled, each with its condition."""
    if all(gate.name != DEPENDS_ON for gate in pod.spec.scheduling_gates):
        return {}
    entries = pod.metadata.annotations.get(DEPENDS_ON, "").split(",")
    return {name: condition or STARTED for name, _, condition in (e.partition("=") for e in entries) if name}


def has_all_ports(service: services_pb2.Service) -> bool:
    """Whether the Service's cluster IP also forwards the ports that it does not list."""
    return service.metadata.annotations.get(ALL_PORTS) == "true"


def aliases(service: services_pb2.Service) -> list[str]:
    """The further names of a Service."""
    return [name for name in service.metadata.annotations.get(ALIASES, "").split(",") if name][:MAX_ALIASES]
