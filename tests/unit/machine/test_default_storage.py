"""`h9s server --default-storage`."""

import asyncio

import pytest

from h9s._pb.volumes_pb2 import StorageClass
from h9s.api.objects import from_any
from h9s.api.volumes import storage
from h9s.controllers.volumes.classes import decide, local_path_class, replicated_class
from h9s.machine.default_storage import apply_once
from h9s.machine_parts.layout import Layout
from h9s.presentation.columns.volumes import is_default
from h9s.testing.fake_api import FakeApi
from tests.unit.client.virtual import new_client, virtual


@virtual
async def test_each_server_applies_its_choice_once_when_the_cluster_can(tmp_path_factory):
    async def defaults():
        return [each.metadata.name for each in (await client.list(StorageClass)).items if is_default(each)]

    client = new_client(FakeApi())
    first, second = (Layout(state=tmp_path_factory.mktemp("state")) for _ in range(2))
    await client.create(local_path_class())
    applying = asyncio.create_task(apply_once(client, "replicated", first))
    await asyncio.wait([applying], timeout=10)
    assert await defaults() == ["local-path"]
    await client.create(replicated_class())
    await applying
    assert await defaults() == ["replicated"]
    await apply_once(client, "local-path", second)
    await apply_once(client, "replicated", first)
    assert await defaults() == ["local-path"]


@pytest.mark.parametrize("marked", ["true", "false"])
def test_local_path_comes_back_as_the_default_unless_replicated_is(marked):
    replicated = replicated_class()
    replicated.metadata.annotations[storage.IS_DEFAULT_CLASS] = marked
    (creation,) = decide("local-path", [replicated]).operations
    assert (storage.IS_DEFAULT_CLASS in from_any(creation.object).metadata.annotations) == (marked == "false")
