"""Describes a node: its state, its resources and its pods."""

from __future__ import annotations

from collections.abc import Sequence

from h9s._pb import core_pb2
from h9s.api.volumes import pools, replication
from h9s.api.workloads.pods import Resources, cpu_and_memory_requests, is_terminal
from h9s.api.workloads.resize import on_its_node
from h9s.cli.describe.description import Description, Section
from h9s.placement import taints
from h9s.presentation.columns.column import age
from h9s.presentation.columns.nodes import node_resources, node_roles, total_requests
from h9s.syntax import quantity


def describe_node(description: Description, node: core_pb2.Node) -> None:
    """Add the state of the node, its resources and its pods."""
    description.add("Roles", node_roles(node))
    description.add_labels(node)
    description.add_creation_time(node)
    description.add_lines("Taints", map(taints.describe, node.spec.taints))
    description.add("Unschedulable", str(node.spec.unschedulable).lower())
    description.add_if_set("PodCIDR", node.spec.pod_cidr)
    description.add_if_set("PodCIDRs", ",".join(node.spec.pod_cidrs))
    description.add_conditions(node.status.conditions)
    addresses = description.add_section("Addresses")
    for address in node.status.addresses:
        addresses.add(address.type, address.address)
    for title, amounts in (("Capacity", node.status.capacity), ("Allocatable", node.status.allocatable)):
        section = description.add_section(title)
        for resource in sorted(amounts):
            section.add(resource, amounts[resource])
    if own := pools.of_node(node):
        rows = [_pool_row(name, pool) for name, pool in sorted(own.items())]
        description.add_table("Pools", ["Name", "Directory", "Size", "Room", "State"], rows)
    if replication.NODE_OFFER in node.metadata.annotations:
        _add_offer(description.add_section("Replicated Volumes"), replication.offer_of(node))
    _add_system_info(description.add_section("System Info"), node.status.node_info)
    running = [pod for pod in description.related.pods if not is_terminal(pod)]
    _add_pods(description, running, node, description.now)


def _pool_row(name: str, pool: pools.Pool) -> list[str]:
    if pool.problem:
        return [name, pool.directory, "-", "-", f"it {pool.problem}"]
    sizes = map(quantity.format_bytes, (pool.size_bytes, pool.free_bytes))
    return [name, pool.directory, *sizes, "ready" if pool.free_bytes else "full"]


def _add_offer(section: Section, offer: replication.Offer) -> None:
    """Add whether the node takes copies of replicated volumes, and the copies on its disk that no record
    names."""
    if offer.refusal:
        section.add("Takes No Copies", offer.refusal)
    else:
        section.add("Room for Copies", quantity.format_bytes(offer.free_bytes))
    if offer.unknown:
        section.add_lines("Unknown Copies", offer.unknown)
    if offer.set_aside:
        section.add_lines("Copies Set Aside", offer.set_aside)


def _add_system_info(section: Section, info: core_pb2.NodeSystemInfo) -> None:
    section.add_if_set("Machine ID", info.machine_id)
    section.add_if_set(
        "Operating System", "/".join(part for part in (info.operating_system, info.architecture) if part)
    )
    section.add_if_set("OS Image", info.os_image)
    section.add_if_set("Kernel Version", info.kernel_version)
    section.add_if_set("Container Runtime Version", info.container_runtime_version)
    section.add_if_set("Kubelet Version", info.kubelet_version)


def percentage(part: int, whole: int) -> str:
    """Return `25%`, or `-` if `whole` is 0."""
    return f"{100 * part // whole}%" if whole else "-"


def _add_pods(section: Section, pods: Sequence[core_pb2.Pod], node: core_pb2.Node, now: float) -> None:
    allocatable = node_resources(node)
    rows = []
    for pod in sorted(pods, key=lambda pod: (pod.metadata.namespace, pod.metadata.name)):
        # While a pod is resized, the larger of its old and new requests counts.
        requested = cpu_and_memory_requests(on_its_node(pod))
        rows.append(
            [
                pod.metadata.namespace,
                pod.metadata.name,
                _cpu(requested, allocatable),
                _memory(requested, allocatable),
                age(pod.metadata.creation_timestamp, now),
            ]
        )
    header = ["Namespace", "Name", "CPU Requests", "Memory Requests", "Age"]
    section.add_table(f"Pods ({len(rows)})", header, rows)
    total = total_requests(pods)
    section = section.add_section("Requested by Pods")
    section.add("cpu", _cpu(total, allocatable))
    section.add("memory", _memory(total, allocatable))


def _cpu(requested: Resources, allocatable: Resources) -> str:
    return f"{requested.cpu_millis}m ({percentage(requested.cpu_millis, allocatable.cpu_millis)})"


def _memory(requested: Resources, allocatable: Resources) -> str:
    text = quantity.format_bytes(requested.memory_bytes)
    return f"{text} ({percentage(requested.memory_bytes, allocatable.memory_bytes)})"
