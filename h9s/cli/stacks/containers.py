"""Finds the containers that run a stack's services, and numbers them as Docker Compose does: `web-1`.

Most pods have no number of their own, so the pods of a service are counted from 1: first those that are
active, then those that have ended or are being deleted, and in each group the oldest first. The pod of a
StatefulSet has its ordinal plus 1.
"""

from __future__ import annotations

import itertools
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from h9s._pb.core_pb2 import ContainerStatus, Pod, PodTemplateSpec
from h9s.api.objects import controller_of
from h9s.api.stacks.stack_labels import SERVICE_LABEL, for_container
from h9s.api.stacks.stopped_services import is_stopped
from h9s.api.workloads.pods import container_statuses, is_active
from h9s.errors import ForbiddenError, RefusedError
from h9s.presentation.columns.pods import pod_status
from h9s.stacks.listing import list_stacks
from h9s.stacks.members import WORKLOAD_KINDS, Stack, Workload, no_such_stack, read_members, service_of
from h9s.syntax.suggestions import suggestion

if TYPE_CHECKING:
    from h9s.client.client import Client


@dataclass(frozen=True)
class StackService:
    """A service of a Compose file, and the name of its container in each of its pods."""

    name: str
    container: str
    #: None if the workload is gone, or if the user may not read it.
    workload: Workload | None = None

    @property
    def is_stopped(self) -> bool:
        """Whether `howbectl stack stop` has stopped it."""
        return self.workload is not None and is_stopped(self.workload)


@dataclass(frozen=True)
class Replica:
    """The container of one service in one pod."""

    service: str
    number: int
    pod: Pod
    container: str

    @property
    def name(self) -> str:
        """Its name for the user, such as `web-1`."""
        return f"{self.service}-{self.number}"

    @property
    def status(self) -> ContainerStatus:
        """What its node has reported, which is empty before the first report."""
        reported = (each for each in container_statuses(self.pod.status) if each.name == self.container)
        return next(reported, ContainerStatus())

    @property
    def state(self) -> str:
        """A few words on a container that does not run, such as `CrashLoopBackOff`."""
        state = self.status.state
        if state.HasField("terminated"):
            return f"exited with code {state.terminated.exit_code}"
        return state.waiting.reason or pod_status(self.pod)


async def read_services(client: Client, stack: Stack) -> tuple[list[StackService], list[Pod]]:
    """Return the stack's services, ordered by name, and its pods. The right to list pods is enough, but
    services that have no pod are then left out."""
    pods = (await client.list(Pod, stack.namespace, label_selector=stack.selector)).items
    services: dict[str, StackService] = {}
    for pod in pods:
        for name, container in _containers_in(pod, service_of(pod)).items():
            services[name] = StackService(name, container)
    with suppress(ForbiddenError):
        for workload in await read_members(client, stack, WORKLOAD_KINDS):
            assert isinstance(workload, Workload)
            for name, container in _containers_in(workload.spec.template, service_of(workload)).items():
                services[name] = StackService(name, container, workload)
    return [services[name] for name in sorted(services)], pods


def _containers_in(pod: Pod | PodTemplateSpec, own_service: str) -> dict[str, str]:
    """Return the name of each service's container. Services that share a network share a pod, whose
    annotations then name the service of each container."""
    # A pod that only copies files or pulls an image for the stack has no service.
    if not own_service:
        return {}
    containers = {}
    for container in (*pod.spec.init_containers, *pod.spec.containers):
        if service := pod.metadata.annotations.get(for_container(SERVICE_LABEL, container.name)):
            containers[service] = container.name
    return containers or {own_service: pod.spec.containers[0].name}


async def choose_services(
    client: Client, stack: Stack, names: Sequence[str]
) -> tuple[list[StackService], list[Pod]]:
    """Return what `read_services` does, but only the named services if there are names. Raises RefusedError
    if there is no such stack or service."""
    services, pods = await read_services(client, stack)
    if not services:
        raise await unknown_stack(client, stack)
    known = [each.name for each in services]
    for name in names:
        if name not in known:
            hint = suggestion(name, known) or f"; its services are {', '.join(known)}"
            raise RefusedError(f"stack {stack.name} has no service {name}{hint}")
    return [each for each in services if not names or each.name in names], pods


async def unknown_stack(client: Client, stack: Stack) -> RefusedError:
    """Return the error of `no_such_stack`, with a similar name if no namespace has a stack of this one."""
    error = await no_such_stack(client, stack)
    names: set[str] = set()
    for namespace in ("", stack.namespace):
        with suppress(ForbiddenError):
            names = {each.name for each in await list_stacks(client, namespace)}
            break
    if stack.name not in names:
        error.message += suggestion(stack.name, names) or "; `howbectl stack ls` lists the stacks"
    return error


def why_no_pods(stack: Stack, service: StackService) -> str:
    """Say that a service has no pods, and what the user can do."""
    name = service.name
    if service.is_stopped:
        return f"service {name} is stopped; `howbectl stack start {stack.arguments} {name}` starts it"
    return f"service {name} has no pods; `howbectl stack services {stack.arguments}` shows its replicas"


def require_replica(service: str, replicas: Sequence[Replica], index: int) -> Replica:
    """Return the replica with the number of --index. Raises RefusedError."""
    for replica in replicas:
        if replica.number == index:
            return replica
    names = ", ".join(each.name for each in replicas)
    raise RefusedError(f"service {service} has no replica {index}; it has {names}")


class Numbering:
    """Numbers the pods of a stack. A pod keeps its number from one call to the next, and a new pod gets the
    lowest number that is free."""

    def __init__(self) -> None:
        #: The number of each pod, by its uid.
        self._numbers: dict[str, int] = {}

    def replicas(self, pods: Sequence[Pod]) -> list[Replica]:
        """Return the replicas in these pods, which are all that the stack has, by service and number."""
        uids = {pod.metadata.uid for pod in pods}
        self._numbers = {uid: number for uid, number in self._numbers.items() if uid in uids}
        replicas = []
        for pod in sorted(pods, key=_place_in_count):
            if pod.metadata.uid not in self._numbers:
                self._numbers[pod.metadata.uid] = own_number(pod) or self._free_number(service_of(pod), pods)
            for service, container in _containers_in(pod, service_of(pod)).items():
                replicas.append(Replica(service, self._numbers[pod.metadata.uid], pod, container))
        return sorted(replicas, key=lambda each: (each.service, each.number))

    def _free_number(self, service: str, pods: Sequence[Pod]) -> int:
        taken = {self._numbers.get(pod.metadata.uid) for pod in pods if service_of(pod) == service}
        return next(number for number in itertools.count(1) if number not in taken)


def own_number(pod: Pod) -> int | None:
    """Return the number that a StatefulSet's pod has by its name, or None for any other pod."""
    owner = controller_of(pod)
    ordinal = pod.metadata.name.rpartition("-")[2]
    if owner is not None and owner.kind == "StatefulSet" and ordinal.isdecimal():
        return int(ordinal) + 1
    return None


def _place_in_count(pod: Pod) -> tuple[bool, int, str]:
    return not is_active(pod), pod.metadata.creation_timestamp.seconds, pod.metadata.name
