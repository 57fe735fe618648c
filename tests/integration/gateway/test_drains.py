"""Drains through the gateway, of nodes that have copies of a replicated volume."""

from __future__ import annotations

import pytest

from h9s._pb.core_pb2 import Node
from h9s.client.objects.updates import change_status
from h9s.client.operations import create, update_status
from tests.builders.nodes import ready_node
from tests.builders.replicated_volumes import VOLUME, current_record

API = "/apis/h9s.io/v1"


@pytest.fixture
async def record(client):
    """The volume of the claim default/db. It is current on n1 and n2, and in use on n1."""
    made, nodes = current_record(), [ready_node("n1"), ready_node("n2")]
    await client.commit([*map(create, (*nodes, made, VOLUME)), *map(update_status, (*nodes, made))])
    return await client.get(type(made), made.metadata.name)


async def drain(https, **spec):
    return await https.post(f"{API}/drains", {"apiVersion": "h9s.io/v1", "kind": "Drain", "spec": spec})


async def test_a_node_is_drained_once_its_volumes_have_switched_over(https, client, record):
    status = (await drain(https, node="n1")).json["status"]
    assert (status["drained"], status["switching"]) == (False, "default/db")
    assert (await client.get(Node, "n1")).spec.unschedulable

    await change_status(client, record, lambda each: setattr(each.status, "primary", "n2"))
    status = (await drain(https, node="n1", pods=[])).json["status"]
    assert (status["drained"], status["switching"]) == (True, "")
    assert status["warnings"] == ["while n1 is off, these claims have one copy: default/db"]


async def test_the_last_usable_copy_is_in_the_plan_and_needs_its_option(https, record):
    await drain(https, node="n2")
    plan = (await https.get(f"{API}/plans/drain-n1")).json["status"]
    assert plan["atRisk"] == {"deleteEmptyDirData": [], "force": [], "allowLastCopy": ["default/db"]}
    refused = await drain(https, node="n1")
    assert refused.status == 400
    assert "a current copy of the claims default/db" in refused.json["message"]
    status = (await drain(https, node="n1", allowLastCopy=True)).json["status"]
    assert status["drained"]
    assert status["warnings"] == ["while n1 is off, these claims cannot be used: default/db"]


@pytest.mark.parametrize(
    ("spec", "code", "words"),
    [
        ({}, 422, "spec.node"),
        ({"node": "n9"}, 404, "n9"),
        ({"node": "n1", "pods": [1]}, 422, "list of uids"),
        ({"node": "n1", "force": "yes"}, 400, "true or false"),
    ],
)
async def test_a_wrong_request_cordons_nothing(https, client, record, spec, code, words):
    answer = await drain(https, **spec)
    assert answer.status == code
    assert words in answer.json["message"]
    assert not (await client.get(Node, "n1")).spec.unschedulable
