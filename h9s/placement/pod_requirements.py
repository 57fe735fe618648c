"""What a pod requires of a node, read once from its spec.

Pods with equal requirements, such as replicas, are interchangeable for the scheduler and share its work.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, replace
from typing import NamedTuple

from h9s._pb import core_pb2
from h9s.api.cluster.components import MEMORY_PRESSURE
from h9s.api.nodes import device_files
from h9s.api.nodes.devices import shares_gpus
from h9s.api.workloads import pods, resize
from h9s.api.workloads.pods import Resources
from h9s.errors import InvalidError
from h9s.placement.node_affinity import Term, Terms, read_term, required_terms
from h9s.placement.taints import NO_SCHEDULE, PRESSURE_TAINTS, Toleration, read_toleration
from h9s.syntax import quantity
from h9s.syntax.caches import bounded_cache, cached_property

#: The requests that are assumed for a pod without any when nodes are scored, not when they are filtered: such
#: pods use something too, and would otherwise all go to one node. Kubernetes' numbers.
DEFAULT_CPU_MILLIS = 100
DEFAULT_MEMORY_BYTES = 200 * 1024 * 1024

NO_RESOURCES = Resources()

_ANY_ADDRESS = ("", "0.0.0.0")
EPHEMERAL_STORAGE = "ephemeral-storage"
#: These resources are in `PodRequirements.requests`, and not among the extended ones.
_BASIC_RESOURCES = frozenset({"cpu", "memory"})
#: All pods but BestEffort ones have this toleration without saying so.
_MEMORY_TOLERATION = Toleration(PRESSURE_TAINTS[MEMORY_PRESSURE].key, "Exists", "", NO_SCHEDULE)


class HostPort(NamedTuple):
    """A port of the node that a container uses, on one of the node's addresses or ("") on all of them."""

    protocol: str
    port: int
    address: str = ""

    def conflicts(self, other: HostPort) -> bool:
        """Return whether one node cannot have both."""
        if (self.protocol, self.port) != (other.protocol, other.port):
            return False
        return self.address == other.address or not self.address or not other.address


class NodePreference(NamedTuple):
    """A preferred node affinity term. The weight is 1 to 100."""

    weight: int
    term: Term


@dataclass(frozen=True)
class PodRequirements:
    """Everything that the built-in filters and scores need of a pod."""

    requests: Resources = NO_RESOURCES
    #: The labels of the pod's nodeSelector, sorted.
    node_selector: tuple[tuple[str, str], ...] = ()
    host_ports: tuple[HostPort, ...] = ()
    #: Requests of ephemeral storage and extended resources (`example.com/dongle`), sorted.
    extended: tuple[tuple[str, int], ...] = ()
    #: Required node affinity: one of the terms must match. None: there is none.
    node_terms: Terms | None = None
    preferences: tuple[NodePreference, ...] = ()
    tolerations: tuple[Toleration, ...] = ()
    #: The device files that its node must have.
    devices: tuple[str, ...] = ()
    #: Whether it shares its GPUs with other such pods.
    shares_gpus: bool = False
    #: What is not valid in the pod's spec. Such a pod fits nowhere.
    error: str = ""

    @cached_property
    def static_part(self) -> PodRequirements:
        """The requirements without the resources and ports that the pod takes of a node. The filters in
        `filters.STATIC_FILTERS` read only this part."""
        return replace(self, requests=NO_RESOURCES, host_ports=(), extended=(), shares_gpus=False)

    def tolerating(self, toleration: Toleration) -> PodRequirements:
        """Return the requirements with one more toleration."""
        return replace(self, tolerations=(*self.tolerations, toleration))

    @cached_property
    def nonzero_requests(self) -> Resources:
        """The requests, with a default where cpu or memory is not requested."""
        return Resources(
            self.requests.cpu_millis or DEFAULT_CPU_MILLIS,
            self.requests.memory_bytes or DEFAULT_MEMORY_BYTES,
        )


