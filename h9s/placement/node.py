"""Views of nodes for the scheduler: what a node has, and what its pods request of it."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.api.cluster import releases
from h9s.api.cluster.components import RUNTIME_READY
from h9s.api.images import unfit_images
from h9s.api.nodes import device_files
from h9s.api.nodes.devices import GPU, UNLIMITED_GPU_SHARING
from h9s.api.volumes import pools, replication, storage
from h9s.api.volumes.pools import Pools
from h9s.api.workloads.pods import Resources
from h9s.errors import InvalidError
from h9s.placement.pod_requirements import NO_RESOURCES, HostPort, PodRequirements
from h9s.placement.taints import (
    NETWORK_UNAVAILABLE,
    NO_EXECUTE,
    NO_SCHEDULE,
    NOT_READY,
    UNREACHABLE,
    Taint,
    read_taint,
)
from h9s.syntax import quantity

#: How many pods a node can have if its status does not say.
DEFAULT_MAX_PODS = 110


@dataclass(frozen=True)
class ObservedNode:
    """One node at one moment. `requested` is the sum of the requests of its pods, `nonzero_requested` the
    same with a small amount for pods that request nothing (see `PodRequirements.nonzero_requests`)."""

    name: str
    labels: Mapping[str, str] = field(default_factory=dict)
    #: Why it cannot take pods now ("Ready is Unknown: ..."); "" when it is ready.
    not_ready: str = ""
    #: The taints that a pod must tolerate to be scheduled while the node is not ready. If there are none, no
    #: pod can be scheduled then.
    not_ready_taints: tuple[Taint, ...] = ()
    unschedulable: bool = False
    taints: tuple[Taint, ...] = ()
    allocatable: Resources = NO_RESOURCES
    max_pods: int = DEFAULT_MAX_PODS
    requested: Resources = NO_RESOURCES
    nonzero_requested: Resources = NO_RESOURCES
    pod_count: int = 0
    host_ports: tuple[HostPort, ...] = ()
    #: Other resources by name: how much it has, and how much is requested.
    extended: Mapping[str, int] = field(default_factory=dict)
    extended_requested: Mapping[str, int] = field(default_factory=dict)
    #: Whether any number of the pods that share GPUs may use the same one, and how many GPUs they request.
    has_unlimited_gpu_sharing: bool = False
    shared_gpus: int = 0
    #: Whether the built-in provisioner can make volumes there.
    provisions_volumes: bool = False
    #: Whether it runs a version of h9s that is older than the previous release.
    is_too_old: bool = False
    #: Its room for copies of replicated volumes.
    offer: replication.Offer = field(default_factory=replication.Offer)
    #: Its pools for volumes, besides the default one.
    pools: Pools = field(default_factory=dict)
    #: Its device files, or None if it does not list them.
    devices: frozenset[str] | None = None
    #: The text of its list of images that lack its architecture, so that a change of the list is noticed.
    unfit_images: str = ""

    @property
    def free(self) -> Resources:
        """The resources that are not requested yet. They are negative where a node shrank under its pods."""
        return self.allocatable.minus(self.requested)

    def lets_share(self, pod: PodRequirements, resource: str) -> bool:
        """Return whether the pod shares the resource without a limit here."""
        return resource == GPU and pod.shares_gpus and self.has_unlimited_gpu_sharing

    def free_for(self, pod: PodRequirements, resource: str) -> int:
        """Return how much of an extended resource the pod can get. A GPU that is shared is taken for a pod
        that needs its own, and still free for one that shares."""
        free = self.extended.get(resource, 0) - self.extended_requested.get(resource, 0)
        return free + self.shared_gpus if self.lets_share(pod, resource) else free

    def with_pod(self, requirements: PodRequirements) -> ObservedNode:
        """Return the node with one more pod on it, whether or not it fits."""
        return self.with_pods((requirements,))

    def with_pods(self, pods: Iterable[PodRequirements]) -> ObservedNode:
        """Return the node with these pods on it as well, whether or not they fit."""
        requested, nonzero_requested = self.requested, self.nonzero_requested
        count, host_ports, extended = self.pod_count, self.host_ports, self.extended_requested
        shared_gpus = self.shared_gpus
        for pod in pods:
            requested = requested.plus(pod.requests)
            nonzero_requested = nonzero_requested.plus(pod.nonzero_requests)
            host_ports += pod.host_ports
            count += 1
            for name, amount in pod.extended:
                extended = {**extended, name: extended.get(name, 0) + amount}
                if self.lets_share(pod, name):
                    shared_gpus += amount
        return replace(
            self,
            requested=requested,
            nonzero_requested=nonzero_requested,
            pod_count=count,
            host_ports=host_ports,
            extended_requested=extended,
            shared_gpus=shared_gpus,
        )


def observed_node(node: core_pb2.Node, pods: Iterable[PodRequirements] = ()) -> ObservedNode:
    """Return the node with these pods. A resource that its status does not name counts as 0, but the number
    of pods defaults to `DEFAULT_MAX_PODS`. A node whose status is not valid cannot take pods."""
    try:
        return _observe(node).with_pods(pods)
    except InvalidError as error:
        return ObservedNode(node.metadata.name, not_ready=f"its status is invalid: {error.message}")


def _observe(node: core_pb2.Node) -> ObservedNode:
    allocatable = node.status.allocatable or node.status.capacity
    not_ready, not_ready_taints = _not_ready(node)
    return ObservedNode(
        name=node.metadata.name,
        labels=dict(node.metadata.labels),
        not_ready=not_ready,
        not_ready_taints=not_ready_taints,
        unschedulable=node.spec.unschedulable,
        taints=tuple(map(read_taint, node.spec.taints)),
        allocatable=Resources(
            quantity.cpu_millis(allocatable.get("cpu") or "0"),
            quantity.byte_count(allocatable.get("memory") or "0"),
        ),
        max_pods=int(quantity.parse(allocatable.get("pods") or str(DEFAULT_MAX_PODS))),
        extended={
            name: quantity.byte_count(amount)
            for name, amount in allocatable.items()
            if name not in ("cpu", "memory", "pods")
        },
        has_unlimited_gpu_sharing=node.metadata.annotations.get(UNLIMITED_GPU_SHARING) == "true",
        is_too_old=releases.is_too_old(node.status.node_info.kubelet_version),
        offer=replication.offer_of(node),
        pools=pools.of_node(node),
        devices=device_files.present_on(node),
        unfit_images=node.metadata.annotations.get(unfit_images.ANNOTATION, ""),
        provisions_volumes=storage.LOCAL_PATH_DIRECTORY in node.metadata.annotations,
    )


def _not_ready(node: core_pb2.Node) -> tuple[str, tuple[Taint, ...]]:
    """Return why the node cannot take pods, and the taints that a pod must tolerate to be scheduled to it
    nevertheless."""
    if node.metadata.HasField("deletion_timestamp"):
        return "it is being deleted", ()
    ready = conditions.get(node.status.conditions, "Ready")
    if ready is None:
        return "it has not reported yet", ()
    if ready.status == "True":
        network = conditions.get(node.status.conditions, "NetworkUnavailable")
        if network is not None and network.status == "True":
            return f"its pods have no network: {network.message}", (
                Taint(NETWORK_UNAVAILABLE, "", NO_SCHEDULE),
            )
        # A node whose container runtime is down counts as not ready too, so from here on `ready` is the
        # runtime's condition. It is missing on a node whose runtime has never had a problem.
        ready = conditions.get(node.status.conditions, RUNTIME_READY)
        if ready is None or ready.status != "False":
            return "", ()
    reason = f" ({ready.reason})" if ready.reason else ""
    key = UNREACHABLE if ready.status == "Unknown" else NOT_READY
    return f"{ready.type} is {ready.status}{reason}", (
        Taint(key, "", NO_SCHEDULE),
        Taint(key, "", NO_EXECUTE),
    )
