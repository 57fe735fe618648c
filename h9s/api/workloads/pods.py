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
#: A PodDisruptionBudget allows an eviction or a preemption only if enough other pods are healthy. If one of
#: those changes before the commit, the decision is made again. To keep the transaction small, only this many
#: of them are checked. If a budget needs more, one of the unchecked pods can be lost unnoticed in that time.
MAX_GUARDED_BY_DISRUPTION = 100

_DEFAULT_CONTAINER = "kubectl.kubernetes.io/default-container"
#: A CronJob names its Jobs after the minute for which they are due.
_SCHEDULED = re.compile(r"(.+)-([0-9]{8})")
#: The number in a Job's name counts as such a minute only if it is this close to the pod's creation.
_LATEST_START_MINUTES = 366 * 24 * 60

PENDING = "Pending"
RUNNING = "Running"
SUCCEEDED = "Succeeded"
FAILED = "Failed"
UNKNOWN = "Unknown"
PHASES = (PENDING, RUNNING, SUCCEEDED, FAILED, UNKNOWN)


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
    """Return the kind and name of the Deployment or CronJob behind the pod's controller.

    `kind` and `name` are those of the controller, and are returned if nothing is behind it. Only names are
    compared, so that nodes can tell without reading these objects.
    """
    metadata = pod.metadata
    if kind == "ReplicaSet":
        suffix = f"-{metadata.labels.get('pod-template-hash', '')}"
        if name.endswith(suffix):
            return "Deployment", name.removesuffix(suffix)
    if kind == "Job" and (match := _SCHEDULED.fullmatch(name)):
        cron_job, due_minute = match.groups()
        created_minute = metadata.creation_timestamp.seconds // 60
        if abs(created_minute - int(due_minute)) < _LATEST_START_MINUTES:
            return "CronJob", cron_job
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

    An annotation asks for that. Unlike publishNotReadyAddresses, it applies only while a main container runs
    and the node is not lost.
    """
    return (
        pod.metadata.annotations.get(stack_labels.REACH_UNREADY) == "true"
        and any(each.state.HasField("running") for each in pod.status.container_statuses)
        and not is_on_lost_node(pod)
    )


def why_lost(pod: core_pb2.Pod) -> str:
    """Return the message for a pod on a lost node. Once the pod is evicted, it also says whether the pod is
    replaced."""
    is_evicted = pod.status.reason == NODE_LOST
    return pod.status.message if is_evicted else f"node {pod.spec.node_name} is not ready"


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
    if spec.HasField("priority"):
        return spec.priority >= CRITICAL
    # A pod that was stored before h9s supported PriorityClasses has only the name of its class.
    return spec.priority_class_name in SYSTEM_CLASSES


def was_created_with_node(pod: core_pb2.Pod) -> bool:
    """Return whether the pod must be treated as one whose creator has named its node.

    If that is not known, the answer is the one that does no harm. It is True for a pod without a controller,
    which must stay because nothing would bring it back. It is False for a pod with a controller, which may be
    evicted because it is replaced.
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
    """Return whether the pod has a controller that set its `nodeName` when it created the pod."""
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
    """Return whether the pod has requests or limits as a whole. They override those of its containers."""
    return spec.HasField("resources") and spec.resources.ByteSize() > 0


