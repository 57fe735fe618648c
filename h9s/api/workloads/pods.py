"""What follows from a pod's fields: readiness, resources, quality of service, downward API, references."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

from h9s._pb import core_pb2, volumes_pb2
from h9s.api import conditions
from h9s.api.cluster import components
from h9s.api.scheduling.priorities import CRITICAL, SYSTEM_CLASSES
from h9s.api.stacks import stack_labels
from h9s.api.volumes import smb
from h9s.api.workloads import old_formats
from h9s.errors import InvalidError
from h9s.syntax import quantity
from h9s.syntax.quantity import ResourceList, parse_resource_list

#: The `status.reason` of a pod that was evicted from a lost node. Its `status.message` says what follows.
NODE_LOST = "NodeLost"
#: The reason of a container that waits while the content of one of its volumes is replaced.
RESTORING_VOLUME = "RestoringVolume"
#: An eviction or a preemption is decided again if one of the healthy pods that its budget needs changes
#: before it is committed. To keep the transaction small, only this many of them are checked. If a budget
#: needs more, one of the others can be lost unnoticed between the decision and the commit.
MAX_GUARDED_BY_DISRUPTION = 100

_DEFAULT_CONTAINER = "kubectl.kubernetes.io/default-container"
#: A CronJob names its Jobs after the minute for which they are due.
_SCHEDULED = re.compile(r"(.+)-([0-9]{8})")
_LATEST_START_MINUTES = 366 * 24 * 60

PENDING, RUNNING, SUCCEEDED, FAILED, UNKNOWN = PHASES = (
    "Pending",
    "Running",
    "Succeeded",
    "Failed",
    "Unknown",
)


class Resources(NamedTuple):
    """Amounts of the resources that nodes provide."""

    cpu_millis: int = 0
    memory_bytes: int = 0

    def plus(self, other: Resources) -> Resources:
        """Return the sum, field by field."""
        return Resources(self.cpu_millis + other.cpu_millis, self.memory_bytes + other.memory_bytes)

    def minus(self, other: Resources) -> Resources:
        """Return the difference, field by field. It may be negative."""
        return Resources(self.cpu_millis - other.cpu_millis, self.memory_bytes - other.memory_bytes)


def container_names(pod: core_pb2.Pod) -> list[str]:
    """Return the names of all containers: the main ones first, then init and ephemeral containers."""
    spec = pod.spec
    names = [container.name for container in (*spec.containers, *spec.init_containers)]
    return names + [container.name for container in spec.ephemeral_containers]


def default_container(pod: core_pb2.Pod) -> str:
    """Return the container that `logs` and `exec` choose if none is named."""
    names = [container.name for container in pod.spec.containers]
    annotated = pod.metadata.annotations.get(_DEFAULT_CONTAINER) or ""
    return annotated if annotated in names else names[0]


def top_controller(pod: core_pb2.Pod, kind: str, name: str) -> tuple[str, str]:
    """Given the kind and name of a pod's controller, return those of the Deployment or CronJob behind it, or
    else the same. It goes by the names alone, so that nodes can tell without reading these objects."""
    metadata = pod.metadata
    if kind == "ReplicaSet" and name.endswith(suffix := f"-{metadata.labels.get('pod-template-hash', '')}"):
        return "Deployment", name.removesuffix(suffix)
    match = _SCHEDULED.fullmatch(name) if kind == "Job" else None
    if match and abs(metadata.creation_timestamp.seconds // 60 - int(match[2])) < _LATEST_START_MINUTES:
        return "CronJob", match[1]
    return kind, name


def all_containers(pod: core_pb2.Pod) -> list[core_pb2.Container]:
    """Return all containers of the spec, in the order in which they start. Ephemeral ones are copies."""
    spec = pod.spec
    return [*spec.init_containers, *spec.containers, *map(as_container, spec.ephemeral_containers)]


def container_statuses(status: core_pb2.PodStatus) -> list[core_pb2.ContainerStatus]:
    """Return the statuses of init, main and ephemeral containers."""
    return [*status.init_container_statuses, *status.container_statuses, *status.ephemeral_container_statuses]


def sidecar_names(pod: core_pb2.Pod) -> set[str]:
    """Return the names of the init containers that restart always, and so run beside the rest."""
    return {each.name for each in pod.spec.init_containers if each.restart_policy == "Always"}


def is_ready(pod: core_pb2.Pod) -> bool:
    """Return whether the pod's condition Ready is True."""
    return conditions.is_true(pod.status.conditions, "Ready")


