"""A replicated volume whose primary is on a node that is given up for its paths."""

from __future__ import annotations

from dataclasses import replace

import pytest

from h9s.api import conditions
from h9s.api.cluster.components import BAD_NETWORK
from h9s.controllers.replication import copies
from h9s.controllers.replication.observed import ObservedVolume
from h9s.controllers.replication.summary import summary
from tests.builders.nodes import node
from tests.builders.pods import pod
from tests.builders.replicated_volumes import connected_record


def decided(memory="1Gi", **peer_spec):
    """Return the successor that the controller names, and what it then says about the volume."""
    sick = node("n1", ready="False")
    ready = conditions.get(sick.status.conditions, "Ready")
    assert ready is not None
    ready.reason = BAD_NETWORK
    nodes = {"n1": sick, "n2": node("n2", ready="True", allocatable={"memory": "2Gi"}, spec=peer_spec)}
    user = pod("db", node="n1")
    user.metadata.owner_references.add(kind="StatefulSet", name="db", uid="db", controller=True)
    user.spec.containers[0].resources.requests["memory"] = memory
    observed = ObservedVolume(connected_record(), nodes, (user,))
    record = copies.next_record(observed)
    return record.status.successor, summary(replace(observed, record=record))


def test_the_peer_is_to_take_over_and_the_volume_is_not_called_replicated():
    successor, said = decided()
    assert (successor, said.phase) == ("n2", "Unavailable")
    assert said.message == "n2 is about to take over from n1"


@pytest.mark.parametrize("obstacle", [{"unschedulable": True}, {"memory": "3Gi"}])
def test_the_volume_stays_if_its_pods_could_not_run_on_the_peer(obstacle):
    successor, said = decided(**obstacle)
    assert (successor, said.phase) == ("", "Degraded")
    assert "the network of n1 is bad" in said.message
