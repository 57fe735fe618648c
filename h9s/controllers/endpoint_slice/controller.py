"""The watches and views of the controllers of EndpointSlices and Endpoints.

All keys are those of Services, existing or deleted.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Any, ClassVar

from h9s._pb import core_pb2, services_pb2
from h9s.api import conditions
from h9s.api.cluster.components import READY
from h9s.api.network.replacements import Waits
from h9s.api.network.services import selects_pod, selects_pods, service_keys
from h9s.client.informer import Collection, Index, Key
from h9s.controllers.cluster import ZONE_LABEL, Cluster
from h9s.controllers.controller import Controller, Watch, keys_of_old_and_new, watch_own
from h9s.controllers.decision import Decision
from h9s.controllers.endpoint_slice.decide import ObservedSlices, decide_mirrored, decide_slices
from h9s.controllers.endpoint_slice.endpoints import ObservedEndpoints, decide_endpoints
from h9s.controllers.endpoint_slice.replacements import Workload, wanted_labels

#: The minimum time between two updates of a Service's Endpoints, in seconds. Proxies do not use them, and
#: each update writes all endpoints of the Service.
ENDPOINTS_SECONDS = 0.5


class EndpointSliceController(Controller[Key]):
    """Writes the slices of Services with a selector."""

    name: ClassVar[str] = "endpointslice"
    events_on = services_pb2.Service
    #: Many, because workers mostly wait for commits, and proxies wait for the slices.
    workers: ClassVar[int] = 32

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._workloads: tuple[Collection[Any], ...] = (
            cluster.deployments,
            cluster.replica_sets,
            cluster.replication_controllers,
            cluster.stateful_sets,
            cluster.daemon_sets,
        )
        #: One index for each kind of workload: those that want pods, by namespace.
        self._wanting = [Index(each, _namespace_if_wanting) for each in self._workloads]
        self._waits = Waits(self._clock.monotonic)
        cluster.endpoint_slices.add_handler(self._waits.slice_changed)

    def watches(self) -> Sequence[Watch[Key]]:
        cluster = self._cluster
        return (
            watch_own(cluster.services),
            Watch(cluster.pods, keys_of_old_and_new(self._keys_of_pod)),
            Watch(cluster.endpoint_slices, keys_of_old_and_new(service_keys)),
            Watch(cluster.nodes, self._keys_of_node),
            *(Watch(each, self._keys_of_workload) for each in self._workloads),
        )

    async def decide(self, key: Key) -> Decision:
        self._waits.take_ended()
        wait = self._waits.of(key)
        observed = replace(
            _observe(self._cluster, key),
            is_wanted=lambda: self._is_wanted(key),
            wait_seconds_left=wait.deadline - self._clock.monotonic() if wait else 0.0,
        )
        return decide_slices(observed)

    def _is_wanted(self, key: Key) -> bool:
        """Return whether a workload wants a pod that the Service selects."""
        namespace, service = key[0], self._cluster.services.get(*key)
        assert service is not None
        for index in self._wanting:
            for workload in index.get(namespace):
                if selects_pod(service, namespace, workload.spec.template.metadata.labels):
                    return True
        return False

    def _keys_of_workload(self, old: Workload | None, new: Workload | None) -> Iterable[Key]:
        """Return the Services whose wait may end, because the workload no longer wants the same pods."""
        labels = None if old is None else wanted_labels(old)
        if old is None or labels is None or (new is not None and wanted_labels(new) == labels):
            return ()
        return self._cluster.services_by_pod.of(old.metadata.namespace, labels)

    def _keys_of_pod(self, pod: core_pb2.Pod) -> Iterable[Key]:
        return self._cluster.services_by_pod.of(pod.metadata.namespace, pod.metadata.labels)

    def _keys_of_node(self, old: core_pb2.Node | None, new: core_pb2.Node | None) -> Iterable[Key]:
        if new is None or _zone(old) == _zone(new):
            return
        for pod in self._cluster.pods_by_node.get(new.metadata.name):
            yield from self._keys_of_pod(pod)


class EndpointSliceMirroringController(Controller[Key]):
    """Mirrors Endpoints that users write to slices."""

    name: ClassVar[str] = "endpointslicemirroring"
    events_on = services_pb2.Endpoints

    def watches(self) -> Sequence[Watch[Key]]:
        return _watches_except_pods(self._cluster)

    async def decide(self, key: Key) -> Decision:
        return decide_mirrored(_observe(self._cluster, key, with_pods=False))


class EndpointsController(Controller[Key]):
    """Writes the Endpoints of Services with a selector, from their slices."""

    name: ClassVar[str] = "endpoints"
    events_on = services_pb2.Service

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        #: When the Endpoints of each Service were last written, in monotonic seconds.
        self._written: dict[Key, float] = {}

    def watches(self) -> Sequence[Watch[Key]]:
        return _watches_except_pods(self._cluster)

    async def decide(self, key: Key) -> Decision:
        now, cluster = self._clock.monotonic(), self._cluster
        # `delay` is how long the next write must still wait. The time of the last write is removed here, and
        # put back below only if there is a delay.
        delay = self._written.pop(key, now - ENDPOINTS_SECONDS) + ENDPOINTS_SECONDS - now
        if delay > 0:
            self._written[key] = now + delay - ENDPOINTS_SECONDS
            return Decision(requeue_after=delay)
        observed = ObservedEndpoints(
            service=cluster.services.get(*key),
            slices=tuple(cluster.slices_by_service.get(key)),
            endpoints=cluster.endpoints.get(*key),
            namespace_active=cluster.is_active_namespace(key[0]),
        )
        decision = decide_endpoints(*key, observed)
        if decision.operations:
            self._written[key] = now
        return decision


def _watches_except_pods(cluster: Cluster) -> Sequence[Watch[Key]]:
    """Return the watches of Services, Endpoints and slices."""
    return (
        watch_own(cluster.services),
        watch_own(cluster.endpoints),
        Watch(cluster.endpoint_slices, keys_of_old_and_new(service_keys)),
    )


def _observe(cluster: Cluster, key: Key, *, with_pods: bool = True) -> ObservedSlices:
    namespace, name = key
    service = cluster.services.get(*key)
    pods: tuple[core_pb2.Pod, ...] = ()
    if with_pods and service is not None and selects_pods(service):
        pods = tuple(cluster.selected_pods(service))
    found = (cluster.nodes.get("", node_name) for node_name in {pod.spec.node_name for pod in pods})
    nodes = [node for node in found if node is not None]
    return ObservedSlices(
        namespace=namespace,
        name=name,
        service=service,
        pods=pods,
        endpoints=cluster.endpoints.get(*key),
        slices=tuple(cluster.slices_by_service.get(key)),
        zones={node.metadata.name: _zone(node) for node in nodes},
        is_taken=lambda name: cluster.endpoint_slices.get(namespace, name) is not None,
        namespace_active=cluster.is_active_namespace(namespace),
        unready_nodes=frozenset(
            node.metadata.name for node in nodes if not conditions.is_true(node.status.conditions, READY)
        ),
    )


def _namespace_if_wanting(workload: Workload) -> Iterable[str]:
    return () if wanted_labels(workload) is None else (workload.metadata.namespace,)


def _zone(node: core_pb2.Node | None) -> str:
    return node.metadata.labels.get(ZONE_LABEL, "") if node is not None else ""
