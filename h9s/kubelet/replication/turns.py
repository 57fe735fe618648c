"""Says which resyncs and comparisons have to wait, so that each node takes part in one at a time. Pure.

All nodes put them into the same order, from the reports in the records, and each goes ahead unless an earlier
one occupies either of its nodes. Only the node that sets the pace holds one back: the target of a resync, or
the primary that compares. Nothing is granted or held, so nothing can deadlock. While two nodes see different
reports, two may run at once, or none.

Resyncs come before comparisons, and then the one with the least left comes first. For a part of each minute
the order is a lottery instead. So none starves, not even behind one whose howbelet is gone.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.volumes.replication import copy_on, current_nodes
from h9s.kubelet.replication.observed import FEEDING, RESYNCING, Device

#: So little is not worth a pause, and the next one begins while it ends.
_TRIFLE_BYTES = 4 << 20
_ROUND_SECONDS, _LOTTERY_SECONDS = 60, 15
_COMPARE_SECONDS = 7 * 24 * 3600
#: The kinds of work, the most urgent first.
_RESYNC, _COMPARISON, _ROUTINE = range(3)


class _Work(NamedTuple):
    kind: int
    bytes_left: int
    volume: str
    nodes: frozenset[str]
    #: Whether the node that asks sets its pace.
    is_own: bool


def is_comparison_due(record: ReplicatedVolume, now: int) -> bool:
    """Return whether a person has asked for one, or the last is a week old."""
    last = record.status.comparison
    age = now - (last.time.seconds or record.metadata.creation_timestamp.seconds)
    return last.requested or age > _COMPARE_SECONDS


def waiting(
    records: Iterable[ReplicatedVolume], node: str, devices: Mapping[int, Device], now: int
) -> set[str]:
    """Return the volumes that this node holds back. `devices`: its own, by port. `now`: the wall clock's
    seconds."""
    found = sorted(filter(None, (_work_of(each, node, devices, now) for each in records)))
    number, second = divmod(now, _ROUND_SECONDS)
    if second < _LOTTERY_SECONDS:
        found.sort(
            key=lambda each: (
                each.kind == _ROUTINE,
                hashlib.sha256(f"{number} {each.volume}".encode()).digest(),
            )
        )
    occupied, held_back = set[str](), set()
    for each in found:
        if occupied.isdisjoint(each.nodes):
            occupied |= each.nodes
        elif each.is_own:
            held_back.add(each.volume)
    return held_back


def _work_of(record: ReplicatedVolume, node: str, devices: Mapping[int, Device], now: int) -> _Work | None:
    status, size = record.status, record.spec.size_bytes
    primary, reports = copy_on(record, status.primary), [each.report for each in status.copies]
    if primary is None or len(reports) < 2 or status.restored:
        return None
    device = devices.get(record.spec.port, Device()) if copy_on(record, node) is not None else None
    # Both ends of other nodes' work must agree, since the last report of a lost node stays.
    states = {each.connection for each in reports} if device is None else {device.connection}
    is_own = device is not None and device.connection in RESYNCING
    if states == {"Connected"}:
        is_own = status.primary == node
        is_possible = (
            primary.report.mounted and not primary.report.problem and len(current_nodes(record)) == 2
        )
        if not (is_possible and (status.comparison.requested or (is_own and is_comparison_due(record, now)))):
            return None
        kind, left = _COMPARISON if status.comparison.requested else _ROUTINE, size
    elif states <= {"VerifyS", "VerifyT"}:
        kind, left = _COMPARISON, size * (100 - primary.report.percent_done) // 100
    elif states <= {*RESYNCING, *FEEDING}:
        # An older howbelet does not report what is left.
        known = size if device is None else device.out_of_sync_bytes
        kind, left = _RESYNC, max(each.bytes_left for each in reports) or known
        if min(left, known) <= _TRIFLE_BYTES:
            return None
    else:
        return None
    nodes = frozenset(each.node_name for each in status.copies)
    return _Work(kind, left, record.metadata.name, nodes, is_own)
