"""Reads the container settings that stacks give in pod annotations, such as ulimits and devices. Pure."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from h9s._pb import core_pb2
from h9s.api.stacks import stack_labels
from h9s.api.workloads import container_extras
from h9s.errors import InvalidError

T = TypeVar("T")


def value_of(pod: core_pb2.Pod, container: core_pb2.Container, annotation: str) -> str:
    """Return the value of an annotation for one container, or "".

    The value for the whole pod applies only to `spec.containers`, because an init container's image may lack
    what the value names, such as a user. An init container may have a value of its own. A container that is
    added for debugging has none.
    """
    annotations = pod.metadata.annotations
    if not annotations or any(each.name == container.name for each in pod.spec.ephemeral_containers):
        return ""
    is_main = any(each.name == container.name for each in pod.spec.containers)
    if is_main or stack_labels.for_container(annotation, container.name) in annotations:
        return stack_labels.container_annotation(annotations, annotation, container.name)
    return ""


def extras_of(pod: core_pb2.Pod, container: core_pb2.Container) -> container_extras.Extras:
    """Return the container's ulimits, devices, tmpfs mounts and name servers. Raises InvalidError."""
    return container_extras.Extras(
        _entries(pod, container, stack_labels.ULIMITS, ",", container_extras.ulimit),
        _entries(pod, container, stack_labels.DEVICES, "\n", container_extras.device),
        _entries(pod, container, stack_labels.TMPFS, "\n", container_extras.tmpfs),
        name_servers(pod),
    )


def groups_of(pod: core_pb2.Pod, container: core_pb2.Container) -> tuple[str, ...]:
    """Return the names or numbers of the container's supplemental groups."""
    return _entries(pod, container, stack_labels.GROUPS, ",", str)


def has_init(pod: core_pb2.Pod, container: core_pb2.Container) -> bool:
    """Return whether the container's program runs under Docker's init."""
    return value_of(pod, container, stack_labels.INIT) == "true"


def shares_processes(pod: core_pb2.Pod) -> bool:
    """Return whether the pod's containers see each other's processes. An init must be process 1, so they do
    not if one of them has an init."""
    containers = (*pod.spec.init_containers, *pod.spec.containers)
    return pod.spec.share_process_namespace and not any(has_init(pod, each) for each in containers)


def name_servers(pod: core_pb2.Pod) -> tuple[str, ...]:
    """Return the pod's own servers for names outside the cluster. Raises InvalidError."""
    return _of_all(pod, stack_labels.DNS, container_extras.name_server)


def gateway_names(pod: core_pb2.Pod) -> tuple[str, ...]:
    """Return the names that stand for the pod's machine. Raises InvalidError."""
    return _of_all(pod, stack_labels.HOST_GATEWAY, container_extras.host_name)


def host_name(pod: core_pb2.Pod) -> str:
    """Return the host name that replaces the one in the pod's spec, or ""."""
    return next(iter(_of_all(pod, stack_labels.HOST_NAME, str)), "")


def domain_name(pod: core_pb2.Pod) -> str:
    """Return the domain of the pod's host name, or ""."""
    return next(iter(_of_all(pod, stack_labels.DOMAIN_NAME, str)), "")


def own_names(pod: core_pb2.Pod) -> tuple[str, ...]:
    """Return the further names of the pod's address. Raises InvalidError."""
    return _of_all(pod, stack_labels.OWN_NAMES, container_extras.host_name)


def _of_all(pod: core_pb2.Pod, annotation: str, read: Callable[[str], str]) -> tuple[str, ...]:
    """Return the entries of all containers, each once. This is for settings that a pod's containers share."""
    containers = (*pod.spec.init_containers, *pod.spec.containers)
    entries: list[str] = []
    for container in containers:
        entries += _entries(pod, container, annotation, ",", read)
    return tuple(dict.fromkeys(entries))


def _entries(
    pod: core_pb2.Pod, container: core_pb2.Container, key: str, separator: str, read: Callable[[str], T]
) -> tuple[T, ...]:
    texts = (text.strip() for text in value_of(pod, container, key).split(separator))
    try:
        return tuple(read(text) for text in texts if text)
    except ValueError as error:
        raise InvalidError(f"annotation {key}: {error}") from error
