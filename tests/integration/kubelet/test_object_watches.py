"""Objects that pods refer to, read by name from a real apiserver with a node's certificate."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager

import pytest

from h9s._pb import config_pb2, core_pb2, meta_pb2
from h9s.client.caches.object_watches import ObjectWatches
from h9s.pki import ROLE_NODE
from tests.builders.configuration import config_map
from tests.integration.apiserver.serving import serving
from tests.waiting import until


def config_map_with(name, **data):
    return config_map(name, data=data)


def referring(name, *config_maps):
    """A pod of node n1, so that this node may read them."""
    container = core_pb2.Container(name="main", image="app:1")
    for wanted in config_maps:
        container.env_from.add().config_map_ref.name = wanted
    return core_pb2.Pod(
        metadata=meta_pb2.ObjectMeta(name=name, namespace="default"),
        spec=core_pb2.PodSpec(containers=[container], node_name="n1"),
    )


@asynccontextmanager
async def watching(cluster, admin, heard):
    await admin.create(core_pb2.Node(metadata=meta_pb2.ObjectMeta(name="n1")))
    async with cluster.client("n1", ROLE_NODE) as client:
        watches = ObjectWatches(client, node_name="n1", on_change=heard.append)
        running = asyncio.create_task(watches.run())
        try:
            yield watches
        finally:
            running.cancel()
            with pytest.raises(asyncio.CancelledError):
                await running


async def test_an_object_is_followed_from_before_it_exists_until_it_is_gone():
    heard: list[str] = []
    async with serving() as cluster, cluster.client() as admin, watching(cluster, admin, heard) as watches:
        await admin.create(referring("pod", "settings"))

        async def current():
            return await watches.get(config_pb2.ConfigMap, "default", "settings", user="u1")

        assert await current() is None
        stored = await admin.create(config_map_with("settings", a="1"))

        async def is_there():
            return await current() == stored

        await until(is_there)
        assert heard == ["u1"]
        stored.data["a"] = "2"
        stored = await admin.update(stored)
        await until(is_there)
        await admin.delete(config_pb2.ConfigMap, "settings")

        async def is_gone():
            return await current() is None

        await until(is_gone)
        assert heard == ["u1", "u1", "u1"]


async def test_users_share_an_object_and_only_they_are_told():
    heard: list[str] = []
    async with serving() as cluster, cluster.client() as admin, watching(cluster, admin, heard) as watches:
        await admin.create(referring("pod", "one", "two"))
        one = await admin.create(config_map_with("one"))
        two = await admin.create(config_map_with("two"))
        found = await asyncio.gather(
            *(watches.get(config_pb2.ConfigMap, "default", "one", user=user) for user in ("u1", "u2")),
            watches.get(config_pb2.ConfigMap, "default", "two", user="u2"),
        )
        assert found == [one, one, two]
        assert found[0] is found[1]
        watches.release("u1")
        one.data["x"] = "1"
        await admin.update(one)

        async def told():
            return heard == ["u2"]

        await until(told)
        watches.release("u2")
        # Nobody needs it: what is asked for next is read anew.
        await admin.delete(config_pb2.ConfigMap, "one")
        assert await watches.get(config_pb2.ConfigMap, "default", "one", user="u3") is None
        assert heard == ["u2"]
