"""Computes the values of `resourceFieldRef`: limits and requests, divided and rounded up. The functions are
pure."""

from __future__ import annotations

import math
from dataclasses import dataclass
from fractions import Fraction

from h9s._pb import core_pb2, meta_pb2
from h9s.api.workloads import pods
from h9s.errors import InvalidError
from h9s.syntax import quantity

#: The supported resources, besides hugepages.
RESOURCES = ("cpu", "memory", "ephemeral-storage")


@dataclass(frozen=True)
class Allocatable:
    """The node's resources: they are the limits of a container without limits."""

    cpu_millis: int = 0
    memory_bytes: int = 0
    storage_bytes: int = 0


def resource_value(
    pod: core_pb2.Pod,
    container: core_pb2.Container | None,
    selector: meta_pb2.ResourceFieldSelector,
    allocatable: Allocatable,
) -> str:
    """Return the value in units of the selector's divisor. `container` is the one to use if the selector
    names none. Raises InvalidError if there is no such container or resource."""
    owner = _owner(pod, container, selector.container_name)
    which, _, resource = selector.resource.partition(".")
    if which not in ("limits", "requests") or not _is_resource(resource):
        raise InvalidError(
            f"resource {selector.resource!r} is unknown: use limits or requests of {RESOURCES}"
        )
    declared = owner.resources.limits if which == "limits" else owner.resources.requests
    # A missing request is the container's limit. A missing limit is the pod's, or else the node's.
    if resource in declared:
        amount = quantity.parse(declared[resource])
    elif which == "requests":
        amount = quantity.parse(owner.resources.limits.get(resource) or "0")
    elif resource in pod.spec.resources.limits:
        amount = quantity.parse(pod.spec.resources.limits[resource])
    else:
        amount = _of_node(resource, allocatable)
    # The result is rounded up, as in Kubernetes: half a CPU with a divisor of 1 gives 1.
    divisor = quantity.parse(selector.divisor or "1") or Fraction(1)
    return str(math.ceil(amount / divisor))


def _owner(pod: core_pb2.Pod, container: core_pb2.Container | None, name: str) -> core_pb2.Container:
    if not name and container is not None:
        return container
    for candidate in pods.all_containers(pod):
        if candidate.name == name:
            return candidate
    raise InvalidError(f"a resourceFieldRef names container {name!r}, which the pod does not have")


def _is_resource(resource: str) -> bool:
    return resource in RESOURCES or resource.startswith("hugepages-")


def _of_node(resource: str, allocatable: Allocatable) -> Fraction:
    match resource:
        case "cpu":
            return Fraction(allocatable.cpu_millis, 1000)
        case "memory":
            return Fraction(allocatable.memory_bytes)
        case "ephemeral-storage":
            return Fraction(allocatable.storage_bytes)
    return Fraction(0)
