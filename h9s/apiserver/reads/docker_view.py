"""Reads the stacks of all namespaces as a docker.sock shows them.

This Docker view is made in the apiserver, so that the ServiceAccount of a pod that reads it needs no right to
read pods and Secrets. Only the fields that are copied below leave the apiserver.

The parameter `view` is not the Docker view. It is the state of the store at one revision.
"""

from __future__ import annotations

import asyncio
import hashlib
import operator
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import cast

from h9s._pb.apps_pb2 import DaemonSet, Deployment
from h9s._pb.batch_pb2 import Job
from h9s._pb.config_pb2 import Secret
from h9s._pb.core_pb2 import Container, Namespace, Node, Pod
from h9s._pb.docker_view_pb2 import DockerContainer, DockerService, DockerViewPart, ServiceDescription
from h9s._pb.meta_pb2 import ContainerImageDetails, ObjectMeta
from h9s._pb.services_pb2 import Service
from h9s.api import conditions
from h9s.api.access.confinement import is_confined
from h9s.api.kinds import ApiObject, M, kind_of
from h9s.api.objects import decode
from h9s.api.stacks import docker_view
from h9s.api.stacks.rehearsals import is_rehearsal
from h9s.api.stacks.stack_labels import SERVICE_LABEL, STACK_LABEL, for_container
from h9s.api.stacks.stack_names import OWN_NETWORK, SHARED_NETWORK
from h9s.api.workloads import pods
from h9s.apiserver.secret_encryption import SecretEncryption
from h9s.apiserver.stored_objects import DecodedObjects, find
from h9s.store.model import KeyValue
from h9s.store.protocol import View

_KINDS: tuple[type[ApiObject], ...] = (Deployment, DaemonSet, Job, Pod, Service, Secret)
#: Matches the labels of h9s and Kubernetes themselves, which the view leaves out.
_OF_THE_CLUSTER = re.compile(r"(?:[^/]*\.)?(?:h9s|kubernetes|k8s)\.io/")
_PORT = re.compile(r"[0-9]{1,5}/(?:tcp|udp|sctp)")
_OBJECTS_PER_TURN = 200


class DockerViewReader:
    """Makes the view in parts: one with the nodes, and one with the services of each namespace. The part of a
    namespace is cached until one of its objects changes."""

    def __init__(self, encryption: SecretEncryption) -> None:
        self._encryption = encryption
        self._namespaces = DecodedObjects(Namespace)
        self._nodes = DecodedObjects(Node)
        #: By namespace: the stored objects of each of `_KINDS`, and the part that was made from them.
        self._parts: dict[str, tuple[list[Mapping[str, KeyValue]], DockerViewPart]] = {}

    def shown_namespaces(self, view: View) -> list[str]:
        """Return the names of the namespaces that are not confined, without those of rehearsals."""
        names = (each.metadata.name for each in self._namespaces.at(view) if not is_confined(each.metadata))
        return [name for name in names if not is_rehearsal(name)]

    async def read(self, view: View) -> list[DockerViewPart]:
        """Return all parts. Do not change them."""
        parts = {}
        for namespace in self.shown_namespaces(view):
            sources = [stored_in(view, kind, namespace) for kind in _KINDS]
            known = self._parts.get(namespace)
            # The store returns the same mapping for as long as none of its objects changes.
            if known is None or not all(map(operator.is_, sources, known[0])):
                known = sources, await self._part(view, namespace)
            parts[namespace] = known
        self._parts = parts
        return [_nodes(self._nodes.at(view)), *(part for _, part in parts.values() if part.services)]

    async def _part(self, view: View, namespace: str) -> DockerViewPart:
        own_pods: dict[tuple[str, str], list[Pod]] = {}
        for pod in await of_stacks(view, Pod, namespace):
            # Pods that are being deleted or are on a lost node may still run, but a proxy must stop sending
            # them traffic now.
            if not (pod.metadata.HasField("deletion_timestamp") or pods.is_on_lost_node(pod)):
                own_pods.setdefault(_owner(pod), []).append(pod)
        workloads: list[Deployment | DaemonSet | Job] = [
            *await of_stacks(view, Job, namespace),
            *await of_stacks(view, DaemonSet, namespace),
            *await of_stacks(view, Deployment, namespace),
        ]
        part = DockerViewPart()
        # If a service has several workloads, only the last in the list counts.
        for owner, workload in {_owner(each): each for each in workloads}.items():
            spec = workload.spec.template.spec
            if not all(owner):
                # The workload lacks the name of its stack or of its service.
                continue
            # An init container that ends is a step of `pre_start`, and no service.
            sidecars = [each for each in spec.init_containers if each.restart_policy == "Always"]
            for container in (*sidecars, *spec.containers):
                service = _service(self._encryption.view(view), workload, container)
                found = (each for pod in own_pods.get(owner, ()) for each in _containers(pod, container))
                service.containers.extend(sorted(found, key=lambda each: each.created_at))
                part.services.append(service)
                await asyncio.sleep(0)
        return _with_digest(part)


def stored_in(view: View, cls: type[M], namespace: str) -> Mapping[str, KeyValue]:
    """Return the objects of a kind in a namespace, as `View.group` does."""
    return view.group(f"{kind_of(cls).key_prefix}{namespace}/")


async def of_stacks(view: View, cls: type[M], namespace: str) -> list[M]:
    """Return the objects that have a stack's label, in the order of their names."""
    found = []
    for count, (_, stored) in enumerate(sorted(stored_in(view, cls, namespace).items()), start=1):
        if STACK_LABEL.encode() in stored.value:
            found.append(cast("M", decode(kind_of(cls), stored.value, stored.mod_revision)))
        if count % _OBJECTS_PER_TURN == 0:
            await asyncio.sleep(0)
    return [each for each in found if STACK_LABEL in each.metadata.labels]


