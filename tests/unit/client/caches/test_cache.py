"""Several kinds at one revision, whatever happens to the watch."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator

from h9s._pb import api_pb2, apps_pb2, core_pb2, meta_pb2, rbac_pb2
from h9s.api.kinds import find_kind
from h9s.client import operations
from h9s.client.caches.cache import Cache
from h9s.client.informer import Index
from h9s.testing.fake_api import FakeApi
from tests.builders.pods import pod
from tests.unit.client.virtual import new_client, until, virtual


def replica_set(name: str) -> apps_pb2.ReplicaSet:
    return apps_pb2.ReplicaSet(metadata=meta_pb2.ObjectMeta(name=name, namespace="default"))


@contextlib.asynccontextmanager
async def cached(api: FakeApi, kinds=(core_pb2.Pod, apps_pb2.ReplicaSet)) -> AsyncIterator[Cache]:
    async with new_client(api) as client:
        cache = Cache(client, kinds)
        running = asyncio.create_task(cache.run())
        try:
            await cache.synced.wait()
            yield cache
        finally:
            running.cancel()
            await asyncio.gather(running, return_exceptions=True)


def put(api: FakeApi, *objects) -> None:
    for obj in objects:
        api.objects.put(obj)
    api.notify()


@virtual
async def test_existing_objects_are_known_after_sync():
    api = FakeApi()
    put(api, pod("a"), replica_set("web"))
    async with cached(api) as cache:
        assert [p.metadata.name for p in cache.of(core_pb2.Pod).items()] == ["a"]
        assert cache.of(apps_pb2.ReplicaSet).get("default", "web") is not None
        assert cache.revision == api.objects.revision


@virtual
async def test_handlers_get_the_old_and_the_new_object():
    api = FakeApi()
    seen: list[tuple[str, str]] = []

    def note(old: core_pb2.Pod | None, new: core_pb2.Pod | None) -> None:
        seen.append((old.metadata.labels["v"] if old else "", new.metadata.labels["v"] if new else ""))

    async with cached(api) as cache:
        cache.of(core_pb2.Pod).add_handler(note)
        put(api, pod("a", labels={"v": "1"}))
        put(api, pod("a", labels={"v": "2"}))
        api.objects.remove(pod("a"))
        api.notify()
        await until(lambda: len(seen) == 3)
    assert seen == [("", "1"), ("1", "2"), ("2", "")]


@virtual
async def test_changes_of_one_commit_appear_together():
    api = FakeApi()
    torn = []
    async with cached(api) as cache, new_client(api, seed=2) as writer:
        pods, sets = cache.of(core_pb2.Pod), cache.of(apps_pb2.ReplicaSet)

        async def look() -> None:
            while len(sets) < 20:
                if len(pods) != len(sets):
                    torn.append((len(pods), len(sets)))
                await asyncio.sleep(0.0001)

        looking = asyncio.create_task(look())
        for index in range(20):
            name = f"x{index}"
            await writer.commit([operations.create(pod(name)), operations.create(replica_set(name))])
        await looking
    assert torn == []


@virtual
async def test_other_kinds_are_ignored():
    api = FakeApi()
    async with cached(api) as cache:
        put(api, core_pb2.Node(metadata=meta_pb2.ObjectMeta(name="n1")), pod("a"))
        await cache.wait_for(api.objects.revision)
        assert len(cache.of(core_pb2.Pod)) == 1
        assert [collection.cls for collection in cache.collections] == [core_pb2.Pod, apps_pb2.ReplicaSet]


@virtual
async def test_a_broken_connection_loses_nothing():
    api = FakeApi()
    async with cached(api) as cache:
        for index in range(10):
            put(api, pod(f"p{index}"))
            if index == 5:
                api.kill("a:1")
        await until(lambda: len(cache.of(core_pb2.Pod)) == 10)


@virtual
async def test_after_a_compaction_it_relists_and_reports_the_differences():
    api = FakeApi()
    put(api, pod("stays"), pod("goes"), pod("changes", labels={"v": "1"}))
    changes = []

    def note(old: core_pb2.Pod | None, new: core_pb2.Pod | None) -> None:
        obj = new or old
        assert obj is not None
        changes.append((obj.metadata.name, old is not None, new is not None))

    async with cached(api) as cache:
        for server in api.servers:
            api.kill(server)
        api.objects.remove(pod("goes"))
        put(api, pod("changes", labels={"v": "2"}), pod("comes"))
        api.objects.compact()
        cache.of(core_pb2.Pod).add_handler(note)
        changes.clear()
        for server in api.servers:
            api.restart(server)
        await until(lambda: len(changes) == 3)
    assert sorted(changes) == [("changes", True, True), ("comes", False, True), ("goes", True, False)]


@virtual
async def test_wait_for_returns_when_the_revision_is_applied():
    api = FakeApi()
    async with cached(api) as cache, new_client(api, seed=2) as writer:
        response = await writer.commit([operations.create(pod("a"))])
        await cache.wait_for(response.revision)
        assert cache.of(core_pb2.Pod).get("default", "a") is not None


@virtual
async def test_wait_for_returns_when_the_cluster_was_restored_to_an_earlier_state():
    api = FakeApi()
    put(api, pod("a"), pod("b"))
    async with cached(api) as cache:
        waiting = asyncio.create_task(cache.wait_for(99))
        await asyncio.sleep(0.1)
        assert not waiting.done()
        restored = FakeApi()
        put(restored, pod("a"))
        api.objects = restored.objects
        for server in api.servers:
            api.break_connections(server)
        await asyncio.wait_for(waiting, 60)
        assert cache.revision == 1


@virtual
async def test_an_index_follows_its_collection():
    api = FakeApi()
    put(api, pod("a", labels={"app": "web"}), pod("b", labels={"app": "db"}))
    async with cached(api) as cache:
        index = Index(cache.of(core_pb2.Pod), lambda p: [p.metadata.labels["app"]])
        assert [p.metadata.name for p in index.get("web")] == ["a"]
        put(api, pod("b", labels={"app": "web"}))
        api.objects.remove(pod("a"))
        api.notify()
        await cache.wait_for(api.objects.revision)
        assert [p.metadata.name for p in index.get("web")] == ["b"]
        assert "db" not in index
        assert index.get("db") == []


@virtual
async def test_bookmarks_move_the_revision():
    api = FakeApi()
    async with cached(api) as cache, new_client(api, seed=2) as writer:
        event = core_pb2.Event(metadata=meta_pb2.ObjectMeta(name="e", namespace="default"))
        response = await writer.commit([operations.create(event)])
        assert isinstance(response, api_pb2.CommitResponse)
        await cache.wait_for(response.revision)


@virtual
async def test_a_failing_handler_does_not_affect_the_others(caplog):
    api = FakeApi()
    seen: list[str] = []

    def fail(old: core_pb2.Pod | None, new: core_pb2.Pod | None) -> None:
        raise ZeroDivisionError

    def values_of(obj: core_pb2.Pod) -> list[int]:
        return [int(obj.metadata.labels["n"])]

    put(api, pod("a", labels={"n": "1"}))
    async with cached(api) as cache:
        pods = cache.of(core_pb2.Pod)
        pods.add_handler(fail)
        index = Index(pods, values_of)
        pods.add_handler(lambda old, new: seen.append(new.metadata.labels["n"] if new else "gone"))
        put(api, pod("a", labels={"n": "not a number"}))
        await until(lambda: len(seen) == 2)
        assert 1 not in index
        put(api, pod("a", labels={"n": "2"}))
        await until(lambda: len(seen) == 3)
        assert [obj.metadata.name for obj in index.get(2)] == ["a"]
    assert seen == ["1", "not a number", "2"]
    assert {record.exc_info[0] for record in caplog.records} == {ZeroDivisionError, ValueError}


@virtual
async def test_other_tasks_run_between_many_changes():
    api = FakeApi()
    done: list[None] = []
    seen: set[tuple[int, int]] = set()

    async with cached(api) as cache:
        before = cache.revision

        def note(_old: core_pb2.Pod | None, _new: core_pb2.Pod | None) -> None:
            seen.add((len(done), cache.revision - before))
            asyncio.get_running_loop().call_soon(done.append, None)

        cache.of(core_pb2.Pod).add_handler(note)
        put(api, *(pod(f"p{number}") for number in range(200)))
        await cache.wait_for(before + 200)
    assert max(revision for _, revision in seen) >= 150
    assert max(revision - ran for ran, revision in seen) <= 50


@virtual
async def test_a_kind_that_the_apiserver_does_not_know_yet_has_no_objects():
    """Roles stand for a kind that an upgrade brings."""
    api = FakeApi()
    put(api, pod("a"))

    def refuse_roles(_server, _method, request) -> None:
        if isinstance(request, api_pb2.ListRequest) and request.key.kind == "Role":
            # This raises what an apiserver raises for a kind that it lacks.
            find_kind("NoSuchKind")

    api.intercept = refuse_roles
    async with cached(api, (rbac_pb2.Role, core_pb2.Pod)) as cache:
        assert not cache.of(rbac_pb2.Role).items()
        assert cache.of(core_pb2.Pod).get("default", "a") is not None
