"""A replicated volume gets a copy where its pods find their devices."""

from __future__ import annotations

from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.nodes import device_files
from h9s.controllers.replication.observed import ObservedVolume
from h9s.controllers.replication.placement import suits_pods
from tests.builders.nodes import node
from tests.builders.pods import pod


def test_a_node_without_the_device_does_not_suit_the_pods():
    nodes = {name: node(name) for name in ("with", "without", "old")}
    nodes["with"].metadata.annotations[device_files.PRESENT] = "/dev/ttyUSB0"
    nodes["without"].metadata.annotations[device_files.PRESENT] = ""
    user = pod("hub")
    user.metadata.annotations[device_files.NEEDED] = "/dev/ttyUSB0"
    observed = ObservedVolume(ReplicatedVolume(), nodes, pods=(user,))
    assert [name for name in nodes if suits_pods(observed, name)] == ["with", "old"]
