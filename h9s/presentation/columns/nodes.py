"""Columns of nodes, and the table of `howbectl worker`. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.api.cluster.components import SERVICE_PROXY_READY
from h9s.api.workloads.pods import Resources, cpu_and_memory_requests, is_terminal
from h9s.api.workloads.resize import on_its_node
from h9s.presentation.columns.column import AGE, NAME, NONE, UNKNOWN, Column, age, joined
from h9s.syntax import quantity

_WORKER_HEADER = ["NAME", "STATUS", "PODS", "CPU", "MEMORY", "RUNTIME", "ADDRESS", "VERSION", "AGE"]


def node_status(node: core_pb2.Node) -> str:
    """Return the STATUS column: `Ready`, `NotReady` or `Unknown`, then problems with services and
    scheduling."""
    ready = conditions.get(node.status.conditions, "Ready")
    if ready is None:
        words = ["Unknown"]
    elif ready.status == "True":
        words = ["Ready"]
    else:
        words = ["NotReady"]
    proxy = conditions.get(node.status.conditions, SERVICE_PROXY_READY)
    if words == ["Ready"] and proxy is not None and proxy.status != "True":
        words.append("ServiceProxyNotReady")
    if node.spec.unschedulable:
        words.append("SchedulingDisabled")
    return ",".join(words)


def node_roles(node: core_pb2.Node) -> str:
    """Return the ROLES column, from the labels `node-role.kubernetes.io/ROLE`."""
    prefix = "node-role.kubernetes.io/"
    return joined(sorted(key.removeprefix(prefix) for key in node.metadata.labels if key.startswith(prefix)))


def node_address(node: core_pb2.Node, address_type: str = "InternalIP") -> str:
    """Return the node's first address of a type, or `<none>`."""
    return next((a.address for a in node.status.addresses if a.type == address_type), NONE)


COLUMNS: dict[type[Any], tuple[Column, ...]] = {
    core_pb2.Node: (
        NAME,
        Column("Status", node_status),
        Column("Roles", node_roles),
        AGE,
        Column("Version", lambda node: node.status.node_info.kubelet_version or UNKNOWN),
        Column("Internal-IP", node_address, wide=True),
        Column("External-IP", lambda node: node_address(node, "ExternalIP"), wide=True, only="kubectl"),
        Column("OS-Image", lambda node: node.status.node_info.os_image or UNKNOWN, wide=True),
        Column("Kernel-Version", lambda node: node.status.node_info.kernel_version or UNKNOWN, wide=True),
        Column(
            "Container-Runtime",
            lambda node: node.status.node_info.container_runtime_version or UNKNOWN,
            wide=True,
        ),
    ),
}


def worker_rows(nodes: Sequence[core_pb2.Node], pods: Sequence[core_pb2.Pod], now: float) -> list[list[str]]:
    """Return the table of workers, header first.

    CPU and MEMORY show how much of the node the pods request.
    """
    return [_WORKER_HEADER, *(_row(node, _pods_on(node, pods), now) for node in nodes)]


def _pods_on(node: core_pb2.Node, pods: Sequence[core_pb2.Pod]) -> list[core_pb2.Pod]:
    return [pod for pod in pods if pod.spec.node_name == node.metadata.name and not is_terminal(pod)]


def _row(node: core_pb2.Node, pods: Sequence[core_pb2.Pod], now: float) -> list[str]:
    requested = total_requests(pods)
    allocatable = node_resources(node)
    info = node.status.node_info
    max_pods = node.status.allocatable.get("pods") or "-"
    return [
        node.metadata.name,
        node_status(node),
        f"{len(pods)}/{max_pods}",
        f"{_cores(requested)}/{_cores(allocatable)}",
        f"{_size(requested)}/{_size(allocatable)}",
        info.container_runtime_version or UNKNOWN,
        _endpoint(node),
        info.kubelet_version or UNKNOWN,
        age(node.metadata.creation_timestamp, now),
    ]


def _cores(resources: Resources) -> str:
    return f"{resources.cpu_millis / 1000:g}"


def _size(resources: Resources) -> str:
    """Return the memory as a rounded text, such as `1.5Gi`."""
    count = float(resources.memory_bytes)
    units = ["", "Ki", "Mi", "Gi", "Ti"]
    while count >= 1024 and len(units) > 1:
        count /= 1024
        units.pop(0)
    return f"{count:.1f}{units[0]}" if units[0] else f"{count:.0f}"


def _endpoint(node: core_pb2.Node) -> str:
    address, port = node_address(node), node.status.daemon_endpoints.kubelet_endpoint.port
    return f"{address}:{port}" if address != NONE and port else address


def node_resources(node: core_pb2.Node) -> Resources:
    """Return the allocatable resources of the node."""
    available = node.status.allocatable
    return Resources(
        quantity.cpu_millis(available.get("cpu") or "0"), quantity.byte_count(available.get("memory") or "0")
    )


def total_requests(pods: Sequence[core_pb2.Pod]) -> Resources:
    """Return the sum of the pods' requests. While a pod is resized, the larger of its old and new requests
    counts."""
    total = Resources()
    for pod in pods:
        total = total.plus(cpu_and_memory_requests(on_its_node(pod)))
    return total
