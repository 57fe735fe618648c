"""Labels and annotations of the objects that a Compose file becomes.

Some ask the cluster for what Docker does and Kubernetes' fields cannot say. They work on any object.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from h9s._pb import core_pb2, meta_pb2, services_pb2
from h9s.api.conditions import details_of

#: The label of a stack's objects that has its name.
STACK_LABEL = "h9s.io/stack"
SERVICE_LABEL = "h9s.io/service"
#: On a workload: replicated, global, replicated-job, or one-off for a Job that need not end.
MODE = "h9s.io/mode"
#: The label of a workload: `proxy` for a Traefik that reads the cluster's docker.sock, and `proxied` for a
#: service that leaves its labels to one.
ROUTING_LABEL, PROXY, PROXIED = "h9s.io/routing", "proxy", "proxied"

#: A pod's scheduling gate, and its annotation that says what it waits for: `db=service_healthy,...`.
DEPENDS_ON = "h9s.io/depends-on"
STARTED, HEALTHY, COMPLETED = "service_started", "service_healthy", "service_completed_successfully"
#: On a pod: `user` or `user:group`, with names from the image. It replaces the image's user.
USER = "h9s.io/user"
#: On a pod: the mount paths, one per line, whose volumes get the image's files while they are empty.
FILL_FROM_IMAGE = "h9s.io/fill-from-image"
#: On a pod: `nofile=1024:2048,...`, the soft and hard limits of its processes; -1 is no limit.
ULIMITS = "h9s.io/ulimits"
#: On a pod: devices of its machine, one per line: `/dev/sda:/dev/xvda:rwm`, or a name of CDI.
DEVICES = "h9s.io/devices"
#: The label of a pod that meets others of its stack at 127.0.0.1, and so runs on one machine with them.
LOCALHOST_GROUP = "h9s.io/localhost-group"
#: On a pod: further groups of its processes, with names from the image, separated by commas.
GROUPS = "h9s.io/groups"
#: On a pod: `/run:size=64m,noexec`, one per line. The emptyDir that is mounted there gives way to a tmpfs
#: with these options, which ends with the container.
TMPFS = "h9s.io/tmpfs"
#: On a pod: host names, separated by commas, that stand for its machine.
HOST_GATEWAY = "h9s.io/host-gateway"
#: On a pod: its host name, which unlike `spec.hostname` may have dots, and also holds with `hostNetwork`.
HOST_NAME = "h9s.io/hostname"
#: On a pod: its domain, as in `docker run --domainname`.
DOMAIN_NAME = "h9s.io/domainname"
#: On a pod: further names, separated by commas, that its /etc/hosts has for its own address.
OWN_NAMES = "h9s.io/own-names"
#: On a pod: addresses, separated by commas, of the servers that the cluster's DNS asks for its other names.
DNS = "h9s.io/dns"
#: On a pod: `on-failure` lets a container stay ended if it exits with 0 although nobody has told it to stop.
RESTART, ON_FAILURE = "h9s.io/restart", "on-failure"
#: The condition of a ReplicaSet and its Deployment that names the pods that have stayed ended in
#: this way. They count as replicas.
ENDED = "Ended"
#: On a pod: the container is ready only while its image's HEALTHCHECK succeeds. The value is `image`, and
#: then what differs from the image: `image,interval=5,timeout=2,start_period=60,retries=3`, in seconds.
#: With `,restart=1`, an unhealthy container is restarted.
HEALTH_CHECK = "h9s.io/health-check"
#: On a pod: `true` gives it Docker's resolver at 127.0.0.11, no variables for Services, such as
#: `KUBERNETES_SERVICE_HOST`, and a grace period that begins only when it gets no more traffic.
LIKE_DOCKER = "h9s.io/like-docker"
#: On a pod: `true` runs the program under Docker's init, as `docker run --init` does. The pod's containers
#: then do not share their processes, whatever `shareProcessNamespace` says.
INIT = "h9s.io/init"
#: On a pod: `true` lets its Services reach it as soon as it runs, ready or not.
REACH_UNREADY = "h9s.io/reach-unready"
#: On a pod template: when a deploy last found that the name of its image means another image.
NEW_IMAGE = "h9s.io/new-image-at"
#: At `image-id/NAMESPACE/POD/CONTAINER`, a howbelet tells which image the container's image name means now.
IMAGE_ID_PATH = "image-id/"
#: With `PULL_SUFFIX` at the end of that path, the howbelet asks the registry. While the pull goes on, the
#: answer is `STILL_PULLING`.
PULL_SUFFIX, STILL_PULLING = "/pull", "pulling"
#: On a Deployment: `on-failure` takes back an update that fails. The value then becomes `done: CAUSE`.
#: A rollback with data also gives that value to the update's other Deployments, and to its Jobs.
ROLLBACK, ROLLED_BACK = "h9s.io/rollback", "done: "
#: On a Deployment that was rolled back: POD/CONTAINER, if the crash of that container was the cause.
ROLLBACK_LOG = "h9s.io/rollback-log"
#: On a Deployment: the last of its revisions that was rolled back. No automatic rollback returns to it.
ROLLBACK_FROM = "h9s.io/rollback-from"
#: On a workload: `true` if a rollback with data has taken it back, although it does not ask for rollbacks.
ROLLBACK_ONCE = "h9s.io/rollback-once"
#: On a Service: `true` forwards every port of its cluster IP to the same port of an endpoint.
ALL_PORTS = "h9s.io/all-ports"
#: The name and number of the port that such a Service lists if it knows none, since it must list one.
PLACEHOLDER_PORT = ("any", 65535)
#: On a Service: the URLs, separated by commas, at which a running Traefik serves its `x-h9s-host`. They only
#: give the stack its links.
PROXIED_URLS = "h9s.io/proxied-urls"
#: On a published Service: with `keep`, its pods see the address of each client, whichever node it calls.
CLIENT_ADDRESS, KEEP = "h9s.io/client-address", "keep"
#: On a published Service: with `true`, its pods see a client's address where that is possible, and otherwise
#: a node's. This is no value of `client-address`, because 0.4.0 refuses other values than `keep` there.
CLIENT_ADDRESS_OPTIONAL = "h9s.io/client-address-optional"
#: On a Service: further DNS names in its namespace, separated by commas.
ALIASES = "h9s.io/aliases"
MAX_ALIASES = 100
#: The label of a node on a server: what Swarm calls a manager.
SERVER_LABEL = "h9s.io/server"


def for_container(annotation: str, container: str) -> str:
    """Return the form of a pod's annotation that holds for one container alone:
    `web.container.h9s.io/user`."""
    return f"{container}.container.{annotation}"


def container_annotation(annotations: Mapping[str, str], annotation: str, container: str) -> str:
    """Return what a pod's annotations say for one container: its own value, or else that of the whole pod."""
    own = for_container(annotation, container)
    return annotations[own] if own in annotations else annotations.get(annotation, "")


