"""Nodes."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from h9s._pb import core_pb2
from h9s.api.volumes import pools
from tests.builders.metadata import START, meta


def node(
    name: str = "n1",
    *,
    ready: str = "",
    conditions: Mapping[str, str] | None = None,
    addresses: Mapping[str, str] | None = None,
    allocatable: Mapping[str, str] | None = None,
    features: Iterable[str] = (),
    version: str = "",
    spec: Mapping[str, Any] | None = None,
    **metadata: Any,
) -> core_pb2.Node:
    """Return a node that has only what the arguments ask for.

    `ready` is the status of the condition Ready: "True", "False" or "Unknown". `conditions` and `addresses`
    map types to statuses and to addresses, and `spec` holds the fields of the spec. Further keywords, such as
    `uid` or `labels`, go to `meta`.
    """
    made = core_pb2.Node(metadata=meta(name, **metadata))
    if spec is not None:
        made.spec.CopyFrom(core_pb2.NodeSpec(**spec))
    if ready:
        made.status.conditions.add(type="Ready", status=ready)
    for kind, status in (conditions or {}).items():
        made.status.conditions.add(type=kind, status=status)
    for kind, address in (addresses or {}).items():
        made.status.addresses.add(type=kind, address=address)
    if allocatable:
        made.status.allocatable.update(allocatable)
    if features:
        made.status.declared_features.extend(features)
    if version:
        made.status.node_info.kubelet_version = version
    return made


def ready_node(name: str = "n1") -> core_pb2.Node:
    """Return a node that is ready, and has no other status."""
    return node(name, ready="True")


def node_at(name: str, address: str, *, ready: bool = True) -> core_pb2.Node:
    """Return a node with an internal address. If it is not ready, its heartbeats have stopped."""
    return node(name, addresses={"InternalIP": address}, ready="True" if ready else "Unknown")


def reported_node(name: str = "n1", *, ready: str = "True", unschedulable: bool = False) -> core_pb2.Node:
    """Return a node with the status that its howbelet has reported. It is two hours old at START."""
    resources = {"cpu": "2", "memory": "4Gi", "pods": "110"}
    made = node(
        name,
        ready=ready,
        addresses={"InternalIP": "10.0.0.5"},
        allocatable=resources,
        version="0.1.0",
        spec={"unschedulable": unschedulable},
        uid=f"uid-{name}",
        created=START - 7200,
    )
    status = made.status
    status.capacity.update(resources)
    status.conditions[0].reason = "KubeletReady"
    status.daemon_endpoints.kubelet_endpoint.port = 7460
    status.node_info.container_runtime_version = "docker://20.10"
    status.node_info.os_image, status.node_info.kernel_version = "Debian", "6.1"
    return made


def with_pool(
    made: core_pb2.Node, name: str, *, free_bytes: int = 1 << 40, problem: str = ""
) -> core_pb2.Node:
    """Give the node one pool, in place, and return it."""
    made.status.declared_features.append(pools.NODE_FEATURE)
    own = {name: pools.Pool(f"/mnt/{name}/h9s", problem, free_bytes, 1 << 41)}
    made.metadata.annotations[pools.NODE_POOLS] = pools.annotation(own)
    return made
