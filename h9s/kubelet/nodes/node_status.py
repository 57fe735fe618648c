"""Registers the node, and keeps its Node object up to date.

The apiservers set the Ready condition themselves, from the heartbeats.
"""

from __future__ import annotations

import asyncio
import logging
import platform
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import NoReturn

import h9s
from h9s._pb import core_pb2, meta_pb2
from h9s.api import conditions
from h9s.api.cluster.components import RUNTIME_READY
from h9s.api.network.client_addresses import OPTIONAL_FEATURE
from h9s.api.nodes import scrape_ports
from h9s.api.nodes.devices import GPU, UNLIMITED_GPU_SHARING
from h9s.api.nodes.released_clients import DECLARED_FEATURES
from h9s.api.stacks import updates
from h9s.api.volumes import pools, snapshots, storage
from h9s.client.retry import is_retriable
from h9s.concurrency.time_limit import is_set_within
from h9s.errors import (
    AdmissionError,
    AlreadyExistsError,
    ConflictError,
    H9sError,
    InvalidError,
    NotFoundError,
)
from h9s.kubelet.containers.resource_fields import Allocatable
from h9s.kubelet.context import NodeContext
from h9s.kubelet.network.availability import transport_features
from h9s.kubelet.network.pod_network import PodNetwork
from h9s.kubelet.nodes.device_list import DeviceList
from h9s.kubelet.nodes.heartbeats import Heartbeats
from h9s.kubelet.runtime.interface import RuntimeInfo
from h9s.kubelet.runtime.timestamps import timestamp
from h9s.kubelet.settings.eviction import EvictionPolicy
from h9s.kubelet.settings.howbelet import HowbeletSettings
from h9s.syntax import quantity

logger = logging.getLogger(__name__)

#: How many pods a node takes: Kubernetes' default.
_MAX_PODS = 110
#: The pause between two attempts to register.
_RETRY_SECONDS = 1.0
#: How long a starting node waits for its pod network before it reports that there is none.
_NETWORK_SECONDS = 2.0
#: These conditions are added to the Node only once there has been a problem.
_NOT_WORTH_ADDING = ((RUNTIME_READY, "True"), (pools.CONDITION, "False"))


def allocatable(capacity: Allocatable, policy: EvictionPolicy) -> Allocatable:
    """Return what pods get of the machine."""
    return Allocatable(
        policy.allocatable("cpu", capacity.cpu_millis),
        policy.allocatable("memory", capacity.memory_bytes),
        policy.allocatable("ephemeral-storage", capacity.storage_bytes),
    )


def _quantities(amounts: Allocatable, *, has_disk: bool) -> dict[str, str]:
    found = {
        "cpu": quantity.format_millis(amounts.cpu_millis),
        "memory": quantity.format_bytes(amounts.memory_bytes),
        "pods": str(_MAX_PODS),
    }
    if has_disk:
        found["ephemeral-storage"] = quantity.format_bytes(amounts.storage_bytes)
    return found


def node_status(
    info: RuntimeInfo, capacity: Allocatable, settings: HowbeletSettings, *, machine_id: str
) -> core_pb2.NodeStatus:
    """Return the node's resources and addresses."""
    has_disk = capacity.storage_bytes > 0
    status = core_pb2.NodeStatus(
        capacity=_quantities(capacity, has_disk=has_disk),
        allocatable=_quantities(allocatable(capacity, settings.eviction), has_disk=has_disk),
        declared_features=(*DECLARED_FEATURES, OPTIONAL_FEATURE),
        addresses=[
            core_pb2.NodeAddress(type="InternalIP", address=settings.address),
            core_pb2.NodeAddress(type="Hostname", address=settings.node_name),
        ],
        node_info=core_pb2.NodeSystemInfo(
            machine_id=machine_id,
            kernel_version=info.kernel_version,
            os_image=info.os_image,
            container_runtime_version=info.version,
            kubelet_version=f"v{h9s.__version__}",
            operating_system=info.operating_system,
            architecture=info.architecture,
        ),
    )
    if settings.pools:
        status.declared_features.append(pools.NODE_FEATURE)
    if settings.external_address:
        status.addresses.add(type="ExternalIP", address=settings.external_address)
    status.daemon_endpoints.kubelet_endpoint.port = settings.port
    return status


