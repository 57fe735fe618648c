"""All controllers of one process, and their settings."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from h9s.client import Client, EventRecorder
from h9s.controllers.autoscaler.controller import AutoscalerController
from h9s.controllers.cluster import Cluster
from h9s.controllers.config_changes import ConfigChangeController
from h9s.controllers.controller import Controller, ControlLoop
from h9s.controllers.cron_job import CronJobController
from h9s.controllers.custom_resource_definition import DefinitionController
from h9s.controllers.daemon_set.controller import DaemonSetController
from h9s.controllers.deployment.controller import DeploymentController
from h9s.controllers.disruption import DisruptionController
from h9s.controllers.drain_guards import DrainGuardController
from h9s.controllers.endpoint_slice.controller import (
    EndpointsController,
    EndpointSliceController,
    EndpointSliceMirroringController,
)
from h9s.controllers.event_ttl import EventTtlController
from h9s.controllers.garbage_collector.controller import GarbageCollector
from h9s.controllers.image_pins import ImagePinController, StandbyImageController
from h9s.controllers.image_pulls import ImagePullController
from h9s.controllers.job.controller import JobController
from h9s.controllers.load_balancer import LoadBalancerController
from h9s.controllers.namespace import NamespaceController
from h9s.controllers.node_evictions import EVICTION_SECONDS
from h9s.controllers.node_lifecycle import NodeLifecycleController
from h9s.controllers.node_pressure import NodePressureController
from h9s.controllers.pod_gc import PodGarbageCollector
from h9s.controllers.rebalance.automatic import RebalanceController
from h9s.controllers.rebalance.moves import MoveController
from h9s.controllers.replica_set.controller import ReplicaSetController, ReplicationControllerController
from h9s.controllers.replication.controller import ReplicatedVolumeController
from h9s.controllers.resource_quota import ResourceQuotaController
from h9s.controllers.root_ca import RootCaPublisher
from h9s.controllers.service_account import ServiceAccountController
from h9s.controllers.stacks.checkpoints import CheckpointController
from h9s.controllers.stacks.depends_on import DependsOnController
from h9s.controllers.stacks.held_routes import HeldRouteController
from h9s.controllers.stacks.rehearsals import RehearsalController
from h9s.controllers.stacks.rollback import RollbackController
from h9s.controllers.state_metrics.exporter import StateExporter
from h9s.controllers.stateful_set.controller import StatefulSetController
from h9s.controllers.unfit_images import UnfitImageController
from h9s.controllers.volumes.claims import ClaimController
from h9s.controllers.volumes.classes import StorageClassController
from h9s.controllers.volumes.ephemeral import EphemeralVolumeController
from h9s.controllers.volumes.group_restores import GroupRestoreController
from h9s.controllers.volumes.groups import SnapshotGroupController
from h9s.controllers.volumes.host_folders import HostFolderController
from h9s.controllers.volumes.image_volumes import ImageVolumeController
from h9s.controllers.volumes.moved_claims import MovedClaimController
from h9s.controllers.volumes.restore_leftovers import RestoreLeftoverController
from h9s.controllers.volumes.restores import RestoreController
from h9s.controllers.volumes.snapshots import SnapshotController
from h9s.controllers.volumes.volumes import VolumeController

COMPONENT = "howbe-controller-manager"


class ControllerManager:
    """All controllers and the cache that they share. A process that does not lead keeps its cache current
    too, so that it can take over at once."""

    def __init__(self, client: Client, settings: Settings) -> None:
        self._cluster = Cluster(client)
        self.nodes = self._cluster.nodes
        self._recorder = EventRecorder(client, COMPONENT)
        #: Serves the states of objects as metrics, while this process leads.
        self.states = StateExporter(self._cluster.cache, audience=settings.state_metrics)
        self._loops: list[ControlLoop[Any]] = [
            ControlLoop(controller, client=client, cache=self._cluster.cache, recorder=self._recorder)
            for controller in _controllers(self._cluster, settings)
        ]

    async def watch(self) -> None:
        """Keep the cache current and write events, until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._cluster.cache.run(), name="cache")
            group.create_task(self._cluster.secrets.run(), name="secrets")
            group.create_task(self._recorder.run(), name="events")

    async def lead(self) -> None:
        """Run all controllers until cancelled. `watch` must be running."""
        await self._cluster.cache.synced.wait()
        self.states.is_active = True
        try:
            async with asyncio.TaskGroup() as group:
                for loop in self._loops:
                    group.create_task(loop.run(), name=loop.name)
        finally:
            self.states.is_active = False


