"""A measurement as Kubernetes' Summary API has it (/stats/summary). The functions are pure."""

from __future__ import annotations

import datetime
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from h9s.kubelet.kernel.counters import FileSystem, Interface
from h9s.kubelet.runtime.observed import ObservedPod
from h9s.kubelet.runtime.stats import ContainerStats
from h9s.kubelet.stats.model import ClaimedVolume, NodeStats
from h9s.kubelet.stats.prometheus import measured
from h9s.kubelet.stats.usage import CpuRates

_Document = dict[str, Any]


def summary(node: NodeStats, rates: CpuRates, volumes: Mapping[str, Sequence[ClaimedVolume]]) -> _Document:
    """Return the Summary document. `volumes` is by pod uid."""
    time = _time(node.at)
    whole = ContainerStats(
        node.cpu_nanos, node.working_set_bytes, memory_limit_bytes=node.memory_capacity_bytes
    )
    return {
        "node": _known(
            nodeName=node.name,
            startTime=_time(node.booted_at),
            **_usage(time, node.cpu_nanos, [whole], [rates.node]),
            network=_network(time, [node.interface] if node.interface else []),
            fs=_file_system(time, node.file_system) if node.file_system else None,
        ),
        "pods": [
            _pod(node, pod, rates, volumes.get(pod.identity.uid, ()))
            for pod in node.pods
            if any(measured(node, pod))
        ],
    }


def _pod(node: NodeStats, pod: ObservedPod, rates: CpuRates, volumes: Sequence[ClaimedVolume]) -> _Document:
    time = _time(node.at)
    identity = pod.identity
    containers = list(measured(node, pod))
    return _known(
        podRef={"name": identity.name, "namespace": identity.namespace, "uid": identity.uid},
        startTime=_time(pod.sandbox.created_at if pod.sandbox else None),
        containers=[
            _known(
                name=container.name,
                startTime=_time(container.started_at),
                **_usage(time, stats.cpu_nanos, [stats], [rates.containers.get(container.id)]),
            )
            for container, stats in containers
        ],
        **_usage(
            time,
            node.pod_cpu_nanos[identity.uid],
            [stats for _, stats in containers],
            [rates.containers.get(container.id) for container, _ in containers],
        ),
        network=_network(time, node.pod_interfaces.get(identity.uid, ())),
        volume=[
            {
                **_file_system(time, volume.file_system),
                "name": volume.name,
                "pvcRef": {"name": volume.claim, "namespace": identity.namespace},
            }
            for volume in volumes
        ]
        or None,
    )


def _usage(
    time: str | None, cpu_nanos: int, parts: Sequence[ContainerStats], nano_cores: Iterable[int | None]
) -> _Document:
    """Return the CPU and memory usage of the containers in `parts` together. `cpu_nanos` is the CPU time used
    so far, and `nano_cores` has each container's current rate, in billionths of a core."""
    working_set = sum(part.working_set_bytes for part in parts)
    limit = _sum(part.memory_limit_bytes for part in parts)
    return {
        "cpu": _known(
            time=time,
            usageNanoCores=_sum(nano_cores),
            usageCoreNanoSeconds=cpu_nanos,
        ),
        "memory": _known(
            time=time,
            availableBytes=None if limit is None else max(0, limit - working_set),
            usageBytes=_sum(part.memory_bytes for part in parts),
            workingSetBytes=working_set,
            rssBytes=_sum(part.rss_bytes for part in parts),
            pageFaults=_sum(part.page_faults for part in parts),
            majorPageFaults=_sum(part.major_page_faults for part in parts),
        ),
    }


def _network(time: str | None, interfaces: Sequence[Interface]) -> _Document | None:
    entries = [
        {
            "name": each.name,
            "rxBytes": each.received.bytes,
            "rxErrors": each.received.errors,
            "txBytes": each.transmitted.bytes,
            "txErrors": each.transmitted.errors,
        }
        for each in interfaces
    ]
    if not entries:
        return None
    main = next((entry for entry in entries if entry["name"] == "eth0"), entries[0])
    return {"time": time, **main, "interfaces": entries}


def _file_system(time: str | None, found: FileSystem) -> _Document:
    return _known(
        time=time,
        availableBytes=found.available_bytes,
        capacityBytes=found.capacity_bytes,
        usedBytes=found.used_bytes,
        inodesFree=found.inodes_free,
        inodes=found.inodes,
        inodesUsed=found.inodes_used,
    )


def _sum(values: Iterable[int | None]) -> int | None:
    """Return the sum, or None unless all values are known."""
    total = 0
    for value in values:
        if value is None:
            return None
        total += value
    return total


def _known(**fields: Any) -> _Document:
    """Return the fields whose values are not None."""
    return {name: value for name, value in fields.items() if value is not None}


def _time(seconds: float | None) -> str | None:
    if seconds is None:
        return None
    return datetime.datetime.fromtimestamp(seconds, datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