def requirements_of(pod: core_pb2.Pod) -> PodRequirements:
    """Return what the pod requires. Never fails: validation accepts only valid pods, but one that an older
    version accepted must not keep the others from being scheduled."""
    # Replicas have equal specs: a lookup is quicker than reading each of them.
    spec = core_pb2.PodSpec()
    spec.CopyFrom(pod.spec)
    spec.node_name = ""
    devices = device_files.needed_by(pod.metadata.annotations)
    found = _requirements_of(spec.SerializeToString(deterministic=True), devices)
    if found.extended and shares_gpus(pod.metadata.annotations):
        return replace(found, shares_gpus=True)
    return found


def held_by(pod: core_pb2.Pod) -> PodRequirements:
    """Return what a pod takes of the node that it has: during a resize, the larger of before and after. Never
    fails."""
    if not (pod.status.container_statuses or pod.status.init_container_statuses):
        return requirements_of(pod)
    try:
        return requirements_of(resize.on_its_node(pod))
    except InvalidError:
        return requirements_of(pod)


@bounded_cache(8192)
def _requirements_of(serialized: bytes, devices: tuple[str, ...]) -> PodRequirements:
    try:
        return _read(core_pb2.PodSpec.FromString(serialized), devices)
    except InvalidError as error:
        return PodRequirements(error=error.message)


def _read(spec: core_pb2.PodSpec, devices: tuple[str, ...]) -> PodRequirements:
    node_terms: Terms | None = None
    preferences: tuple[NodePreference, ...] = ()
    if spec.HasField("affinity"):
        node_terms = required_terms(spec)
        preferences = _preferences(spec)
    pod = core_pb2.Pod(spec=spec)
    implied = () if pods.qos_class(pod) == "BestEffort" else (_MEMORY_TOLERATION,)
    return PodRequirements(
        requests=pods.cpu_and_memory_requests(pod),
        node_selector=tuple(sorted(spec.node_selector.items())),
        host_ports=_host_ports(spec),
        extended=_extended_resources(spec),
        node_terms=node_terms,
        preferences=preferences,
        tolerations=(*map(read_toleration, spec.tolerations), *implied),
        devices=devices,
    )


def _preferences(spec: core_pb2.PodSpec) -> tuple[NodePreference, ...]:
    preferred = spec.affinity.node_affinity.preferred_during_scheduling_ignored_during_execution
    return tuple(NodePreference(each.weight, read_term(each.preference)) for each in preferred)


def _host_ports(spec: core_pb2.PodSpec) -> tuple[HostPort, ...]:
    sidecars = (each for each in spec.init_containers if each.restart_policy == "Always")
    # On the host's network every container port is a port of the host.
    return tuple(
        sorted(
            HostPort(
                port.protocol or "TCP",
                port.host_port or port.container_port,
                "" if port.host_ip in _ANY_ADDRESS else port.host_ip,
            )
            for container in (*spec.containers, *sidecars)
            for port in container.ports
            if port.host_port or spec.host_network
        )
    )


def _extended_resources(spec: core_pb2.PodSpec) -> tuple[tuple[str, int], ...]:
    """Return the pod's extended resources, added up as `pods.cpu_and_memory_requests` does.

    The pod needs the most that is in use at one time. Each init container runs beside the sidecars that have
    started before it, and the main containers run beside all sidecars.
    """
    sidecars = Counter[str]()
    init_peak = Counter[str]()
    for container in spec.init_containers:
        during = sidecars + _own_extended_resources(container)
        # For Counters, `|` takes the maximum of each resource.
        init_peak |= during
        if container.restart_policy == "Always":
            sidecars = during
    together = init_peak | sum(map(_own_extended_resources, spec.containers), sidecars)
    return tuple(sorted((together | _own_extended_resources(spec)).items()))


def _own_extended_resources(owner: core_pb2.Container | core_pb2.PodSpec) -> Counter[str]:
    wanted = owner.resources.requests
    return Counter(
        {name: quantity.byte_count(wanted[name]) for name in wanted if name not in _BASIC_RESOURCES}
    )
