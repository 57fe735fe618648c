"""Decides how large a replicated volume is to be. Pure."""

from __future__ import annotations

from typing import NamedTuple

from h9s.api import replication, storage
from h9s.controllers.replication.observed import ObservedVolume
from h9s.placement.volume_matching import requested_bytes
from h9s.syntax.quantity import byte_count, format_bytes

#: A volume that fills up doubles, but grows by no more than this at a time.
_LARGEST_STEP = 20 << 30
_SMALLEST_STEP = 32 << 20


class Size(NamedTuple):
    """`obstacle`: why it is less than what is wanted."""

    size_bytes: int
    obstacle: str = ""


def next_size(observed: ObservedVolume) -> Size:
    """The size of the copies. It never shrinks, and rises only if the nodes of the current ones have room."""
    record, claim = observed.record, observed.claim
    size = record.spec.size_bytes
    if claim is None:
        return Size(size)
    wanted = replication.volume_bytes(requested_bytes(claim))
    is_full = record.spec.auto_grow and any(
        each.report.full_at_bytes == size for each in record.status.copies
    )
    needed = storage.needed_bytes(claim) if record.spec.auto_grow else 0
    if wanted <= size and needed <= size and not is_full:
        return Size(size)
    if observed.storage_class.metadata.name and not observed.storage_class.allow_volume_expansion:
        return Size(size, f"{replication.CANNOT_GROW}: its class does not say `allowVolumeExpansion: true`")
    offers = {
        name: replication.offer_of(observed.nodes[name])
        for name in replication.current_nodes(record)
        if name in observed.nodes
    }
    if wanted <= size:
        if observed.has_quota:
            why = "a quota counts only what its claim requests, so raise that"
            return Size(size, f"{replication.CANNOT_GROW} by itself: {why}")
        own = claim.spec.resources.limits.get("storage") or str(replication.LARGEST_BYTES)
        limit = min(map(byte_count, (own, *observed.limits)))
        if limit <= size:
            return Size(
                size,
                f"{replication.CANNOT_GROW} by itself: it has reached its limit of {format_bytes(limit)}",
            )
        step = min(size, _LARGEST_STEP, *(offer.free_bytes // 2 for offer in offers.values()))
        wanted = replication.volume_bytes(min(size + max(step, _SMALLEST_STEP, needed - size), limit))
    for name, offer in offers.items():
        if why := offer.obstacle(wanted - size):
            return Size(size, f"{replication.CANNOT_GROW} to {format_bytes(wanted)} on {name}: {why}")
    return Size(wanted)
