"""The howbelet's metrics, in the process's registry."""

from __future__ import annotations

from typing import NamedTuple

from prometheus_client import Counter, Gauge, Histogram

from h9s.monitoring.metrics import LATENCY_BUCKETS, REGISTRY

POD_START_SECONDS = Histogram(
    "h9s_kubelet_pod_start_seconds",
    "Time from when the howbelet first sees a pod until all its containers are running.",
    buckets=(*LATENCY_BUCKETS, 20.0, 60.0),
    registry=REGISTRY,
)
CONTAINER_RESTARTS = Counter(
    "h9s_kubelet_container_restarts_total", "Number of container restarts.", registry=REGISTRY
)
PODS = Gauge("h9s_kubelet_pods", "Number of pods that the howbelet manages.", registry=REGISTRY)
RUNNING_PODS = Gauge(
    "h9s_kubelet_running_pods", "Number of pods with at least one running container.", registry=REGISTRY
)
RUNNING_CONTAINERS = Gauge(
    "h9s_kubelet_running_containers", "Number of running containers.", registry=REGISTRY
)
OPERATION_SECONDS = Histogram(
    "h9s_kubelet_runtime_operation_seconds",
    "Duration of container runtime operations.",
    ["operation"],
    buckets=(*LATENCY_BUCKETS, 30.0, 120.0),
    registry=REGISTRY,
)
OPERATION_ERRORS = Counter(
    "h9s_kubelet_runtime_operation_errors_total",
    "Number of container runtime operations that failed.",
    ["operation", "reason"],
    registry=REGISTRY,
)
Gauge(
    "h9s_kubelet_warm_sandboxes",
    "Always 0, because sandboxes are not created in advance.",
    registry=REGISTRY,
)
STATUS_QUEUE_LENGTH = Gauge(
    "h9s_kubelet_status_queue_length",
    "Number of pod statuses waiting to be sent to the API.",
    registry=REGISTRY,
)
EVICTIONS = Counter(
    "h9s_kubelet_evictions_total",
    "Number of evicted pods, by cause: a node condition, or Limit if the pod exceeded its own limit.",
    ["cause"],
    registry=REGISTRY,
)
HEARTBEAT_FAILURES = Counter(
    "h9s_kubelet_heartbeat_failures_total", "Number of heartbeats that no leader accepted.", registry=REGISTRY
)


class ProbeSeries(NamedTuple):
    """The labels by which the runs of probes are counted."""

    namespace: str
    pod: str
    pod_uid: str
    container: str
    probe_type: str
    result: str


#: For each pod's `ProbeManager`: how often its probes have run. The howbelet serves these counts at
#: /metrics/probes.
PROBE_RESULTS: dict[object, dict[ProbeSeries, int]] = {}
