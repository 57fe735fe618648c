"""Measures a node and formats the answers for collectors of metrics. The URL paths include those of
Kubernetes' kubelet, such as /metrics/cadvisor and /stats/summary."""

from __future__ import annotations

import asyncio
import gzip
from collections.abc import Callable, Sequence

import orjson
from prometheus_client import generate_latest

from h9s.errors import NotFoundError, UnavailableError
from h9s.kubelet.context import NodeContext
from h9s.kubelet.kernel import counters
from h9s.kubelet.metrics import PROBE_RESULTS
from h9s.kubelet.replication.files import CopyFiles
from h9s.kubelet.runtime.interface import RuntimeInfo
from h9s.kubelet.runtime.observed import ObservedPod
from h9s.kubelet.stats import components, prometheus
from h9s.kubelet.stats.model import ClaimedVolume, NodeStats
from h9s.kubelet.stats.pod_cpu import PodCpuCounters
from h9s.kubelet.stats.summary import summary
from h9s.kubelet.stats.usage import HostCounters, UsageMeter
from h9s.kubelet.stats.volumes import VolumeMeter
from h9s.monitoring.metrics import REGISTRY


class NodeReports:
    """The answers of one node. Files are read and texts are made in threads."""

    def __init__(
        self,
        context: NodeContext,
        info: RuntimeInfo,
        observed: Callable[[], Sequence[ObservedPod] | None],
        usage: UsageMeter,
    ) -> None:
        """Create the object. `observed` returns the last observed state of each pod, or None while that is
        not known."""
        self._context = context
        self._info = info
        self._node_name = context.settings.node_name
        self._observed = observed
        self._usage = usage
        self._components = context.settings.components
        self._host = HostCounters()
        self._pod_cpu = PodCpuCounters()
        self._volumes = VolumeMeter(context.client, CopyFiles(context.data_dir))

    async def gzipped(self, path: str) -> bytes:
        """Return the body for a path without its first slash. Raises H9sError."""
        if path == "metrics/state":
            return await components.object_states(self._components)
        return await asyncio.to_thread(gzip.compress, await self._body(path), compresslevel=1)

    async def kubelet_metrics(self) -> str:
        """Return what /metrics has beside the process's own metrics. That is nothing while the pods are not
        known."""
        pods = self._observed()
        return "" if pods is None else prometheus.kubelet(self._node_name, pods, await self._claimed(pods))

    async def _body(self, path: str) -> bytes:
        if path == "metrics":
            return generate_latest(REGISTRY) + (await self.kubelet_metrics()).encode()
        if path == "metrics/probes":
            return prometheus.probes(PROBE_RESULTS.values()).encode()
        if path == "metrics/components":
            own = generate_latest(REGISTRY).decode()
            return (await components.all_metrics(self._node_name, own, self._components)).encode()
        if path == "metrics/cadvisor":
            return (await asyncio.to_thread(prometheus.cadvisor, await self._measure())).encode()
        if path == "metrics/resource":
            return (await asyncio.to_thread(prometheus.resource, await self._measure())).encode()
        if path == "stats/summary":
            rates = await self._usage.cpu_rates()
            node = await self._measure()
            return orjson.dumps(await asyncio.to_thread(summary, node, rates, await self._claimed(node.pods)))
        raise NotFoundError(f"this howbelet has no /{path}")

    async def _claimed(self, pods: Sequence[ObservedPod]) -> dict[str, list[ClaimedVolume]]:
        specs = (self._context.desired.get(pod.identity.uid) for pod in pods if pod.running)
        return await self._volumes.measure([spec for spec in specs if spec is not None])

    async def _measure(self) -> NodeStats:
        observed = self._observed()
        if observed is None:
            raise UnavailableError("this node has just started and does not know its pods yet")
        # A pod that was deleted by force may still run beside its successor of the same name. Only the newer
        # one is reported, or their series would have the same pod labels.
        by_age = sorted(observed, key=lambda pod: pod.sandbox.created_at if pod.sandbox else 0.0)
        pods = tuple({(pod.identity.namespace, pod.identity.name): pod for pod in by_age}.values())
        pod_uid_by_sandbox = {}
        for pod in pods:
            spec = self._context.desired.get(pod.identity.uid)
            if pod.sandbox is not None and spec is not None and not spec.spec.host_network:
                pod_uid_by_sandbox[pod.sandbox.id] = pod.identity.uid
        containers = await self._context.runtime.stats(
            [container.id for pod in pods for container in pod.running]
        )
        pod_cpu_nanos = self._pod_cpu.update(pods, containers)
        interfaces = await self._context.runtime.interfaces(list(pod_uid_by_sandbox))
        return await asyncio.to_thread(
            lambda: NodeStats(
                name=self._node_name,
                at=self._context.clock.wall(),
                booted_at=counters.booted_at(self._host.proc),
                cpu_cores=self._info.cpu_millis / 1000,
                memory_capacity_bytes=self._info.memory_bytes,
                cpu_nanos=self._host.cpu_nanos(),
                working_set_bytes=self._host.memory_bytes(),
                interface=counters.default_interface(self._host.proc / "self"),
                file_system=counters.file_system(self._context.data_dir),
                pods=pods,
                containers=containers,
                pod_cpu_nanos=pod_cpu_nanos,
                pod_interfaces={pod_uid_by_sandbox[sandbox]: found for sandbox, found in interfaces.items()},
            )
        )
