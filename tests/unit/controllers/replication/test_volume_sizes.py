"""With what size a replicated volume begins, and how several share a disk when they grow."""

from __future__ import annotations

from dataclasses import replace

import pytest

from h9s._pb.core_pb2 import Node
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.volumes import replication
from h9s.controllers.replication.observed import ObservedVolume
from h9s.controllers.replication.sizes import next_size

GI = 1 << 30


def volume(*rooms: int, size: int = GI, **more) -> ObservedVolume:
    """A new one that grows by itself, for the first of some nodes with so many GiB of room."""
    record, claim = ReplicatedVolume(), PersistentVolumeClaim()
    record.spec.size_bytes, record.spec.auto_grow, record.spec.node_name = size, True, "n0"
    claim.spec.resources.requests["storage"] = str(size)
    nodes = {f"n{number}": Node() for number in range(len(rooms))}
    for node, room in zip(nodes.values(), rooms, strict=True):
        node.metadata.annotations[replication.NODE_OFFER] = replication.Offer("", room * GI).annotation()
    return ObservedVolume(record, nodes, claim=claim, **more)


def placed(observed: ObservedVolume, *, is_full: bool) -> ObservedVolume:
    status, size = observed.record.status, observed.record.spec.size_bytes
    status.formatted, status.size_bytes = True, size
    for name in observed.nodes:
        status.copies.add(node_name=name, state=replication.CURRENT).report.full_at_bytes = size * is_full
    return observed


@pytest.mark.parametrize(
    ("observed", "size"),
    [
        (volume(400, 400), 4 * GI),
        (volume(400, 5, 30), 2 * GI),
        (volume(30), 2 * GI),
        (volume(12, 400), GI),
        (volume(400, 400, limits=("3Gi",)), 2 * GI),
        (volume(400, 400, has_quota=True), GI),
        (volume(400, 400, size=GI // 8), GI // 8),
        (volume(400, 400, size=9 * GI), 9 * GI),
        (placed(volume(400, 400), is_full=False), GI),
    ],
)
def test_a_new_volume_begins_larger_where_there_is_room(observed, size):
    assert next_size(observed) == (size, "")


@pytest.mark.parametrize("room", [20, 22, 25, 30, 45, 210])
def test_twenty_new_volumes_fit_wherever_their_requests_do(room):
    """No offer shows any of them yet."""
    records: list[ReplicatedVolume] = []
    sizes = []
    for _ in range(20):
        observed = volume(room, room, others=tuple(records))
        records.append(observed.record)
        sizes.append(next_size(observed).size_bytes)
    assert sum(sizes) <= room * GI


def test_volumes_that_fill_up_together_ask_for_no_more_than_the_disk_has():
    full: list[ReplicatedVolume] = []
    steps = []
    for _ in range(10):
        observed = placed(volume(10, 50, size=8 * GI), is_full=True)
        steps.append(next_size(replace(observed, others=tuple(full))).size_bytes - 8 * GI)
        full.append(observed.record)
    assert steps[0] == 5 * GI
    assert min(steps) > 0
    assert sum(steps) <= 10 * GI
