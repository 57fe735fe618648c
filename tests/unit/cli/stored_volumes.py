"""Puts volumes into the fake cluster, and plays the controllers that work on them."""

from __future__ import annotations

from typing import Any

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb.core_pb2 import Node
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.volumes_pb2 import StorageClass
from h9s.api.objects import from_object
from h9s.api.volumes import replication
from h9s.api.volumes.replication import Offer
from h9s.controllers.replication.observed import ObservedVolume
from h9s.controllers.replication.summary import summary
from h9s.controllers.volumes import local_path
from tests.builders.metadata import named
from tests.builders.volumes import bound_claim
from tests.unit.cli.fake_cluster import FakeCluster, FixedClock

_ROOMY = Offer(free_bytes=2**33)


def store(
    cluster: FakeCluster,
    record: ReplicatedVolume,
    ready: str = "n1 n2",
    *,
    ago: int = 3600,
    reason: str = "",
    offer: Offer = _ROOMY,
) -> None:
    """Store the record with the controller's phase, its claim `db`, and the local claim `notes` on n2.

    The readiness of the nodes last changed `ago` seconds ago. Those that are not ready have this `reason`.
    """
    now = Timestamp(seconds=int(FixedClock().wall()))
    nodes = {name: named(Node, name) for name in ("n1", "n2")}
    for name, node in nodes.items():
        node.status.conditions.add(type="Ready", status="True" if name in ready else "Unknown")
        node.status.conditions[0].reason = "" if name in ready else reason
        node.metadata.annotations[replication.NODE_OFFER] = offer.annotation()
        node.metadata.labels["kubernetes.io/hostname"] = name
        node.status.conditions[0].last_transition_time.seconds = now.seconds - ago
    phase, message, record.status.cannot_fail_over = summary(ObservedVolume(record, nodes, now=now))
    record.status.phase, record.status.message = phase, message
    db, notes = bound_claim("db", "replicated"), bound_claim("notes", "local-path")
    db.status.conditions.add(
        type="Replicated",
        status=str(phase == "Replicated"),
        reason=replication.shown_phase(record),
        message=message,
    )
    volume = local_path.new_volume(
        "pv-notes", notes, StorageClass(provisioner="rancher.io/local-path"), nodes["n2"], "/volumes"
    )
    volume.status.phase = "Bound"
    for each in (*nodes.values(), record, db, notes, volume):
        cluster.put(each)


def stored(cluster: FakeCluster, kind: str) -> list[Any]:
    return [from_object(each) for key, each in cluster.objects.objects.items() if key[1] == kind]


def ends(cluster: FakeCluster, kind: str, **status: Any) -> list[Any]:
    """Give the only object of a kind this status once it is watched. Return a list that then gets its
    spec."""
    specs: list[Any] = []

    def end() -> None:
        (order,) = stored(cluster, kind)
        specs.append(order.spec)
        order.status.CopyFrom(type(order.status)(**status))
        cluster.put(order)

    cluster.while_watched(end)
    return specs
