"""Which objects belong to a stack: those with its label that a deploy has written."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, TypeAlias

from h9s._pb.apps_pb2 import DaemonSet, Deployment, StatefulSet
from h9s._pb.batch_pb2 import Job
from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.core_pb2 import Namespace, Pod, PodTemplateSpec
from h9s._pb.networking_pb2 import Ingress, NetworkPolicy
from h9s._pb.services_pb2 import Service
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.managed_fields.ownership import DEFAULT_MANAGER, was_applied
from h9s.api.stacks.rehearsals import is_rehearsal
from h9s.api.stacks.stack_labels import SERVICE_LABEL, STACK_LABEL, for_container
from h9s.api.stacks.stack_volumes import IS_COPY, UNNAMED
from h9s.api.volumes import host_folders
from h9s.concurrency.bounded import gather_bounded
from h9s.errors import ForbiddenError, RefusedError, UsageError
from h9s.syntax.names import label_value_problem

if TYPE_CHECKING:
    from h9s.client.client import Client

Workload: TypeAlias = Deployment | StatefulSet | DaemonSet | Job
WORKLOAD_KINDS: tuple[type[ApiObject], ...] = (Deployment, StatefulSet, DaemonSet, Job)
#: All that a Compose file can become in its namespace.
MEMBER_KINDS = (*WORKLOAD_KINDS, Service, Ingress, NetworkPolicy, ConfigMap, Secret, PersistentVolumeClaim)


@dataclass(frozen=True)
class Stack:
    """The name of a stack, and where it runs."""

    name: str
    namespace: str

    def __post_init__(self) -> None:
        if problem := label_value_problem(self.name) if self.name else "it is empty":
            raise UsageError(f"{self.name!r} cannot be the name of a stack: {problem}")

    @property
    def selector(self) -> str:
        """Selects its objects."""
        return f"{STACK_LABEL}={self.name}"

    @property
    def arguments(self) -> str:
        """How a command line names it."""
        return self.name if self.namespace == plain_name(self.name) else f"{self.name} -n {self.namespace}"


def plain_name(name: str) -> str:
    """Return a name as namespaces and images may have it: `My_Shop` becomes `my-shop`."""
    return re.sub(r"[^a-z0-9]", "-", name.lower()).strip("-")


def namespace_of(stack: Stack) -> Namespace:
    """Return the namespace that a deploy creates if it is missing."""
    namespace = Namespace()
    namespace.metadata.name = stack.namespace
    namespace.metadata.labels[STACK_LABEL] = stack.name
    return namespace


def stack_of(message: ApiObject) -> str:
    """Return the name of an object's stack; "" if it has none."""
    return message.metadata.labels.get(STACK_LABEL) or ""


def service_of(message: ApiObject) -> str:
    """Return the service that an object was made for; "" if it is for the whole stack."""
    return message.metadata.labels.get(SERVICE_LABEL) or ""


def images_of(pod: Pod | PodTemplateSpec, service: str) -> dict[str, str]:
    """Return the image of each service in the pod. Services that share a network share a pod."""
    named = {
        name: each.image
        for each in (*pod.spec.init_containers, *pod.spec.containers)
        if (name := pod.metadata.annotations.get(for_container(SERVICE_LABEL, each.name)))
    }
    return named or {service: pod.spec.containers[0].image}


def services_in(workload: Workload) -> set[str]:
    """Return the names of the services that a workload runs."""
    return {service_of(workload), *images_of(workload.spec.template, service_of(workload))}


def is_data(claim: PersistentVolumeClaim) -> bool:
    """Whether the claim outlives its stack. A read-only copy of a folder does not."""
    return IS_COPY not in claim.metadata.annotations


def was_deployed(message: ApiObject) -> bool:
    """Whether an object is from a deploy, or from applying what `--print` wrote. Others may have the label
    too: `howbectl expose` copies it."""
    if isinstance(message, PersistentVolumeClaim) and (
        UNNAMED in message.metadata.annotations or host_folders.folder_of(message)
    ):
        return True
    return was_applied(message, DEFAULT_MANAGER) or was_applied(message, "kubectl")


async def list_labelled(
    client: Client, kinds: Sequence[type[ApiObject]], namespace: str, selector: str
) -> list[ApiObject]:
    """Return the objects of several kinds that are not being deleted. An empty namespace means all, except
    those of rehearsals."""
    listings = await gather_bounded(client.list(kind, namespace, label_selector=selector) for kind in kinds)
    found = [each for listing in listings for each in listing.items]
    if not namespace:
        found = [each for each in found if not is_rehearsal(each.metadata.namespace)]
    return [each for each in found if not each.metadata.HasField("deletion_timestamp")]


async def read_members(
    client: Client, stack: Stack, kinds: Sequence[type[ApiObject]] = MEMBER_KINDS
) -> list[ApiObject]:
    """Return the objects of a stack."""
    found = await list_labelled(client, kinds, stack.namespace, stack.selector)
    return [each for each in found if was_deployed(each)]


@contextmanager
def advising_own_namespace(client: Client, stack: Stack) -> Iterator[None]:
    """Add to a ForbiddenError how to deploy into the user's own namespace, if there is one."""
    try:
        yield
    except ForbiddenError as error:
        if client.config.namespace not in ("default", stack.namespace):
            error.message += f"; -n {client.config.namespace} deploys into your own namespace"
        raise


async def no_such_stack(client: Client, stack: Stack) -> RefusedError:
    """Return the error for a stack without objects. It names other namespaces that have such a stack."""
    try:
        elsewhere = await list_labelled(client, WORKLOAD_KINDS, "", stack.selector)
    except ForbiddenError:
        elsewhere = []
    others = sorted({each.metadata.namespace for each in elsewhere} - {stack.namespace})
    hint = f"; name its namespace with -n: {', '.join(others)}" if others else ""
    return RefusedError(f"there is no stack {stack.name} in namespace {stack.namespace}{hint}")