def is_on_lost_node(pod: core_pb2.Pod) -> bool:
    """Return whether the pod's node is not ready or has shut down. The pod neither starts nor ends until the
    node is back."""
    ready = conditions.get(pod.status.conditions, "Ready")
    is_marked = ready is not None and ready.reason in ("NodeNotReady", components.NODE_SHUTDOWN)
    return is_marked or (pod.status.reason == NODE_LOST and not is_terminal(pod))


def is_reached_unready(pod: core_pb2.Pod) -> bool:
    """Return whether Services reach the pod even if it is not ready.

    Unlike with publishNotReadyAddresses, they never do after a crash, or on a lost node.
    """
    return (
        pod.metadata.annotations.get(stack_labels.REACH_UNREADY) == "true"
        and any(each.state.HasField("running") for each in pod.status.container_statuses)
        and not is_on_lost_node(pod)
    )


def why_lost(pod: core_pb2.Pod) -> str:
    """Return the message for a pod on a lost node. Once the pod is evicted, it also says whether the pod is
    replaced."""
    is_told = pod.status.reason == NODE_LOST
    return pod.status.message if is_told else f"node {pod.spec.node_name} is not ready"


def is_available(pod: core_pb2.Pod, min_ready_seconds: int, now: float) -> bool:
    """Return whether the pod has been ready for `min_ready_seconds` at `now` (seconds since 1970)."""
    ready = conditions.get(pod.status.conditions, "Ready")
    if ready is None or ready.status != "True":
        return False
    since = ready.last_transition_time
    return min_ready_seconds == 0 or since.seconds + since.nanos / 1e9 + min_ready_seconds <= now


def is_critical(pod: core_pb2.Pod) -> bool:
    """Return whether other pods need this one, so that it ends after them when its machine shuts down."""
    spec = pod.spec
    # A pod from before classes acted has only the name.
    return (
        spec.priority >= CRITICAL if spec.HasField("priority") else spec.priority_class_name in SYSTEM_CLASSES
    )


def was_created_with_node(pod: core_pb2.Pod) -> bool:
    """Return whether the pod must be treated as one whose creator has named its node.

    Where that is not known, the harmless answer counts. A pod without a controller stays, because nothing
    would bring it back. One with a controller may be evicted, because it is replaced.
    """
    if not pod.spec.node_name:
        return False
    known = known_as_created_with_node(pod)
    if known is not None:
        return known
    return not any(each.controller for each in pod.metadata.owner_references)


def known_as_created_with_node(pod: core_pb2.Pod) -> bool | None:
    """Return whether the pod had its `nodeName` from the start, or None if that can no longer be told."""
    if pod.HasField("created_with_node"):
        return pod.created_with_node
    return old_formats.guess_created_with_node(pod)


def is_pinned(pod: core_pb2.Pod) -> bool:
    """Return whether the pod's controller has created it with its node."""
    return was_created_with_node(pod) and any(each.controller for each in pod.metadata.owner_references)


def is_terminal(pod: core_pb2.Pod) -> bool:
    """Return whether the pod's containers have ended for good."""
    return pod.status.phase in (SUCCEEDED, FAILED)


def is_active(pod: core_pb2.Pod) -> bool:
    """Return whether the pod counts as a replica, because it has not ended and is not being deleted."""
    return not is_terminal(pod) and not pod.metadata.HasField("deletion_timestamp")


def is_deleted_for_good(pod: core_pb2.Pod) -> bool:
    """Return whether the deleted pod needs no more stopping, and only waits for finalizers."""
    metadata = pod.metadata
    return metadata.HasField("deletion_timestamp") and metadata.deletion_grace_period_seconds == 0


def has_own_resources(spec: core_pb2.PodSpec) -> bool:
    """Return whether the pod has requests or limits as a whole, which go before those of its containers."""
    return spec.HasField("resources") and spec.resources.ByteSize() > 0


def cpu_and_memory_requests(pod: core_pb2.Pod) -> Resources:
    """Return the cpu and memory that the pod asks of a node.

    These are its own requests, or else its containers' together with its sidecars, or what one of its init
    containers asks beside the sidecars started before it, whichever is more. A limit stands in for a
    container's request that is not given. Raises InvalidError if a quantity is invalid.
    """
    together = _containers_cpu_and_memory(pod)
    if not pod.spec.HasField("resources"):
        return together
    own = pod.spec.resources.requests
    return Resources(
        quantity.cpu_millis(own["cpu"]) if "cpu" in own else together.cpu_millis,
        quantity.byte_count(own["memory"]) if "memory" in own else together.memory_bytes,
    )