def cpu_and_memory_requests(pod: core_pb2.Pod) -> Resources:
    """Return the cpu and memory that the pod asks of a node.

    The pod's own requests count if it has them. Otherwise those of its containers are added up as in
    `containers_requests`, and a container's limit stands in for a missing request. Raises InvalidError if a
    quantity is invalid.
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
    sidecars = Resources()
    init_peak = Resources()
    for container in pod.spec.init_containers:
        running = sidecars.plus(_container_requests(container))
        init_peak = _larger_of_each(init_peak, running)
        if container.restart_policy == "Always":
            sidecars = running
    return _larger_of_each(init_peak, Resources(cpu, memory).plus(sidecars))


def _larger_of_each(first: Resources, second: Resources) -> Resources:
    return Resources(max(first.cpu_millis, second.cpu_millis), max(first.memory_bytes, second.memory_bytes))


def _container_requests(container: core_pb2.Container) -> Resources:
    requests = container.resources.requests
    limits = container.resources.limits
    return Resources(
        quantity.cpu_millis(requests.get("cpu") or limits.get("cpu") or "0"),
        quantity.byte_count(requests.get("memory") or limits.get("memory") or "0"),
    )


def qos_class(pod: core_pb2.Pod) -> str:
    """Return the pod's quality of service.

    It is Guaranteed if every container's requests are its limits, for cpu and memory, also in init
    containers. It is BestEffort if no container asks for anything, and otherwise Burstable. If the pod has
    resources as a whole, only they count. Raises InvalidError if a quantity is invalid.
    """
    guaranteed = True
    best_effort = True
    spec = pod.spec
    owners = (spec,) if has_own_resources(spec) else (*spec.containers, *spec.init_containers)
    for owner in owners:
        requests = owner.resources.requests
        limits = owner.resources.limits
        for resource in ("cpu", "memory"):
            limit = quantity.parse(limits.get(resource) or "0")
            request = quantity.parse(requests.get(resource) or limits.get(resource) or "0")
            if limit or request:
                best_effort = False
            if not limit or limit != request:
                guaranteed = False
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
        entries = pod.metadata.labels if entry[1] == "labels" else pod.metadata.annotations
        return entries.get(entry[2]) or ""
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
    """Return the most that the containers request at any one time.

    For each resource, that is the larger of two amounts: the sum of the main containers and the sidecars, and
    the most that one init container needs together with the sidecars that started before it. Raises
    InvalidError if a quantity is invalid.
    """
    return _total(spec, lambda container: container.resources.requests)


def containers_limits(spec: core_pb2.PodSpec) -> ResourceList:
    """Return the containers' limits, added up as `containers_requests` adds up requests."""
    return _total(spec, lambda container: container.resources.limits)


def _total(
    spec: core_pb2.PodSpec, amounts_of: Callable[[core_pb2.Container], Mapping[str, str]]
) -> ResourceList:
    total: ResourceList = {}
    for container in spec.containers:
        _add(total, parse_resource_list(amounts_of(container)))
    sidecars: ResourceList = {}
    init_peak: ResourceList = {}
    for container in spec.init_containers:
        running = dict(sidecars)
        _add(running, parse_resource_list(amounts_of(container)))
        _raise_to(init_peak, running)
        if container.restart_policy == "Always":
            sidecars = running
    _add(total, sidecars)
    _raise_to(total, init_peak)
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
    referenced = references_in(all_containers(pod), pod.spec.volumes)
    referenced.secrets.update(secret.name for secret in pod.spec.image_pull_secrets if secret.name)
    return referenced


def references_in(
    containers: Iterable[core_pb2.Container] = (),
    volumes: Iterable[volumes_pb2.Volume] = (),
    *,
    optional: bool = True,
) -> References:
    """Return the ConfigMaps and Secrets that the containers' variables and the volumes' files come from.

    Those that may be missing are included only with `optional`.
    """
    # Each source has a name and the flag `optional`. One that is not set has an empty name.
    config_map_sources: list[Any] = []
    secret_sources: list[Any] = []
    secrets = set()
    for container in containers:
        for variable in container.env:
            if variable.HasField("value_from"):
                config_map_sources.append(variable.value_from.config_map_key_ref)
                secret_sources.append(variable.value_from.secret_key_ref)
        for env_source in container.env_from:
            config_map_sources.append(env_source.config_map_ref)
            secret_sources.append(env_source.secret_ref)
    for volume in volumes:
        config_map_sources.append(volume.config_map)
        for projection in volume.projected.sources:
            config_map_sources.append(projection.config_map)
            secret_sources.append(projection.secret)
        if volume.secret.secret_name and (optional or not volume.secret.optional):
            secrets.add(volume.secret.secret_name)
        if volume.HasField("csi") and (login := smb.share_of(volume).secret):
            secrets.add(login)

    def names(sources: Iterable[Any]) -> set[str]:
        return {source.name for source in sources if source.name and (optional or not source.optional)}

    return References(names(config_map_sources), secrets | names(secret_sources))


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
    if condition is None or condition.status != "False":
        return False
    return condition.reason not in (conditions.GATED, conditions.WAITING_FOR_VOLUME)