def node_labels(info: RuntimeInfo, settings: HowbeletSettings) -> dict[str, str]:
    """Return the labels that every node has. The node's own settings may give them other values."""
    labels = {
        "kubernetes.io/hostname": settings.node_name,
        "kubernetes.io/os": info.operating_system,
        "kubernetes.io/arch": info.architecture,
        # Their former names, which many published manifests still select by.
        "beta.kubernetes.io/os": info.operating_system,
        "beta.kubernetes.io/arch": info.architecture,
    }
    return {key: settings.node_labels.get(key, value) for key, value in labels.items()}


def network_condition(problem: str) -> meta_pb2.Condition:
    """Return the NetworkUnavailable condition. `problem` says why pods cannot be connected, and is "" if they
    can."""
    return meta_pb2.Condition(
        type="NetworkUnavailable",
        status="True" if problem else "False",
        reason="PodNetworkNotReady" if problem else "PodNetworkReady",
        message=problem or "pods get addresses of the node's range",
    )


def node_annotations(settings: HowbeletSettings) -> dict[str, str]:
    """Return the node's annotations."""
    directory = settings.local_path_directory
    found = {storage.LOCAL_PATH_DIRECTORY: directory, snapshots.NODE_SUPPORT: "true"} if directory else {}
    found[updates.NODE_SUPPORT] = "true"
    if settings.gpus:
        found[UNLIMITED_GPU_SHARING] = "false" if GPU in settings.device_shares else "true"
    if settings.scrape_port:
        found[scrape_ports.ANNOTATION] = str(settings.scrape_port)
    return found


