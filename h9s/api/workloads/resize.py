"""In-place resize: the spec has the resources that are asked for, the status those that are in force."""

from __future__ import annotations

import copy
from collections.abc import Mapping, MutableMapping

from h9s._pb import core_pb2
from h9s._pb.core_pb2 import ResourceRequirements
from h9s.api import conditions
from h9s.syntax import quantity

SUBRESOURCE = "resize"
#: What can be resized.
RESOURCES = ("cpu", "memory")

#: A pod has this condition while its node has not granted the resize.
PENDING = "PodResizePending"
#: A pod has this condition while its node carries out the resize.
IN_PROGRESS = "PodResizeInProgress"
#: A resize is pending with this reason if the node has no room now.
DEFERRED = "Deferred"
#: A resize is pending with this reason if the node is too small.
INFEASIBLE = "Infeasible"


def containers(pod: core_pb2.Pod) -> tuple[core_pb2.Container, ...]:
    """Return the pod's containers that have resources, which are all but the ephemeral ones."""
    # Slicing a repeated field is quicker than iterating it, which ends with an exception.
    spec = pod.spec
    return (*spec.init_containers[:], *spec.containers[:])


def statuses(pod: core_pb2.Pod) -> tuple[core_pb2.ContainerStatus, ...]:
    """Return the statuses of `containers`."""
    status = pod.status
    return (*status.init_container_statuses[:], *status.container_statuses[:])


def asked(pod: core_pb2.Pod) -> dict[str, ResourceRequirements]:
    """Return the resources in the spec, by container."""
    return {container.name: container.resources for container in containers(pod)}


def with_resources(pod: core_pb2.Pod, resources: Mapping[str, ResourceRequirements]) -> core_pb2.Pod:
    """Return a copy of the pod whose containers have these resources, by name, or the pod itself if they do
    already."""
    if all(resources.get(each.name, each.resources) == each.resources for each in containers(pod)):
        return pod
    changed = copy.deepcopy(pod)
    for container in containers(changed):
        if resources.get(container.name, container.resources) != container.resources:
            container.resources.CopyFrom(resources[container.name])
    return changed


def written(live: core_pb2.Pod, sent: core_pb2.Pod) -> core_pb2.Pod:
    """Return a copy of `live` with the resources and resize policies of the containers in `sent`.

    This is what a write to the subresource does. If the names of the containers differ, the whole list is
    taken from `sent`. Validation then refuses that change, as it refuses a changed policy.
    """
    new = copy.deepcopy(live)
    for own, given in (
        (new.spec.init_containers, sent.spec.init_containers),
        (new.spec.containers, sent.spec.containers),
    ):
        if [each.name for each in own] != [each.name for each in given]:
            del own[:]
            own.extend(given)
        for container, other in zip(own, given, strict=True):
            if container.resources != other.resources:
                container.resources.CopyFrom(other.resources)
            del container.resize_policy[:]
            container.resize_policy.extend(other.resize_policy)
    return new


def at_its_largest(pod: core_pb2.Pod) -> core_pb2.Pod:
    """Return the pod with the largest of three amounts for each resource: asked for, granted and in force.

    These are in the spec, in `allocatedResources` of the status, and in `resources` of the status. The
    largest counts because a resize frees nothing until it is done. If none is under way, the pod itself is
    returned. Raises InvalidError if a quantity is invalid.
    """
    wanted = asked(pod)
    largest = {}
    for status in statuses(pod):
        own = wanted.get(status.name)
        if own is None or not status.HasField("resources"):
            continue
        if status.resources != own or status.allocated_resources != own.requests:
            most = copy.deepcopy(own)
            largest[status.name] = most
            _raise_to(most.requests, status.allocated_resources)
            _raise_to(most.requests, status.resources.requests)
            _raise_to(most.limits, status.resources.limits)
    return with_resources(pod, largest) if largest else pod


def on_its_node(pod: core_pb2.Pod) -> core_pb2.Pod:
    """Return the pod as `at_its_largest` does, but without what the node can never grant."""
    pending = conditions.get(pod.status.conditions[:], PENDING)
    # If the node has found the current spec infeasible, the resources that are in force count instead.
    if pending and (pending.reason, pending.observed_generation) == (INFEASIBLE, pod.metadata.generation):
        pod = with_resources(pod, {status.name: status.resources for status in statuses(pod)})
    return at_its_largest(pod)


def _raise_to(amounts: MutableMapping[str, str], least: Mapping[str, str]) -> None:
    for name in RESOURCES:
        if name not in least:
            continue
        if name not in amounts or quantity.parse(least[name]) > quantity.parse(amounts[name]):
            amounts[name] = least[name]