def may_end(pod: core_pb2.Pod, container: str) -> bool:
    """Return whether this container of the pod stays ended after a success."""
    return container_annotation(pod.metadata.annotations, RESTART, container) == ON_FAILURE


def ended_pods(conditions: Iterable[meta_pb2.Condition]) -> list[str]:
    """Return the names of a workload's pods that have ended for good, also of those that were deleted
    since."""
    return [name for each in conditions if each.type == ENDED for name in details_of(each).ended_pods]


def health_check(pod: core_pb2.Pod, container: str) -> dict[str, int] | None:
    """Return the settings with which the image's health check runs; None if it does not."""
    text = container_annotation(pod.metadata.annotations, HEALTH_CHECK, container)
    source, *settings = text.split(",")
    if source != "image":
        return None
    pairs = (each.partition("=") for each in settings)
    return {name: int(value) for name, _, value in pairs if value.isdecimal() and len(value) <= 9}


def dependencies(pod: core_pb2.Pod) -> dict[str, str]:
    """Return the services that the pod still waits for before it is scheduled, each with its condition."""
    if all(gate.name != DEPENDS_ON for gate in pod.spec.scheduling_gates):
        return {}
    return declared_dependencies(pod)


def declared_dependencies(pod: core_pb2.Pod) -> dict[str, str]:
    """Return the services in the `depends_on` of the pod's service, each with its condition."""
    entries = pod.metadata.annotations.get(DEPENDS_ON, "").split(",")
    pairs = (entry.partition("=") for entry in entries)
    return {name: condition or STARTED for name, _, condition in pairs if name}


def has_all_ports(service: services_pb2.Service) -> bool:
    """Return whether the Service's cluster IP also forwards the ports that it does not list."""
    return service.metadata.annotations.get(ALL_PORTS) == "true"


def keeps_client_address(service: services_pb2.Service) -> bool:
    """Return whether the Service's pods see the addresses of clients, wherever that is possible."""
    is_optional = service.metadata.annotations.get(CLIENT_ADDRESS_OPTIONAL) == "true"
    return is_optional or requires_client_address(service)


def requires_client_address(service: services_pb2.Service) -> bool:
    """Return whether the Service's pods must never see a node's address in place of a client's. Of a stack's
    Services, only those of a proxy require that."""
    return service.metadata.annotations.get(CLIENT_ADDRESS) == KEEP


def is_like_docker(pod: core_pb2.Pod | core_pb2.PodTemplateSpec) -> bool:
    """Return whether the pod asks for the surroundings that Docker gives a container."""
    return pod.metadata.annotations.get(LIKE_DOCKER) == "true"


def aliases(service: services_pb2.Service) -> list[str]:
    """Return the further names of a Service."""
    return [name for name in service.metadata.annotations.get(ALIASES, "").split(",") if name][:MAX_ALIASES]


def is_rolled_back(workload: meta_pb2.ObjectMeta) -> bool:
    """Return whether the cluster has taken back the workload's last update."""
    return workload.annotations.get(ROLLBACK, "").startswith(ROLLED_BACK)


def is_proxy(workload: meta_pb2.ObjectMeta) -> bool:
    """Return whether the workload is a Traefik that reads the cluster's docker.sock."""
    return workload.labels.get(ROUTING_LABEL) == PROXY
