"""Of a client's informers only one gets frequent bookmarks, and it finds a hanging server for all."""

import asyncio
from contextlib import aclosing

import pytest

from h9s.client.retry import DEFAULT_POLICY
from h9s.testing.fake_api import FakeApi
from tests.builders.pods import pod
from tests.unit.client.virtual import Following, new_client, virtual


class RecordingApi(FakeApi):
    """Knows the open watches: their server, and whether they have asked for rare bookmarks."""

    def __init__(self):
        super().__init__()
        self.watches = []

    async def stream(self, server, method, request):
        self.watches.append(watch := (server, request.min_bookmark_interval_ms > 0))
        try:
            async with aclosing(super().stream(server, method, request)) as responses:
                async for response in responses:
                    yield response
        finally:
            self.watches.remove(watch)

    def rare(self):
        return sorted(is_rare for _, is_rare in self.watches)


@pytest.mark.parametrize("fault", ["hang", "kill"])
@pytest.mark.parametrize("first_ends", [False, True])
@virtual
async def test_all_informers_leave_a_failed_server_as_soon_as_a_single_one_would(fault, first_ends):
    api = RecordingApi()
    async with (
        new_client(api) as client,
        Following(client) as first,
        Following(client) as second,
        Following(client) as third,
    ):
        await asyncio.sleep(100)
        assert api.rare() == [False, True, True]
        if first_ends:
            first.task.cancel()
            await asyncio.sleep(0.1)
            assert api.rare() == [False, True]
        before = api.rare()
        getattr(api, fault)(api.watches[0][0])
        api.objects.put(pod("new"))
        api.notify()
        await asyncio.sleep(DEFAULT_POLICY.liveness + 0.1)
        assert second.changes == third.changes == [(None, ("new", {}))]
        assert api.rare() == before
    assert not api.watches


@virtual
async def test_an_informer_can_keep_frequent_bookmarks():
    api = RecordingApi()
    async with new_client(api) as client, Following(client), Following(client, rare_bookmarks=False):
        await asyncio.sleep(1)
        assert api.rare() == [False, False]
