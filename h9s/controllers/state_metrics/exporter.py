"""Serves the `kube_*` metrics, which describe the states of objects, such as the phase of each pod.

They are computed from the controllers' cache at each scrape. Nothing is kept or done between scrapes.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from typing import Any

from h9s._pb import (
    apps_pb2,
    autoscaling_pb2,
    batch_pb2,
    cluster_backups_pb2,
    config_pb2,
    core_pb2,
    networking_pb2,
    policy_pb2,
    replication_pb2,
    services_pb2,
    volumes_pb2,
)
from h9s.client.caches.cache import Cache
from h9s.controllers.state_metrics import batch, namespaces, networking, nodes, pods, volumes, workloads
from h9s.errors import InvalidError
from h9s.monitoring.exposition import Exposition

logger = logging.getLogger(__name__)

KINDS: Mapping[type[Any], Callable[[Exposition, Any], None]] = {
    core_pb2.Node: nodes.add_node,
    core_pb2.Namespace: namespaces.add_namespace,
    config_pb2.ResourceQuota: namespaces.add_quota,
    config_pb2.ConfigMap: namespaces.add_config_map,
    core_pb2.Pod: pods.add_pod,
    apps_pb2.Deployment: workloads.add_deployment,
    apps_pb2.ReplicaSet: workloads.add_replica_set,
    apps_pb2.ReplicationController: workloads.add_replica_set,
    apps_pb2.StatefulSet: workloads.add_stateful_set,
    apps_pb2.DaemonSet: workloads.add_daemon_set,
    autoscaling_pb2.HorizontalPodAutoscaler: workloads.add_autoscaler,
    policy_pb2.PodDisruptionBudget: workloads.add_disruption_budget,
    batch_pb2.Job: batch.add_job,
    batch_pb2.CronJob: batch.add_cron_job,
    volumes_pb2.PersistentVolumeClaim: volumes.add_claim,
    volumes_pb2.PersistentVolume: volumes.add_volume,
    replication_pb2.ReplicatedVolume: volumes.add_replicated_volume,
    volumes_pb2.StorageClass: volumes.add_storage_class,
    cluster_backups_pb2.BackupTarget: volumes.add_backup_target,
    services_pb2.Service: networking.add_service,
    services_pb2.Endpoints: networking.add_endpoints,
    networking_pb2.Ingress: networking.add_ingress,
    networking_pb2.NetworkPolicy: networking.add_network_policy,
}

#: Who gets the metrics: clients on this machine ("local"), everybody who reaches the port, or nobody.
AUDIENCES = ("local", "all", "none")
#: How many objects are handled in one turn of the event loop. A pod takes some 0.1 ms.
OBJECTS_PER_TURN = 50
_ONLY_LOCAL = b"# Only clients on this machine get the states of objects (kube_*): see --state-metrics.\n"


class StateExporter:
    """Serves the states of objects as metrics. Only the active controller manager has states to give, so that
    sums count each object once."""

    def __init__(self, cache: Cache, *, audience: str) -> None:
        """Serve the objects of the cache to `audience`, which is one of `AUDIENCES`."""
        self._cache = cache
        self._audience = audience
        #: Whether this process leads, with a complete cache.
        self.is_active = False

    async def scrape(self, is_local: bool) -> list[bytearray]:
        """Return the states of all objects as they were at the call, in pieces of Prometheus' text format.
        `is_local` says that the client is on this machine."""
        if self._audience == "none" or not self.is_active:
            return []
        if self._audience == "local" and not is_local:
            return [bytearray(_ONLY_LOCAL)]
        out = Exposition()
        # The cache replaces objects and never changes them, so these lists stay as they are.
        for add, objects in [(add, self._cache.of(cls).items()) for cls, add in KINDS.items()]:
            for start in range(0, len(objects), OBJECTS_PER_TURN):
                await asyncio.sleep(0)
                for obj in objects[start : start + OBJECTS_PER_TURN]:
                    try:
                        add(out, obj)
                    except InvalidError as error:
                        name = f"{type(obj).__name__} {obj.metadata.namespace}/{obj.metadata.name}"
                        logger.warning("some metrics of %s are missing: %s", name, error.message)
        # This process may have lost its lease during the scrape.
        return out.families() if self.is_active else []
