"""A measurement as the metrics that a kubelet serves, with its names and labels. The functions are pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from h9s.kubelet.kernel.counters import Interface
from h9s.kubelet.metrics import ProbeSeries
from h9s.kubelet.runtime.observed import OOM_KILLED, ObservedContainer, ObservedPod, PodIdentity
from h9s.kubelet.runtime.stats import ContainerStats
from h9s.kubelet.stats.model import ClaimedVolume, NodeStats
from h9s.monitoring.exposition import Exposition, Samples
from h9s.syntax.image_names import SANDBOX_IMAGE

_CPU = "The CPU time that it has used."
_WORKING_SET = "Its memory without caches that can be dropped."
_STARTED = "When it started."
_OOM_EVENTS = ("container_oom_events_total", "How many of its processes were killed for lack of memory.")


def measured(node: NodeStats, pod: ObservedPod) -> Iterator[tuple[ObservedContainer, ContainerStats]]:
    """Yield the running containers of a pod whose usage is known, and of each name only the newest."""
    for container in pod.running:
        if container.id in node.containers and container == pod.newest_run(container.name):
            yield container, node.containers[container.id]


def cadvisor(node: NodeStats) -> str:
    """Return the text of /metrics/cadvisor. It has no series for whole pods, since most pods have no cgroup
    of their own."""
    out = Exposition()
    out.of().add("machine_cpu_cores", "The machine's logical CPUs.", node.cpu_cores)
    out.of().add("machine_memory_bytes", "The machine's memory.", node.memory_capacity_bytes)
    root = out.of(container="", id="/", image="", name="", namespace="", pod="")
    _add_usage(root, ContainerStats(node.cpu_nanos, node.working_set_bytes))
    _add_interfaces(root, [node.interface] if node.interface else [])
    for pod in node.pods:
        for container, stats in measured(node, pod):
            samples = _of(out, pod.identity, container.name, container.id, container.image)
            samples.add("container_start_time_seconds", _STARTED, container.started_at)
            samples.add("container_last_seen", "When it was measured.", int(node.at))
            _add_usage(samples, stats)
        for container in pod.containers:
            # An OOM kill that ends a container also ends its cgroup, before a scrape can see the counter
            # rise. So the kill is reported from the container's exit reason.
            if container.reason == OOM_KILLED:
                _of(out, pod.identity, container.name, container.id, container.image).add(*_OOM_EVENTS, 1)
        if pod.sandbox is not None:
            # The pod's traffic is reported for its sandbox, under the container name "POD".
            samples = _of(out, pod.identity, "POD", pod.sandbox.id, SANDBOX_IMAGE)
            _add_interfaces(samples, node.pod_interfaces.get(pod.identity.uid, ()))
    return out.text()


def _of(out: Exposition, pod: PodIdentity, name: str, container_id: str, image: str) -> Samples:
    # The id has the form that queries select pods by. It is not the cgroup's real path.
    path = f"/kubepods/pod{pod.uid}/{container_id}"
    return out.of(
        container=name, id=path, image=image, name=container_id, namespace=pod.namespace, pod=pod.name
    )


def _add_usage(samples: Samples, stats: ContainerStats) -> None:
    add = samples.add
    add("container_cpu_usage_seconds_total", _CPU, stats.cpu_nanos / 1e9, cpu="total")
    add("container_cpu_user_seconds_total", "Its CPU time outside the kernel.", stats.user_seconds)
    add("container_cpu_system_seconds_total", "Its CPU time in the kernel.", stats.system_seconds)
    add("container_cpu_cfs_periods_total", "Periods of its CPU limit in which it ran.", stats.periods)
    add(
        "container_cpu_cfs_throttled_periods_total",
        "Periods in which it hit the limit.",
        stats.throttled_periods,
    )
    add(
        "container_cpu_cfs_throttled_seconds_total",
        "How long the limit held it back.",
        stats.throttled_seconds,
    )
    add("container_spec_cpu_quota", "The CPU time that it may use in each period.", stats.cpu_quota)
    add("container_spec_cpu_period", "The period of its CPU limit.", stats.cpu_period)
    add("container_spec_memory_limit_bytes", "Its memory limit.", stats.memory_limit_bytes)
    add("container_memory_working_set_bytes", _WORKING_SET, stats.working_set_bytes)
    add("container_memory_usage_bytes", "Its memory with all caches.", stats.memory_bytes)
    add("container_memory_max_usage_bytes", "The most memory that it has had.", stats.peak_memory_bytes)
    add("container_memory_rss", "Its anonymous memory, in bytes.", stats.rss_bytes)
    add("container_memory_cache", "Its page cache, in bytes.", stats.cache_bytes)
    add("container_memory_mapped_file", "Its mapped files, in bytes.", stats.mapped_file_bytes)
    add("container_memory_swap", "Its swap, in bytes.", stats.swap_bytes)
    for kind, count in (("pgfault", stats.page_faults), ("pgmajfault", stats.major_page_faults)):
        add(
            "container_memory_failures_total", "Its page faults.", count, failure_type=kind, scope="container"
        )
    add(*_OOM_EVENTS, stats.oom_kills)
    add("container_threads", "How many threads it has.", stats.threads)
    for io in stats.devices:
        add = samples.of(device=io.device).add
        add("container_fs_reads_total", "Its reads from a block device.", io.reads)
        add("container_fs_writes_total", "Its writes to a block device.", io.writes)
        add("container_fs_reads_bytes_total", "What it has read from a block device.", io.read_bytes)
        add("container_fs_writes_bytes_total", "What it has written to a block device.", io.written_bytes)


def _add_interfaces(samples: Samples, interfaces: Iterable[Interface]) -> None:
    for interface in interfaces:
        add = samples.of(interface=interface.name).add
        for verb, traffic in (("receive", interface.received), ("transmit", interface.transmitted)):
            prefix = f"container_network_{verb}"
            add(f"{prefix}_bytes_total", f"Bytes in the {verb} direction.", traffic.bytes)
            add(f"{prefix}_packets_total", f"Packets in the {verb} direction.", traffic.packets)
            add(f"{prefix}_errors_total", f"Errors in the {verb} direction.", traffic.errors)
            add(
                f"{prefix}_packets_dropped_total",
                f"Dropped packets in the {verb} direction.",
                traffic.dropped,
            )


def resource(node: NodeStats) -> str:
    """Return the text of /metrics/resource. Its samples have time stamps, from which its readers compute
    rates."""
    out = Exposition(at=node.at)
    _add_resources(out.of(), "node", node.cpu_nanos, node.working_set_bytes)
    for pod in node.pods:
        uid, namespace, name = pod.identity
        containers = list(measured(node, pod))
        for container, stats in containers:
            samples = out.of(container=container.name, namespace=namespace, pod=name)
            _add_resources(samples, "container", stats.cpu_nanos, stats.working_set_bytes)
            samples.add("container_start_time_seconds", _STARTED, container.started_at)
        if containers:
            memory = sum(stats.working_set_bytes for _, stats in containers)
            _add_resources(out.of(namespace=namespace, pod=name), "pod", node.pod_cpu_nanos[uid], memory)
    return out.text()


def _add_resources(samples: Samples, level: str, cpu_nanos: int, working_set_bytes: int) -> None:
    samples.add(f"{level}_cpu_usage_seconds_total", _CPU, cpu_nanos / 1e9)
    samples.add(f"{level}_memory_working_set_bytes", _WORKING_SET, working_set_bytes)


def probes(pods: Iterable[Mapping[ProbeSeries, int]]) -> str:
    """Return the text of /metrics/probes."""
    out = Exposition()
    for counts in pods:
        for series, count in counts.items():
            out.of(**series._asdict()).add(
                "prober_probe_total", "Runs of a probe: successful or failed.", count
            )
    return out.text()


def kubelet(
    node_name: str, pods: Sequence[ObservedPod], volumes: Mapping[str, Sequence[ClaimedVolume]]
) -> str:
    """Return what dashboards need of a kubelet's own /metrics. `volumes` is by pod uid."""
    out = Exposition()
    running = [len(pod.running) for pod in pods if pod.running]
    out.of(node=node_name).add("kubelet_node_name", "Always 1.", 1)
    out.of().add("kubelet_running_pods", "Pods of which a container runs.", len(running))
    out.of(container_state="running").add("kubelet_running_containers", "Containers that run.", sum(running))
    # Several pods may use one claim.
    claims = {
        (pod.identity.namespace, volume.claim): volume.file_system
        for pod in pods
        for volume in volumes.get(pod.identity.uid, ())
    }
    for (namespace, claim), found in claims.items():
        add, prefix = out.of(namespace=namespace, persistentvolumeclaim=claim).add, "kubelet_volume_stats"
        add(f"{prefix}_capacity_bytes", "The size of the volume's file system.", found.capacity_bytes)
        add(f"{prefix}_available_bytes", "What is free in the volume's file system.", found.available_bytes)
        add(f"{prefix}_used_bytes", "What is used in the volume's file system.", found.used_bytes)
        add(f"{prefix}_inodes", "The inodes of the volume's file system.", found.inodes)
        add(f"{prefix}_inodes_free", "The free inodes of the volume's file system.", found.inodes_free)
        add(f"{prefix}_inodes_used", "The used inodes of the volume's file system.", found.inodes_used)
    return out.text()
