"""Endpoints that come and go while HAProxy runs, and between its configurations."""

from __future__ import annotations

import asyncio
from functools import partial

from h9s._pb import networking_pb2
from h9s.testing.fake_api import FakeApi
from tests.builders.ingress import ingress, path, rule
from tests.builders.services import endpoint, endpoint_slice, service
from tests.unit.client.virtual import new_client, until, virtual
from tests.unit.ingress.worlds import ingress_machine

WEB = "default:web:80"
#: Long enough for a change to be taken up, much shorter than the time between two configurations.
SHORTLY = 0.1


def site(name="site", to="web"):
    return ingress(name, rule(f"{name}.example", path(to=to)))


def slice_of(*numbers):
    return endpoint_slice(*(endpoint(f"10.0.0.{number}") for number in numbers))


def shown(*numbers):
    return sorted(f"10.0.0.{number}:8080" for number in numbers)


@virtual
async def test_a_backend_that_is_removed_and_added_again_has_its_current_endpoints():
    api = FakeApi()
    client = new_client(api)
    for one in (service(), service("other"), slice_of(5), site()):
        await client.create(one)
    async with ingress_machine(api, "n1") as balancer:
        await until(lambda: balancer.addresses(WEB) == shown(5))
        await client.update(slice_of(3, 5))
        await until(lambda: balancer.addresses(WEB) == shown(3, 5))
        await asyncio.sleep(2)
        # From this configuration on the next has to wait.
        await client.create(site("more", to="other"))
        await asyncio.sleep(SHORTLY)
        await client.delete(networking_pb2.Ingress, "site")
        await asyncio.sleep(SHORTLY)
        await client.create(site())
        await client.update(slice_of(3, 4))
        await until(lambda: balancer.addresses(WEB) == shown(3, 4))
        await asyncio.sleep(5)
        assert balancer.addresses(WEB) == shown(3, 4)


@virtual
async def test_endpoints_that_are_added_before_a_reload_are_part_of_it():
    api = FakeApi()
    client = new_client(api)
    old, new = range(10, 18), range(20, 28)
    for one in (service(), service("other"), slice_of(*old), site()):
        await client.create(one)
    async with ingress_machine(api, "n1") as balancer:
        await until(lambda: balancer.addresses(WEB) == shown(*old))
        await asyncio.sleep(2)
        await client.create(site("more", to="other"))
        await asyncio.sleep(SHORTLY)
        # All places are taken, so these need new ones.
        await client.update(slice_of(*new))
        await asyncio.sleep(SHORTLY)
        await client.update(slice_of(*new, 30))
        await until(lambda: balancer.addresses(WEB) == shown(*new, 30))


def leads_to(balancer, number):
    return balancer.addresses(WEB) == shown(number)


@virtual
async def test_the_configuration_on_disk_has_the_latest_endpoints():
    api = FakeApi()
    client = new_client(api)
    for one in (service(), slice_of(5), site()):
        await client.create(one)
    async with ingress_machine(api, "n1") as balancer:
        await until(lambda: balancer.addresses(WEB) == shown(5))
        for number in range(6, 10):
            await client.update(slice_of(number))
            await until(partial(leads_to, balancer, number))
        await asyncio.sleep(1)
        assert balancer.configurations == 1
        assert sorted(balancer.on_disk[WEB].values()) == shown(9)


@virtual
async def test_an_haproxy_that_cannot_start_does_not_delay_the_end_of_pods():
    api = FakeApi()
    client = new_client(api)
    for one in (service(), site()):
        await client.create(one)
    revision = int((await client.create(slice_of(5))).metadata.resource_version)
    async with ingress_machine(api, "n1") as balancer:
        balancer.refusal, balancer.is_serving = "port 80 is taken", False
        await until(lambda: balancer.applied_revision >= revision)
        assert not balancer.configurations


@virtual
async def test_an_haproxy_that_is_still_starting_does_not_delay_the_end_of_pods():
    api = FakeApi()
    client = new_client(api)
    for one in (service(), site()):
        await client.create(one)
    revision = int((await client.create(slice_of(5))).metadata.resource_version)
    async with ingress_machine(api, "n1") as balancer:
        balancer.is_serving = False
        balancer.may_start.clear()
        await until(lambda: balancer.applied_revision >= revision)
        assert not balancer.configurations


@virtual
async def test_a_refused_change_that_is_taken_back_ends_the_problem():
    api = FakeApi()
    client = new_client(api)
    await client.create(service())
    async with ingress_machine(api, "n1") as balancer:
        await until(lambda: balancer.configurations == 1)
        balancer.refusal = "rejected"
        await client.create(site())
        await asyncio.sleep(2)
        balancer.refusal = ""
        await client.delete(networking_pb2.Ingress, "site")
        await until(lambda: balancer.configurations == 2)
