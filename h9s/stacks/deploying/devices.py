"""Warns of services that would wait, because no machine has their devices."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from h9s._pb.core_pb2 import Node
from h9s.api.kinds import ApiObject
from h9s.api.nodes import device_files
from h9s.errors import ForbiddenError
from h9s.placement import node_affinity
from h9s.stacks.members import Workload, service_of

if TYPE_CHECKING:
    from h9s.client.client import Client


async def missing_devices(client: Client, objects: Sequence[ApiObject]) -> list[str]:
    """Return a warning for each service whose devices are on none of the nodes that it may run on."""
    workloads = [each for each in objects if isinstance(each, Workload) and _needs(each)]
    if not workloads:
        return []
    try:
        nodes = (await client.list(Node)).items
    except ForbiddenError:
        # The pods still wait for a node with their devices, and their status says so.
        return []
    warnings = []
    for workload in workloads:
        allowed = [node for node in nodes if node_affinity.matches(workload.spec.template.spec, node)]
        lacks = [device_files.missing(_needs(workload), device_files.present_on(node)) for node in allowed]
        if lacks and all(lacks):
            fewest = min(lacks, key=len)
            warnings.append(
                f"service {service_of(workload)} cannot start, because no machine that it may run on has"
                f" {' and '.join(_needs(workload))}: plug in {' and '.join(fewest)}, or remove"
                " that from `devices`"
            )
    return warnings


def _needs(workload: Workload) -> tuple[str, ...]:
    return device_files.needed_by(workload.spec.template.metadata.annotations)