def _containers_cpu_and_memory(pod: core_pb2.Pod) -> Resources:
    cpu = memory = 0
    for container in pod.spec.containers:
        own_cpu, own_memory = _container_requests(container)
        cpu += own_cpu
        memory += own_memory
    if not pod.spec.init_containers:
        return Resources(cpu, memory)
    sidecars = most = Resources()
    for container in pod.spec.init_containers:
        during = sidecars.plus(_container_requests(container))
        most = Resources(*map(max, most, during))
        if container.restart_policy == "Always":
            sidecars = during
    return Resources(*map(max, most, Resources(cpu, memory).plus(sidecars)))


def _container_requests(container: core_pb2.Container) -> Resources:
    wanted, limits = container.resources.requests, container.resources.limits
    return Resources(
        quantity.cpu_millis(wanted.get("cpu") or limits.get("cpu") or "0"),
        quantity.byte_count(wanted.get("memory") or limits.get("memory") or "0"),
    )


def qos_class(pod: core_pb2.Pod) -> str:
    """Return the pod's quality of service.

    It is Guaranteed if every container's requests are its limits, for cpu and memory, also in init
    containers. It is BestEffort if no container asks for anything, and otherwise Burstable. If the pod has
    resources as a whole, only they count. Raises InvalidError if a quantity is invalid.
    """
    guaranteed, best_effort, spec = True, True, pod.spec
    for owner in (spec,) if has_own_resources(spec) else (*spec.containers, *spec.init_containers):
        wanted, limits = owner.resources.requests, owner.resources.limits
        for resource in ("cpu", "memory"):
            limit = quantity.parse(limits.get(resource) or "0")
            request = quantity.parse(wanted.get(resource) or limits.get(resource) or "0")
            best_effort &= not limit and not request
            guaranteed &= bool(limit) and limit == request
    if best_effort:
        return "BestEffort"
    return "Guaranteed" if guaranteed else "Burstable"


_MAP_ENTRY = re.compile(r"metadata\.(labels|annotations)\['([^']+)'\]")
FIELD_PATHS = (
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "metadata.labels['KEY']",
    "metadata.annotations['KEY']",
    "spec.nodeName",
    "spec.serviceAccountName",
    "status.hostIP",
    "status.hostIPs",
    "status.podIP",
    "status.podIPs",
)
#: What files of a downwardAPI volume can show.
FILE_FIELD_PATHS = (
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "metadata.labels",
    "metadata.labels['KEY']",
    "metadata.annotations",
    "metadata.annotations['KEY']",
)


def is_field_path(path: str) -> bool:
    """Return whether an environment variable can take its value from this field of its pod."""
    return path in FIELD_PATHS or _MAP_ENTRY.fullmatch(path) is not None


def is_file_field_path(path: str) -> bool:
    """Return whether a file of a downwardAPI volume can show this field of its pod."""
    return path in FILE_FIELD_PATHS or _MAP_ENTRY.fullmatch(path) is not None


def field_value(pod: core_pb2.Pod, path: str) -> str:
    """Return the text of one of the pod's own fields, "" where it is not set. Raises InvalidError on any
    path but `FIELD_PATHS`."""
    entry = _MAP_ENTRY.fullmatch(path)
    if entry:
        held = pod.metadata.labels if entry[1] == "labels" else pod.metadata.annotations
        return held.get(entry[2]) or ""
    match path:
        case "metadata.name":
            return pod.metadata.name
        case "metadata.namespace":
            return pod.metadata.namespace
        case "metadata.uid":
            return pod.metadata.uid
        case "spec.nodeName":
            return pod.spec.node_name
        case "status.hostIP":
            return pod.status.host_ip
        case "spec.serviceAccountName":
            return pod.spec.service_account_name
        case "status.hostIPs":
            return ",".join(one.ip for one in pod.status.host_ips) or pod.status.host_ip
        case "status.podIP":
            return pod.status.pod_ip
        case "status.podIPs":
            return ",".join(one.ip for one in pod.status.pod_ips) or pod.status.pod_ip
    raise InvalidError(f"fieldPath {path!r} is none of {', '.join(FIELD_PATHS)}")


def file_field_value(pod: core_pb2.Pod, path: str) -> str:
    """Return what a file of a downwardAPI volume shows of a field. Raises InvalidError on any path but
    `FILE_FIELD_PATHS`."""
    match path:
        case "metadata.labels":
            return _lines(pod.metadata.labels)
        case "metadata.annotations":
            return _lines(pod.metadata.annotations)
    if not is_file_field_path(path):
        raise InvalidError(f"fieldPath {path!r} is none of {', '.join(FILE_FIELD_PATHS)}")
    return field_value(pod, path)


def _lines(entries: Mapping[str, str]) -> str:
    """Return a line `key="value"` for each entry, sorted. Characters that would break a line are escaped."""
    quoted = {key: json.dumps(value, ensure_ascii=False) for key, value in entries.items()}
    return "\n".join(f"{key}={value}" for key, value in sorted(quoted.items()))


