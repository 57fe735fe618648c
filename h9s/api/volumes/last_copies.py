"""Which replicated volumes cannot do without a node. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from h9s._pb import core_pb2
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api import conditions
from h9s.api.cluster.components import READY
from h9s.api.volumes import replication

#: On a Node: "true" lets it be drained or deleted although it may have the last current copy of a volume.
ALLOW_LAST_COPY = "h9s.io/allow-last-copy"


def ready_names(nodes: Iterable[core_pb2.Node]) -> set[str]:
    """Return the names of the nodes that are ready."""
    return {node.metadata.name for node in nodes if conditions.is_true(node.status.conditions, READY)}


def has_data(record: ReplicatedVolume) -> bool:
    """Return whether the volume's copies may have data that somebody wants."""
    # A record from a backup may be older than the file system, so it counts as having data.
    return not record.spec.released and (record.status.formatted or record.status.restored)


def kept_on(records: Iterable[ReplicatedVolume], node: str) -> list[ReplicatedVolume]:
    """Return the volumes with data of which the node has a copy."""
    return [each for each in records if has_data(each) and replication.copy_on(each, node) is not None]


def can_do_without(record: ReplicatedVolume, node: str, usable: Collection[str]) -> bool:
    """Return whether another of the usable nodes has a copy that can be promoted.

    The state Current is not enough. A copy keeps that state if its node is lost or reboots while the peer is
    away too.
    """
    return not record.status.restored and any(
        replication.is_proven(each)
        for each in record.status.copies
        if each.node_name != node and each.node_name in usable
    )


def last_on(
    records: Iterable[ReplicatedVolume], node: str, nodes: Iterable[core_pb2.Node]
) -> list[ReplicatedVolume]:
    """Return the volumes whose pods could run nowhere if the node were drained.

    `records` are those of the volumes that have a copy on the node.
    """
    usable = ready_names(each for each in nodes if not each.spec.unschedulable)
    return [each for each in records if not can_do_without(each, node, usable)]


def claims_of(records: Iterable[ReplicatedVolume]) -> str:
    """Return the claims of these volumes as text for a message."""
    return ", ".join(sorted(f"{each.spec.claim_namespace}/{each.spec.claim_name}" for each in records))
