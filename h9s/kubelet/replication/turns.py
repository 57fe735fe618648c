"""Says which resyncs and comparisons have to wait, so that each node takes part in one at a time.

A *comparison* checks whether the two copies of a volume have the same content.

There is no coordinator and no lock, so nothing can deadlock. Each node decides for itself:

1. It reads from the records of all volumes which resyncs and comparisons run or want to run.
2. It sorts them. All nodes read the same records, so they get the same order.
3. It goes through that order. An entry may run unless an earlier one that runs uses either of its two nodes.
4. Of the entries that may not run, it holds back those whose pace it sets. The node that receives the
   data sets the pace of a resync, and the primary that of a comparison.

While two nodes see different reports, two entries may run at once, or none.

Resyncs come before comparisons, and then the one with the least left comes first. For a part of each minute
the order is a lottery instead. So none starves, not even behind one whose howbelet is gone.

The functions are pure.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from h9s._pb.replication_pb2 import ReplicatedVolume, VolumeCopy
from h9s.api.volumes.replication import COPY_COUNT, copy_on, current_nodes
from h9s.kubelet.replication.observed import FOLLOWS_PACE, SETS_PACE, Device

#: A resync with so little left is not worth a pause, and the next one begins while it ends.
_TRIFLE_BYTES = 4 << 20
#: The order is a lottery during the first `_LOTTERY_SECONDS` of each round.
_ROUND_SECONDS = 60
_LOTTERY_SECONDS = 15
_COMPARE_SECONDS = 7 * 24 * 3600
#: The kinds of work, the most urgent first. `_COMPARISON` is one that runs or that a person has asked for,
#: and `_ROUTINE` is a weekly one that has not begun.
_RESYNC, _COMPARISON, _ROUTINE = range(3)


class _Work(NamedTuple):
    """A resync or a comparison. The most urgent one sorts first."""

    kind: int
    bytes_left: int
    volume: str
    nodes: frozenset[str]
    #: Whether this node sets its pace.
    is_own: bool


def is_comparison_due(record: ReplicatedVolume, now: int) -> bool:
    """Return whether a person has asked for a comparison, or the last one is a week old."""
    last = record.status.comparison
    age = now - (last.time.seconds or record.metadata.creation_timestamp.seconds)
    return last.requested or age > _COMPARE_SECONDS


def waiting(
    records: Iterable[ReplicatedVolume], node: str, devices: Mapping[int, Device], now: int
) -> set[str]:
    """Return the names of the volumes that this node holds back.

    `devices` has the node's own devices by port, and `now` is the wall clock's time in seconds.
    """
    queue = sorted(filter(None, (_work_of(each, node, devices, now) for each in records)))
    round_number, second = divmod(now, _ROUND_SECONDS)
    if second < _LOTTERY_SECONDS:
        queue.sort(
            key=lambda each: (
                each.kind == _ROUTINE,
                hashlib.sha256(f"{round_number} {each.volume}".encode()).digest(),
            )
        )
    busy_nodes: set[str] = set()
    held_back: set[str] = set()
    for each in queue:
        if busy_nodes.isdisjoint(each.nodes):
            busy_nodes |= each.nodes
        elif each.is_own:
            held_back.add(each.volume)
    return held_back


def _work_of(record: ReplicatedVolume, node: str, devices: Mapping[int, Device], now: int) -> _Work | None:
    """Return the resync or comparison that a volume runs or waits for, as `node` sees it."""
    status = record.status
    primary = copy_on(record, status.primary)
    # A record that was restored from a backup says nothing reliable until its copies have reported again.
    if primary is None or len(status.copies) < COPY_COUNT or status.restored:
        return None
    # If this node has a copy, its own device says what the volume does. Otherwise, it takes the states that
    # both copies report, and the work counts only if they fit together. One report is not enough, because a
    # node that died in the middle of a resync would report that resync for ever.
    if copy_on(record, node) is not None:
        device = devices.get(record.spec.port, Device())
        states = {device.connection}
    else:
        device = None
        states = {each.report.connection for each in status.copies}
    name, nodes = record.metadata.name, frozenset(each.node_name for each in status.copies)
    sets_pace = device is not None and device.connection in SETS_PACE

    # DRBD's "Connected" means that neither a resync nor a comparison runs.
    if states == {"Connected"}:
        is_primary = status.primary == node
        kind = _awaited_comparison(record, primary, now, is_own=is_primary)
        return None if kind is None else _Work(kind, record.spec.size_bytes, name, nodes, is_primary)
    # These are the states of the two sides of a comparison that runs.
    if states <= {"VerifyS", "VerifyT"}:
        left = record.spec.size_bytes * (100 - primary.report.percent_done) // 100
        return _Work(_COMPARISON, left, name, nodes, sets_pace)
    # These groups include the states of a comparison, but that case has returned above.
    if states <= {*SETS_PACE, *FOLLOWS_PACE}:
        left = _left_to_resync(record, device)
        return _Work(_RESYNC, left, name, nodes, sets_pace) if left else None
    return None


def _awaited_comparison(
    record: ReplicatedVolume, primary: VolumeCopy, now: int, *, is_own: bool
) -> int | None:
    """Return the kind of the comparison that an idle volume waits for, or None if it waits for none."""
    if not primary.report.mounted or primary.report.problem or len(current_nodes(record)) != COPY_COUNT:
        return None
    if record.status.comparison.requested:
        return _COMPARISON
    # A routine comparison that has not begun holds up no other node.
    return _ROUTINE if is_own and is_comparison_due(record, now) else None


def _left_to_resync(record: ReplicatedVolume, device: Device | None) -> int:
    """Return how many bytes a resync has left, or 0 if they are too few to wait for."""
    # A node with a copy knows from its device how much is left. Any other knows only the volume's size.
    at_most = record.spec.size_bytes if device is None else device.out_of_sync_bytes
    # All nodes prefer the report, so that they agree on the order. It may be missing.
    left = max(each.report.bytes_left for each in record.status.copies) or at_most
    # The report may be out of date, so the resync also counts as almost done if the device says so.
    return left if min(left, at_most) > _TRIFLE_BYTES else 0