def resource_requests(pod: core_pb2.Pod) -> ResourceList:
    """Return the pod's own requests, and for other resources its containers'. Raises InvalidError if a
    quantity is invalid."""
    return containers_requests(pod.spec) | parse_resource_list(pod.spec.resources.requests)


def resource_limits(pod: core_pb2.Pod) -> ResourceList:
    """Return the pod's own limits, and for other resources its containers'."""
    return containers_limits(pod.spec) | parse_resource_list(pod.spec.resources.limits)


def containers_requests(spec: core_pb2.PodSpec) -> ResourceList:
    """Return the containers' requests together with the sidecars', or what one init container asks beside the
    sidecars started before it, whichever is more. Raises InvalidError if a quantity is none."""
    return _total(spec, lambda container: container.resources.requests)


def containers_limits(spec: core_pb2.PodSpec) -> ResourceList:
    """Return the containers' limits, added up as `containers_requests` adds up requests."""
    return _total(spec, lambda container: container.resources.limits)


def _total(spec: core_pb2.PodSpec, part: Callable[[core_pb2.Container], Mapping[str, str]]) -> ResourceList:
    total: ResourceList = {}
    for container in spec.containers:
        _add(total, parse_resource_list(part(container)))
    sidecars: ResourceList = {}
    most: ResourceList = {}
    for container in spec.init_containers:
        during = dict(sidecars)
        _add(during, parse_resource_list(part(container)))
        _raise_to(most, during)
        if container.restart_policy == "Always":
            sidecars = during
    _add(total, sidecars)
    _raise_to(total, most)
    return total


def _add(totals: ResourceList, more: ResourceList) -> None:
    for name, amount in more.items():
        totals[name] = totals[name] + amount if name in totals else amount


def _raise_to(totals: ResourceList, least: ResourceList) -> None:
    for name, amount in least.items():
        totals[name] = max(totals.get(name, amount), amount)


class References(NamedTuple):
    """The names of the ConfigMaps and Secrets that a pod refers to in its namespace."""

    config_maps: set[str]
    secrets: set[str]


def references(pod: core_pb2.Pod) -> References:
    """Return all ConfigMaps and Secrets that the pod refers to."""
    found = references_in(all_containers(pod), pod.spec.volumes)
    found.secrets.update(secret.name for secret in pod.spec.image_pull_secrets if secret.name)
    return found


def references_in(
    containers: Iterable[core_pb2.Container] = (),
    volumes: Iterable[volumes_pb2.Volume] = (),
    *,
    optional: bool = True,
) -> References:
    """Return the ConfigMaps and Secrets that the containers' variables and the volumes' files come from.

    Those that may be missing are included only with `optional`.
    """
    pairs: list[tuple[Any, Any]] = []
    secrets = set()
    for container in containers:
        sources = (variable.value_from for variable in container.env if variable.HasField("value_from"))
        pairs += ((each.config_map_key_ref, each.secret_key_ref) for each in sources)
        pairs += ((each.config_map_ref, each.secret_ref) for each in container.env_from)
    for volume in volumes:
        pairs += (
            (volume.config_map, None),
            *((each.config_map, each.secret) for each in volume.projected.sources),
        )
        if volume.secret.secret_name and (optional or not volume.secret.optional):
            secrets.add(volume.secret.secret_name)
        if volume.HasField("csi") and (login := smb.share_of(volume).secret):
            secrets.add(login)

    def names(sources: Iterable[Any]) -> set[str]:
        return {each.name for each in sources if each and each.name and (optional or not each.optional)}

    return References(names(each for each, _ in pairs), secrets | names(each for _, each in pairs))


def as_container(ephemeral: core_pb2.EphemeralContainer) -> core_pb2.Container:
    """Return a copy of an ephemeral container as a Container, which has all of its fields but
    targetContainerName."""
    container = core_pb2.Container.FromString(ephemeral.SerializeToString())
    container.DiscardUnknownFields()
    return container


def unscheduled_message(pod: core_pb2.Pod) -> str:
    """Return the message of the pod's condition PodScheduled while it is False; else ""."""
    condition = conditions.get(pod.status.conditions, "PodScheduled")
    return condition.message if condition is not None and condition.status == "False" else ""


def is_unschedulable(pod: core_pb2.Pod) -> bool:
    """Return whether a scheduler has tried the pod and found no node. One that was only gated has not been
    tried."""
    condition = conditions.get(pod.status.conditions, "PodScheduled")
    return condition is not None and condition.status == "False" and condition.reason != conditions.GATED