def _owner(message: ApiObject) -> tuple[str, str]:
    """Return the stack and the service that the object belongs to."""
    return message.metadata.labels.get(STACK_LABEL, ""), message.metadata.labels.get(SERVICE_LABEL, "")


def _service(view: View, workload: Deployment | DaemonSet | Job, container: Container) -> DockerService:
    """Return the service of one container, without its running containers. Its description comes from a
    Secret, or is inferred from the workload if that Secret is missing or names another namespace."""
    namespace = workload.metadata.namespace
    named = find(view, Service, namespace, container.name) or Service()
    secret = find(view, Secret, namespace, docker_view.description_name(container.name))
    description = ServiceDescription()
    if secret is not None and secret.type == docker_view.DESCRIPTION_TYPE:
        text = secret.data.get(docker_view.DESCRIPTION_KEY, b"")
        description = docker_view.from_text(ServiceDescription, text)
    if description.namespace != namespace:
        is_restored_copy = bool(description.namespace)
        description = _inferred(workload, container, named)
        if is_restored_copy:
            # Caddy would share the requests for the original's hosts between both.
            docker_view.hide_from_caddy(description)
    service = DockerService(
        description=description,
        stack=_owner(workload)[0],
        image=container.image,
        # A headless Service has the cluster IP "None".
        cluster_ip=named.spec.cluster_ip.replace("None", ""),
        created_at=workload.metadata.creation_timestamp.seconds,
    )
    if not isinstance(workload, DaemonSet):
        service.replicas = workload.spec.parallelism if isinstance(workload, Job) else workload.spec.replicas
    return service


def _inferred(
    workload: Deployment | DaemonSet | Job, container: Container, service: Service
) -> ServiceDescription:
    """Describe a service that was deployed before anything read the view. Its objects lack some of its
    labels, which may be the ones that protect it, so Traefik must not route to it."""
    stack, name = _owner(workload)
    template = workload.spec.template.metadata
    description = ServiceDescription(
        namespace=workload.metadata.namespace,
        name=template.annotations.get(for_container(SERVICE_LABEL, container.name), name),
        labels=_docker_labels(template),
        service_labels=_docker_labels(workload.metadata),
    )
    for label in sorted(template.labels):
        if label.startswith((OWN_NETWORK, SHARED_NETWORK)):
            description.networks.append(label.removeprefix(SHARED_NETWORK).replace(OWN_NETWORK, f"{stack}_"))
    if workload.spec.template.spec.host_network:
        description.networks.append("host")
    for port in service.spec.ports:
        # The port "any" is only a placeholder in the Service.
        if port.name != "any":
            description.ports.add(target=port.port, protocol=port.protocol.lower())
    docker_view.hide_from_traefik(description)
    return description


def _docker_labels(metadata: ObjectMeta) -> dict[str, str]:
    """Return the labels and annotations that the view shows as Docker's labels.

    Tools keep whole manifests in annotations. Those are left out: their names have a prefix, which Docker's
    labels rarely have.
    """
    found = {key: value for key, value in metadata.labels.items() if not _OF_THE_CLUSTER.match(key)}
    return found | {
        key: value
        for key, value in metadata.annotations.items()
        if "/" not in key.removeprefix("prometheus.io/")
    }


def _containers(pod: Pod, container: Container) -> Iterator[DockerContainer]:
    """Yield the pod's container of that name, once its node has reported it."""
    details = _image_details(pod, container.name)
    for status in (each for each in pods.container_statuses(pod.status) if each.name == container.name):
        shown = DockerContainer(
            pod_uid=pod.metadata.uid,
            node_name=pod.spec.node_name,
            created_at=pod.metadata.creation_timestamp.seconds,
            image=status.image,
            state="created",
        )
        ended = status.state if status.state.HasField("terminated") else status.last_state
        if status.state.HasField("running") and not pods.is_terminal(pod):
            shown.state, shown.address = "running", pod.status.pod_ip
            shown.started_at = status.state.running.started_at.seconds
            shown.exposed_ports.extend(filter(_PORT.fullmatch, details.exposed_ports))
            has_probe = container.HasField("startup_probe") or container.HasField("readiness_probe")
            if not status.ready:
                has_failed = details.health == "unhealthy" or (has_probe and status.started)
                shown.health = "unhealthy" if has_failed else "starting"
            elif has_probe or details.health == "healthy":
                shown.health = "healthy"
        elif ended.HasField("terminated"):
            shown.state, shown.exit_code = "exited", ended.terminated.exit_code
        yield shown


def _image_details(pod: Pod, container: str) -> ContainerImageDetails:
    """Return what the pod's node has reported about a container's image. That may be nothing."""
    reported = conditions.get(pod.status.conditions, docker_view.IMAGE_CONDITION)
    if reported is not None:
        for details in conditions.details_of(reported).containers:
            if details.name == container:
                return details
    return ContainerImageDetails()


def _nodes(nodes: Sequence[Node]) -> DockerViewPart:
    part = DockerViewPart()
    for node in nodes:
        part.nodes.add(
            name=node.metadata.name,
            address=next((each.address for each in node.status.addresses if each.type == "InternalIP"), ""),
            labels=node.metadata.labels,
            ready=conditions.is_true(node.status.conditions, "Ready"),
            unschedulable=node.spec.unschedulable,
            architecture=node.status.node_info.architecture,
        )
    return _with_digest(part)


def _with_digest(part: DockerViewPart) -> DockerViewPart:
    part.digest = hashlib.sha256(part.SerializeToString(deterministic=True)).hexdigest()[:24]
    return part
