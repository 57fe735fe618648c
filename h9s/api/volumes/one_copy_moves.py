"""Says beforehand when the move of a replicated volume leaves it with one current copy. Pure.

DRBD 8.4 connects exactly two nodes. So a third node can get the data only in the place of the second copy.
"""

from __future__ import annotations

from collections.abc import Iterable

from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.volumes import replication
from h9s.syntax.durations import human_duration
from h9s.syntax.quantity import format_bytes


def warning(group: Iterable[ReplicatedVolume], node: str) -> str:
    """Return what a person risks who moves these volumes to the node; "" if all keep their copies."""
    copied = []
    for record in group:
        has_two = len(replication.current_nodes(record)) == replication.COPY_COUNT
        if has_two and replication.copy_on(record, node) is None:
            copied.append(record)
    if not copied:
        return ""
    claims = ", ".join(sorted(each.spec.claim_name for each in copied))
    size = sum(each.spec.size_bytes for each in copied)
    rate = max(each.spec.resync_bytes_per_second for each in copied)
    duration = f", which takes at least {human_duration(max(size // rate, 1))}" if rate else ""
    primary = copied[0].status.primary
    return (
        f"{claims} will have only one current copy while {format_bytes(size)} is copied to {node}{duration}. "
        f"If {primary} fails in that time, there is no failover: the pods wait until it is back"
    )
