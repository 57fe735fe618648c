"""What the status of an Ingress says where several machines serve it."""

from __future__ import annotations

import asyncio

from h9s._pb import networking_pb2
from h9s.testing.fake_api import FakeApi
from tests.builders.ingress import ingress, rule
from tests.builders.nodes import node_at
from tests.unit.client.virtual import new_client, virtual
from tests.unit.ingress.worlds import ingress_machine


async def settled(api: FakeApi) -> list[str]:
    """The addresses once nobody writes any more."""
    client = new_client(api, seed=9)
    await asyncio.sleep(5)
    before = await client.get(networking_pb2.Ingress, "site")
    await asyncio.sleep(5)
    after = await client.get(networking_pb2.Ingress, "site")
    assert after.metadata.resource_version == before.metadata.resource_version
    return [one.ip for one in after.status.load_balancer.ingress]


@virtual
async def test_machines_agree_on_addresses_from_the_command_line():
    api = FakeApi()
    client = new_client(api)
    for one in (node_at("n1", "10.0.0.1"), node_at("n2", "10.0.0.2"), ingress("site", rule("a.b"))):
        await client.create(one)
    async with ingress_machine(api, "n1", "192.0.2.1"), ingress_machine(api, "n2", "192.0.2.2", seed=3):
        assert await settled(api) == ["192.0.2.1", "192.0.2.2"]


@virtual
async def test_machines_agree_to_remove_addresses_of_nodes_that_are_not_ready():
    api = FakeApi()
    client = new_client(api)
    for one in (
        node_at("n1", "10.0.0.1", ready=False),
        node_at("n2", "10.0.0.2"),
        ingress("site", rule("a.b")),
    ):
        await client.create(one)
    async with ingress_machine(api, "n1"), ingress_machine(api, "n2", seed=3):
        assert await settled(api) == ["10.0.0.2"]


@virtual
async def test_new_addresses_replace_the_old_ones():
    api = FakeApi()
    client = new_client(api)
    for one in (node_at("n1", "10.0.0.1"), ingress("site", rule("a.b"))):
        await client.create(one)
    for seed, given in enumerate((["192.0.2.1"], ["192.0.2.9"], []), start=2):
        async with ingress_machine(api, "n1", *given, seed=seed):
            assert await settled(api) == (given or ["10.0.0.1"])
