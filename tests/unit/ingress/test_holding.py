"""When howbe-ingress tells HAProxy to hold requests."""

from __future__ import annotations

import asyncio

from h9s._pb.services_pb2 import EndpointSlice
from h9s.api.network.replacements import WAIT_SECONDS
from h9s.ingress.backends import WAITING
from h9s.testing.fake_api import FakeApi
from tests.builders.ingress import ingress, path, rule
from tests.builders.services import endpoint, endpoint_slice, notice, service
from tests.unit.client.virtual import new_client, until, virtual
from tests.unit.ingress.worlds import ingress_machine

WEB = "default:web:80"


async def cluster_with_site():
    api = FakeApi()
    client = new_client(api)
    site = ingress("site", rule("site.example", path(to="web")))
    for one in (service(), service("other"), endpoint_slice(endpoint("10.0.0.1")), site):
        await client.create(one)
    return api, client


def stopping(address):
    made = endpoint(address, ready=False)
    made.conditions.serving = made.conditions.terminating = True
    return made


@virtual
async def test_requests_are_held_instead_of_going_to_a_pod_that_stops_and_without_a_reload():
    api, client = await cluster_with_site()
    async with ingress_machine(api, "n1") as balancer:
        await until(lambda: balancer.addresses(WEB) == ["10.0.0.1:8080"])
        await client.create(notice())
        await client.update(endpoint_slice(stopping("10.0.0.1")))
        await until(lambda: list(balancer.backends[WEB]) == [WAITING])
        await client.update(endpoint_slice(endpoint("10.0.0.2")))
        await until(lambda: balancer.addresses(WEB) == ["10.0.0.2:8080"])
        assert balancer.configurations == 1


@virtual
async def test_holding_ends_with_the_notice():
    api, client = await cluster_with_site()
    await client.update(endpoint_slice())
    await client.create(notice())
    async with ingress_machine(api, "n1") as balancer:
        await until(lambda: WAITING in balancer.backends.get(WEB, ()))
        await client.delete(EndpointSlice, "web-waiting")
        await asyncio.sleep(1)
        assert balancer.backends[WEB] == {}


@virtual
async def test_holding_ends_in_time_although_nobody_removes_the_notice_and_is_not_stored():
    api, client = await cluster_with_site()
    async with ingress_machine(api, "n1") as balancer:
        await until(lambda: balancer.addresses(WEB))
        await client.create(notice())
        await client.update(endpoint_slice())
        await asyncio.sleep(5)
        # Neither a new configuration nor a change of the notice disturbs the wait.
        await client.create(ingress("more", rule("more.example", path(to="other"))))
        await client.update(notice("uid"))
        await asyncio.sleep(WAIT_SECONDS - 6)
        assert balancer.configurations == 2
        assert (list(balancer.backends[WEB]), balancer.on_disk[WEB]) == ([WAITING], {})
        await asyncio.sleep(2)
        assert balancer.backends[WEB] == {}
