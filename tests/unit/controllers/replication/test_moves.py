"""When the move of a replicated volume gives up its second copy."""

from __future__ import annotations

from dataclasses import replace

import pytest

from h9s._pb.core_pb2 import Node
from h9s.api.volumes import replication
from h9s.controllers.replication import copies
from h9s.controllers.replication.observed import ObservedVolume
from tests.builders.nodes import node
from tests.builders.replicated_volumes import connected_record, resyncing_record


def machine(name: str, ready: str = "True") -> Node:
    made = node(name, ready=ready, addresses={"InternalIP": name})
    made.metadata.annotations[replication.NODE_OFFER] = replication.Offer(free_bytes=2**33).annotation()
    return made


def moving() -> ObservedVolume:
    """Return a volume on n1 and n2 that is to move to n3."""
    record = connected_record()
    record.spec.node_name = "n3"
    for each in record.status.copies:
        each.address = each.node_name
    return ObservedVolume(record, {name: machine(name) for name in ("n1", "n2", "n3")})


@pytest.mark.parametrize(("source", "current"), [("n1", ["n1", "n2"]), ("n3", ["n1", "n2"]), ("n4", ["n1"])])
def test_the_second_copy_stays_while_the_new_one_would_wait_for_another_resync(source, current):
    other = resyncing_record()
    other.status.phase = replication.DEGRADED
    other.status.primary = other.status.copies[0].node_name = source
    assert replication.current_nodes(copies.next_record(replace(moving(), others=(other,)))) == current


@pytest.mark.parametrize(("former", "seconds"), [("True", 20), ("Unknown", 600)])
def test_a_destination_that_is_lost_is_given_up_soon_if_the_former_node_is_there(former, seconds):
    record = copies.next_record(moving())
    record.status.link = replication.CLOSED
    record.status.copies[0].report.connection = "Unconnected"
    record = copies.next_record(replace(moving(), record=record))
    nodes = {"n1": machine("n1"), "n2": machine("n2", former), "n3": machine("n3", "Unknown")}
    assert copies.seconds_until_replacement(ObservedVolume(record, nodes)) == seconds
