"""Decides how large a replicated volume is to be. Pure."""

from __future__ import annotations

from typing import NamedTuple

from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.volumes import replication, storage
from h9s.controllers.replication.observed import ObservedVolume
from h9s.placement.volume_matching import requested_bytes
from h9s.syntax.quantity import byte_count, format_bytes

#: A volume that fills up doubles, but grows by no more than this at a time.
_LARGEST_STEP = 20 << 30
#: It grows by at least this much.
_SMALLEST_STEP = 32 << 20
#: Pairs of an initial size and the room that must be left on the nodes afterwards. A new volume that grows by
#: itself gets the first size that leaves this room. A large initial size helps a program that allocates a
#: gigabyte or two at once, but further volumes must still fit.
_FIRST_SIZES = ((4 << 30, 200 << 30), (2 << 30, 20 << 30))
#: The default size of a stack's volume. A smaller request is deliberate, and gets no larger initial size.
_USUAL_BYTES = 1 << 30


class Size(NamedTuple):
    """The size of a volume's copies. `obstacle` says why it is less than what is wanted."""

    size_bytes: int
    obstacle: str = ""


def next_size(observed: ObservedVolume) -> Size:
    """Return the size that the copies should have. It never shrinks, and rises only if the nodes of the
    current copies have room.

    A volume grows when its claim requests more. With `auto_grow`, it also grows by itself: when it is full,
    or when an annotation of the claim asks for room in advance.
    """
    record, claim = observed.record, observed.claim
    size = record.spec.size_bytes
    if claim is None:
        return Size(size)
    wanted = replication.volume_bytes(requested_bytes(claim))
    is_full = _is_full(record)
    in_advance = storage.needed_bytes(claim) if record.spec.auto_grow else 0
    if wanted <= size and in_advance <= size and not is_full:
        return Size(max(size, _first_size(observed)))
    if not _may_expand(observed):
        return Size(size, f"{replication.CANNOT_GROW}: its class does not set `allowVolumeExpansion: true`")
    offers = {
        name: replication.offer_of(observed.nodes[name], record.spec.pool)
        for name in replication.current_nodes(record)
        if name in observed.nodes
    }
    # The request is met already, so the volume wants to grow by itself.
    if wanted <= size:
        if observed.has_quota:
            why = "a quota counts only what its claim requests, so increase the request"
            return Size(size, f"{replication.CANNOT_GROW} automatically: {why}")
        if (limit := _limit(observed)) <= size:
            return Size(
                size,
                f"{replication.CANNOT_GROW} automatically: it has reached its limit of {format_bytes(limit)}",
            )
        step = min(size, _LARGEST_STEP, *(_share(observed, *each) for each in offers.items()))
        wanted = replication.volume_bytes(min(size + max(step, _SMALLEST_STEP, in_advance - size), limit))
    for name, offer in offers.items():
        if why := offer.growth_obstacle(wanted - size):
            return Size(size, f"{replication.CANNOT_GROW} to {format_bytes(wanted)} on {name}: {why}")
    return Size(wanted)


def _is_full(record: ReplicatedVolume) -> bool:
    """Return whether a volume that grows by itself was reported full at its current size."""
    size = record.spec.size_bytes
    return record.spec.auto_grow and any(each.report.full_at_bytes == size for each in record.status.copies)


def _may_expand(observed: ObservedVolume) -> bool:
    """Return whether the volume's class allows growth. A class that no longer exists has no name here, and
    does not forbid it."""
    return not observed.storage_class.metadata.name or observed.storage_class.allow_volume_expansion


def _limit(observed: ObservedVolume) -> int:
    """Return the size up to which the volume may grow by itself."""
    own = observed.claim.spec.resources.limits.get("storage") if observed.claim is not None else ""
    return min(map(byte_count, (own or str(replication.LARGEST_BYTES), *observed.limits)))


def _share(observed: ObservedVolume, node: str, offer: replication.Offer) -> int:
    """Return how much of the node's free space the volume may take.

    A node's offer does not yet show what other growing volumes are about to take, and a volume cannot shrink
    again. So the first growing volume gets 1/2, the second 1/6, the third 1/12 and so on, which never add up
    to more than the whole.
    """
    growing = 1 + sum(
        _is_full(each) or each.spec.size_bytes > each.status.size_bytes
        for each in observed.others
        if each.spec.pool == offer.pool and replication.copy_on(each, node) is not None
    )
    return offer.free_bytes // (growing * (growing + 1))


def _first_size(observed: ObservedVolume) -> int:
    """Return the initial size from `_FIRST_SIZES` for a volume whose copies are not placed yet, or 0 if the
    volume just gets what its claim requests."""
    spec, status = observed.record.spec, observed.record.status
    if status.copies or status.formatted or spec.size_bytes < _USUAL_BYTES:
        return 0
    if not spec.auto_grow or observed.has_quota or not _may_expand(observed):
        return 0
    rooms = {name: replication.offer_of(node, spec.pool).free_bytes for name, node in observed.nodes.items()}
    primary_room = rooms.pop(spec.node_name, 0)
    # The second copy needs room too, unless no other node offers any.
    room = min(primary_room, max(rooms.values(), default=0) or primary_room)
    new_volumes = 1 + sum(
        each.spec.pool == spec.pool and not each.status.formatted for each in observed.others
    )
    for size, rest in _FIRST_SIZES:
        if room - new_volumes * size >= rest and size <= _limit(observed):
            return size
    return 0