def _controllers(cluster: Cluster, settings: Settings) -> Sequence[Controller[Any]]:
    return (
        ReplicaSetController(cluster),
        ReplicationControllerController(cluster),
        DeploymentController(cluster),
        JobController(cluster),
        StatefulSetController(cluster),
        CronJobController(cluster),
        ClaimController(cluster),
        VolumeController(cluster),
        ReplicatedVolumeController(cluster),
        EphemeralVolumeController(cluster),
        StorageClassController(cluster),
        SnapshotController(cluster),
        RestoreController(cluster),
        SnapshotGroupController(cluster),
        GroupRestoreController(cluster),
        RestoreLeftoverController(cluster),
        MovedClaimController(cluster),
        HostFolderController(cluster),
        DisruptionController(cluster),
        AutoscalerController(cluster, interval_seconds=settings.autoscaler_interval),
        DaemonSetController(cluster),
        EndpointSliceController(cluster),
        EndpointSliceMirroringController(cluster),
        EndpointsController(cluster),
        LoadBalancerController(cluster),
        ConfigChangeController(cluster, cluster.secrets.informer),
        DependsOnController(cluster),
        ImageVolumeController(cluster),
        ImagePinController(cluster),
        StandbyImageController(cluster),
        ImagePullController(cluster),
        UnfitImageController(cluster),
        RollbackController(cluster),
        CheckpointController(cluster),
        HeldRouteController(cluster),
        RehearsalController(cluster),
        MoveController(cluster),
        RebalanceController(cluster),
        GarbageCollector(cluster),
        NodeLifecycleController(cluster, eviction_timeout_seconds=settings.pod_eviction_timeout),
        NodePressureController(cluster),
        DrainGuardController(cluster),
        NamespaceController(cluster),
        DefinitionController(cluster),
        ServiceAccountController(cluster),
        RootCaPublisher(cluster),
        ResourceQuotaController(cluster),
        PodGarbageCollector(cluster, threshold=settings.terminated_pod_threshold),
        EventTtlController(cluster, ttl_seconds=settings.event_ttl),
    )


_DURATION = re.compile(r"([0-9]+(?:\.[0-9]+)?)(ms|s|m|h)?")
_SECONDS = {"ms": 0.001, "s": 1.0, "m": 60.0, "h": 3600.0, None: 1.0}


@dataclass(frozen=True)
class Settings:
    """The settings of the controllers. Times are in seconds."""

    #: How long a node may be not ready before its pods are evicted.
    pod_eviction_timeout: float = EVICTION_SECONDS
    #: How long events are kept after they last happened.
    event_ttl: float = 24 * 3600.0
    #: How many terminated pods are kept.
    terminated_pod_threshold: int = 1000
    #: How often autoscalers read the resource usage of pods.
    autoscaler_interval: float = 15.0
    #: Who gets the states of objects as metrics: one of the exporter's `AUDIENCES`.
    state_metrics: str = "local"


def parse_seconds(text: str) -> float:
    """Parse `5s`, `500ms`, `1.5m`, `24h` or a bare number into seconds. Raises ValueError."""
    match = _DURATION.fullmatch(text.strip())
    if not match:
        raise ValueError(f"{text!r} is not a duration: use a value such as 500ms, 5s, 2m or 24h")
    return float(match[1]) * _SECONDS[match[2]]
