"""A node reads the ConfigMaps and Secrets of its own pods, by name, and no others, in no way."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable
from typing import Any

import grpc
import grpc.aio
import pytest

from h9s import pki
from h9s._pb import api_pb2, api_pb2_grpc, config_pb2, core_pb2, history_pb2, history_pb2_grpc
from h9s.client import EventType, operations
from h9s.errors import ForbiddenError
from tests.builders.configuration import config_map, secret
from tests.builders.pods import pod
from tests.integration.apiserver.serving import Serving, serving

WORD = b"correct horse"


def word_config_map(name: str) -> config_pb2.ConfigMap:
    return config_map(name, data={"word": "x"})


def word_secret(name: str, ns: str = "default") -> config_pb2.Secret:
    return secret(name, ns, data={"word": WORD})


def user_of(name: str, *, node: str) -> core_pb2.Pod:
    wanted = pod(f"of-{name}", node=node)
    wanted.spec.containers[0].env_from.add().secret_ref.name = name
    wanted.spec.volumes.add(name="config").config_map.name = name
    return wanted


async def furnish(api: Serving) -> None:
    async with api.client() as admin:
        for name in ("own", "others", "nobodys"):
            await admin.commit(
                [operations.create(word_secret(name)), operations.create(word_config_map(name))]
            )
        await admin.create(user_of("own", node="n1"))
        await admin.create(user_of("others", node="n2"))


async def refused(call: Awaitable[object]) -> None:
    with pytest.raises(ForbiddenError):
        await call


async def _first_events(batches: AsyncIterator[Any]) -> Any:
    async for batch in batches:
        if batch.events:
            return batch
    raise AssertionError("the watch has ended")


async def test_what_a_pod_of_the_node_refers_to_is_read_and_nothing_else():
    async with serving() as api:
        await furnish(api)
        async with api.client("n1", pki.ROLE_NODE) as node:
            assert (await node.get(config_pb2.Secret, "own", "default")).data["word"] == WORD
            assert (await node.get(config_pb2.ConfigMap, "own", "default")).data["word"] == "x"
            for name in ("others", "nobodys", "missing"):
                await refused(node.get(config_pb2.Secret, name, "default"))
                await refused(node.get(config_pb2.ConfigMap, name, "default"))
                await refused(node.commit([operations.check(word_secret(name))]))
            await refused(node.get(config_pb2.Secret, "own", "h9s-system"))


async def test_lists_are_for_others():
    async with serving() as api:
        await furnish(api)
        async with api.client("n1", pki.ROLE_NODE) as node:
            for cls in (config_pb2.Secret, config_pb2.ConfigMap):
                await refused(node.list(cls, "default"))
                await refused(node.list(cls, "default", field_selector="metadata.name=own"))
        async with api.client("operator", pki.ROLE_COMPONENT) as component:
            assert len((await component.list(config_pb2.Secret, "default")).items) == 3


async def test_a_watch_needs_the_reference_too():
    async with serving() as api:
        await furnish(api)
        async with api.client("n1", pki.ROLE_NODE) as node:
            for name in ("others", ""):
                with pytest.raises(ForbiddenError):
                    await anext(node.watch(config_pb2.Secret, "default", name=name, after_revision=1))
            batch = await anext(node.watch(config_pb2.Secret, "default", name="own", after_revision=1))
            assert [event.object.data["word"] for event in batch.events] == [WORD]


async def test_a_watch_ends_where_the_reference_does():
    async with serving() as api:
        await furnish(api)
        async with api.client("n1", pki.ROLE_NODE) as node, api.client() as admin:
            watching = node.watch(config_pb2.Secret, "default", name="own", after_revision=1)
            await anext(watching)
            await admin.delete(core_pb2.Pod, "of-own", "default", grace_period_seconds=0)
            await admin.update(word_secret("own"))
            changed = word_secret("own")
            changed.data["word"] = b"other"
            await admin.update(changed)
            with pytest.raises(ForbiddenError):
                await _first_events(watching)


async def test_what_it_was_before_is_not_for_the_node():
    async with serving() as api:
        await furnish(api)
        async with api.client("n1", pki.ROLE_NODE) as node, api.client() as admin:
            then = int((await node.get(config_pb2.Secret, "own", "default")).metadata.resource_version)
            changed = word_secret("own")
            changed.data["word"] = b"other"
            await admin.update(changed)
            await refused(node.get(config_pb2.Secret, "own", "default", revision=then))
            key = operations.key_of(config_pb2.Secret, "own", "default")
            async with api.channel("n1", pki.ROLE_NODE) as channel:
                stub = api_pb2_grpc.ObjectsStub(channel)
                with pytest.raises(grpc.aio.AioRpcError, match="old versions"):
                    await stub.Get(api_pb2.GetRequest(key=key, at_ms=1_700_000_000_000))
                with pytest.raises(grpc.aio.AioRpcError, match="old versions"):
                    await stub.Watch(api_pb2.WatchRequest(key=key, previous=True)).read()
            watching = node.watch(config_pb2.Secret, "default", name="own", after_revision=1)
            batch = await _first_events(watching)
            assert [event.object.data["word"] for event in batch.events] == [b"other"]
            await watching.aclose()
            # A watch that is resumed hears that the object is gone, and no more.
            await admin.delete(config_pb2.Secret, "own", "default")
            watching = node.watch(config_pb2.Secret, "default", name="own", after_revision=1)
            batch = await _first_events(watching)
            assert [(event.type, dict(event.object.data)) for event in batch.events] == [
                (EventType.DELETED, {})
            ]
            # What comes later comes as to anybody.
            await admin.create(word_secret("own"))
            batch = await _first_events(watching)
            assert [event.object.data["word"] for event in batch.events] == [WORD]
            await watching.aclose()


async def test_whoever_reads_everything_does_not_get_them():
    async with serving() as api:
        await furnish(api)
        async with api.channel("n1", pki.ROLE_NODE) as channel:
            stub = history_pb2_grpc.HistoryStub(channel)
            told = await stub.Revisions(history_pb2.RevisionsRequest(partial_ok=True))
            kinds = {change.key.kind for revision in told.revisions for change in revision.changes}
            assert "Pod" in kinds
            assert not kinds & {"Secret", "ConfigMap", "JoinToken"}
            key = api_pb2.ObjectKey(kind="Secret", namespace="default", name="own")
            with pytest.raises(grpc.aio.AioRpcError, match="may not read old versions of secrets"):
                await stub.Revisions(history_pb2.RevisionsRequest(key=key, partial_ok=True))


async def test_the_history_shows_an_admin_what_was_stored():
    async with serving() as api:
        await furnish(api)
        async with api.channel() as channel:
            stub = history_pb2_grpc.HistoryStub(channel)
            key = api_pb2.ObjectKey(kind="Secret", namespace="default", name="own")
            told = await stub.Revisions(history_pb2.RevisionsRequest(key=key, partial_ok=True))
            ((change,),) = [revision.changes for revision in told.revisions]
            assert config_pb2.Secret.FromString(change.after.value.value).data["word"] == WORD
            found = await stub.Diff(history_pb2.DiffRequest(key=key, from_revision=1))
            (difference,) = found.differences
            assert config_pb2.Secret.FromString(difference.change.after.value.value).data["word"] == WORD
