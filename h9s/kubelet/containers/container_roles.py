"""The roles of containers in a pod: regular init containers, sidecars, main and ephemeral containers.

Names are unique over all of them. A sidecar is an init container with `restartPolicy: Always`.
"""

from __future__ import annotations

from h9s._pb import core_pb2
from h9s.api.workloads.pods import all_containers


def find(pod: core_pb2.Pod, name: str) -> core_pb2.Container | None:
    """Return the container of that name, of any role."""
    return next((container for container in all_containers(pod) if container.name == name), None)


def sidecars(pod: core_pb2.Pod) -> list[core_pb2.Container]:
    """Return the init containers that keep running."""
    return [container for container in pod.spec.init_containers if container.restart_policy == "Always"]


def regular_init_containers(pod: core_pb2.Pod) -> list[core_pb2.Container]:
    """Return the init containers that have to succeed, one after the other."""
    return [container for container in pod.spec.init_containers if container.restart_policy != "Always"]


def is_sidecar(pod: core_pb2.Pod, name: str) -> bool:
    """Return whether the container of that name is a sidecar."""
    return any(container.name == name for container in sidecars(pod))


def is_regular_init_container(pod: core_pb2.Pod, name: str) -> bool:
    """Return whether the container of that name is an init container that has to end."""
    return any(container.name == name for container in regular_init_containers(pod))


def is_ephemeral(pod: core_pb2.Pod, name: str) -> bool:
    """Return whether the container of that name was added for debugging."""
    return any(container.name == name for container in pod.spec.ephemeral_containers)
