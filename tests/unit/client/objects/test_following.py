"""Following an object outlasts a short outage of the apiservers, but not a long one."""

import asyncio

import pytest

from h9s.client.objects.following import follow
from h9s.errors import TimeoutExpiredError
from h9s.testing.fake_api import FakeApi
from tests.builders.pods import pod
from tests.unit.client.virtual import new_client, virtual


async def followed_into_an_outage(api, client):
    created = await client.create(pod("web"))
    for server in api.servers:
        api.kill(server)
    return asyncio.create_task(follow(client, created, lambda each: "done" in each.metadata.labels))


@virtual
async def test_a_change_during_an_outage_of_a_minute_is_seen():
    api = FakeApi()
    async with new_client(api) as client:
        following = await followed_into_an_outage(api, client)
        await asyncio.sleep(60)
        api.objects.put(pod("web", labels={"done": "yes"}))
        for server in api.servers:
            api.restart(server)
        assert (await following).metadata.labels == {"done": "yes"}


@virtual
async def test_an_outage_of_more_than_two_minutes_is_an_error():
    api = FakeApi()
    async with new_client(api) as client:
        following = await followed_into_an_outage(api, client)
        with pytest.raises(TimeoutExpiredError):
            await following
        assert 120 < asyncio.get_running_loop().time() < 180