class NodeStatusManager:
    """Registers one node, and sends its heartbeats."""

    def __init__(
        self,
        context: NodeContext,
        *,
        is_healthy: Callable[[], bool],
        network: PodNetwork | None,
        extended_capacity: Callable[[Mapping[str, str]], Mapping[str, str]],
    ) -> None:
        """Create the manager.

        While `is_healthy` returns False there are no heartbeats, so that the pods are replaced elsewhere. The
        node reports the state of `network`. `extended_capacity` returns the node's extended resources, given
        the capacity that is stored.
        """
        self._client = context.client
        self._clock = context.clock
        self._settings = context.settings
        self._extended_capacity = extended_capacity
        #: Each returns conditions of the node. Whoever adds one calls `refresh` when they change.
        self.reporters: list[Callable[[], Iterable[meta_pb2.Condition]]] = []
        #: This returns further annotations, by default none. Whoever sets it calls `refresh` when they
        #: change.
        self.annotations: Callable[[], dict[str, str]] = dict
        self._must_register = asyncio.Event()
        folder = self._settings.device_folder
        self._device_list = DeviceList(folder, self.refresh) if folder else None
        self._heartbeats = Heartbeats(
            context.client,
            context.settings.node_name,
            clock=context.clock,
            is_healthy=is_healthy,
            on_missing=self._must_register.set,
        )
        #: This returns whether the node's heartbeats reach no leader.
        self.is_cut_off = self._heartbeats.are_failing
        self._registered = asyncio.Event()
        self._shutting_down = asyncio.Event()
        #: The pod range in the last known Node object.
        self._pod_cidr = ""
        self._network = network
        if network is not None:
            network.on_problem = self._must_register.set

    async def run(self, info: RuntimeInfo, capacity: Callable[[], Allocatable]) -> NoReturn:
        """Run until cancelled. `capacity` returns the machine's size. Raises errors that a retry cannot
        fix."""
        async with asyncio.TaskGroup() as group:
            if self._device_list is not None:
                # A node that registered without its list would get pods whose devices it lacks.
                await self._device_list.look()
                group.create_task(self._device_list.follow())
            group.create_task(self._keep_registered(info, capacity))
            beating = group.create_task(self._beat())
            await self._shutting_down.wait()
            beating.cancel()
            await asyncio.wait([beating])
            # This repeats the announcement until it is cancelled.
            await self._heartbeats.announce_shutdown()
        raise AssertionError("announcing does not end")

    def refresh(self) -> None:
        """Update the Node object soon."""
        self._must_register.set()

    def shut_down(self) -> None:
        """Announce that the machine shuts down, so that the node is not ready any more."""
        self._shutting_down.set()

    async def _keep_registered(self, info: RuntimeInfo, capacity: Callable[[], Allocatable]) -> NoReturn:
        machine_id = _machine_id()
        labels = node_labels(info, self._settings)
        while True:
            self._must_register.clear()
            status = node_status(info, capacity(), self._settings, machine_id=machine_id)
            # Labels from the settings are set once, at the start: people may change them afterwards.
            given = {} if self._registered.is_set() else self._settings.node_labels
            try:
                await self.register(status, {**labels, **given})
                self._registered.set()
                pause = self._settings.node_refresh_seconds
            except H9sError as error:
                if not is_retriable(error) and not isinstance(
                    error, ConflictError | NotFoundError | AdmissionError
                ):
                    raise
                # The apiservers write to the Node too, above all just after a start.
                level = logging.INFO if isinstance(error, ConflictError) else logging.WARNING
                logger.log(
                    level, "node %s is not registered yet: %s", self._settings.node_name, error.message
                )
                pause = _RETRY_SECONDS
            await is_set_within(self._must_register, pause)

    async def register(self, status: core_pb2.NodeStatus, labels: dict[str, str]) -> None:
        """Create the Node object if there is none, and correct it where it is outdated."""
        name = self._settings.node_name
        annotations = node_annotations(self._settings) | self.annotations()
        if self._device_list is not None:
            annotations |= self._device_list.annotations
        try:
            node = await self._client.get(core_pb2.Node, name)
        except NotFoundError:
            wanted_labels = {**labels, **self._settings.node_labels}
            metadata = meta_pb2.ObjectMeta(name=name, labels=wanted_labels, annotations=annotations)
            node = await self._create(metadata)
        self._pod_cidr = node.spec.pod_cidr
        stored = node.metadata
        has_labels = labels.items() <= dict(stored.labels).items()
        has_annotations = annotations.items() <= dict(stored.annotations).items()
        has_former_pools = pools.NODE_POOLS in stored.annotations and not self._settings.pools
        if has_former_pools or not (has_labels and has_annotations):
            stored.annotations.pop(pools.NODE_POOLS, "")
            stored.labels.update(labels)
            stored.annotations.update(annotations)
            node = await self._client.update(node)
        wanted = core_pb2.NodeStatus()
        wanted.CopyFrom(status)
        extended = self._extended_capacity(node.status.capacity)
        wanted.capacity.update(extended)
        wanted.allocatable.update(extended)
        # The other conditions belong to the apiservers.
        wanted.conditions.extend(node.status.conditions)
        if self._network is not None:
            wanted.declared_features.extend(transport_features())
            await self._network.wait_until_ready(_NETWORK_SECONDS)
            condition = network_condition(self._network.problem)
            conditions.set_condition(wanted.conditions, condition, timestamp(self._clock.wall()))
        for condition in (each for report in self.reporters for each in report()):
            is_known = conditions.get(wanted.conditions, condition.type) is not None
            if is_known or (condition.type, condition.status) not in _NOT_WORTH_ADDING:
                conditions.set_condition(wanted.conditions, condition, timestamp(self._clock.wall()))
        if node.status != wanted:
            node.status.CopyFrom(wanted)
            await self._client.update_status(node)

    async def _create(self, metadata: meta_pb2.ObjectMeta) -> core_pb2.Node:
        """Create the Node object. One that was deleted gets its former pod range, if that is still free,
        because running pods have addresses in it."""
        taints = self._settings.node_taints
        fresh = core_pb2.Node(
            metadata=metadata, spec=core_pb2.NodeSpec(pod_cidr=self._pod_cidr, taints=taints)
        )
        try:
            node = await self._client.create(fresh)
        except AlreadyExistsError:
            return await self._client.get(core_pb2.Node, metadata.name)
        except InvalidError:
            if not self._pod_cidr:
                raise
            fresh.spec.pod_cidr = ""
            node = await self._client.create(fresh)
        logger.info("registered as node %s", metadata.name)
        return node

    async def _beat(self) -> NoReturn:
        await self._registered.wait()
        await self._heartbeats.run()


def _machine_id() -> str:
    path = Path("/etc/machine-id")
    return path.read_text(encoding="ascii").strip() if path.exists() else platform.node()
