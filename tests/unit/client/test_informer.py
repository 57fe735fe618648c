import asyncio

import pytest

from h9s._pb import core_pb2
from h9s.client import Informer, RetryPolicy
from h9s.errors import ForbiddenError
from h9s.monitoring.metrics import REGISTRY
from h9s.testing.fake_api import FakeApi
from tests.builders.pods import pod
from tests.unit.client.virtual import Following, names, new_client, until, virtual


def agrees(informer, api):
    return {name for _, name in informer.snapshot()} == {key[3] for key in api.objects.objects}


@virtual
async def test_it_has_the_existing_objects_and_then_every_change():
    api = FakeApi()
    api.objects.put(pod("a"))
    api.objects.put(pod("b", "other"))
    async with new_client(api) as client, Following(client) as following:
        informer = following.informer
        assert informer.revision == 2
        assert len(informer) == 2
        a = informer.get("default", "a")
        assert a is not None
        assert a.metadata.resource_version == "1"
        assert informer.get("default", "b") is None
        following.changes.clear()
        api.objects.put(pod("a", labels={"app": "x"}))
        api.objects.put(pod("c"))
        api.objects.remove(pod("b", "other"))
        api.notify()
        await until(lambda: informer.revision == 5)
        assert following.changes == [
            (("a", {}), ("a", {"app": "x"})),
            (None, ("c", {})),
            (("b", {}), None),
        ]
        assert agrees(informer, api)


@virtual
async def test_a_snapshot_does_not_change_any_more():
    api = FakeApi()
    api.objects.put(pod("a"))
    async with new_client(api) as client, Following(client) as following:
        before = following.informer.snapshot()
        api.objects.put(pod("b"))
        api.notify()
        await until(lambda: len(following.informer) == 2)
        assert list(before) == [("default", "a")]
        assert sorted(item.metadata.name for item in following.informer.items()) == ["a", "b"]


@virtual
async def test_a_new_handler_gets_the_existing_objects():
    api = FakeApi()
    api.objects.put(pod("a"))
    async with new_client(api) as client, Following(client) as following:
        late = []
        following.informer.add_handler(lambda old, new: late.append(names((old, new))))
        assert late == [(None, ("a", {}))]


@virtual
async def test_after_a_compaction_it_relists_and_reports_the_differences():
    api = FakeApi()
    for name in ("gone", "kept", "changed"):
        api.objects.put(pod(name))
    async with new_client(api) as client, Following(client) as following:
        following.changes.clear()
        for server in api.servers:
            api.kill(server)
        api.objects.remove(pod("gone"))
        api.objects.put(pod("changed", labels={"app": "x"}))
        api.objects.put(pod("added"))
        api.objects.compact()
        await asyncio.sleep(1.0)
        for server in api.servers:
            api.restart(server)
        await until(lambda: following.informer.revision == 6)
        assert sorted(following.changes, key=str) == sorted(
            [(("gone", {}), None), (("changed", {}), ("changed", {"app": "x"})), (None, ("added", {}))],
            key=str,
        )
        assert agrees(following.informer, api)


@virtual
async def test_it_survives_any_time_without_apiservers():
    api = FakeApi()
    retry = RetryPolicy(deadline=5.0)
    async with new_client(api, retry=retry) as client, Following(client) as following:
        for server in api.servers:
            api.kill(server)
        await asyncio.sleep(600.0)
        assert not following.task.done()
        api.objects.put(pod("a"))
        api.restart("c:1")
        await until(lambda: len(following.informer) == 1, seconds=5.0)


@virtual
async def test_it_starts_before_the_apiservers():
    api = FakeApi()
    for server in api.servers:
        api.kill(server)
    async with new_client(api, retry=RetryPolicy(deadline=2.0)) as client:
        asyncio.get_running_loop().call_later(30.0, api.restart, "a:1")
        async with Following(client):
            assert asyncio.get_running_loop().time() < 33.0


@virtual
async def test_it_sees_every_change_through_many_failovers():
    api = FakeApi()
    async with new_client(api) as client, Following(client) as following:
        for number in range(100):
            await asyncio.sleep(0.01)
            api.objects.put(pod(f"p{number % 17}", labels={"n": str(number)}))
            if number % 5 == 4:
                api.objects.remove(pod(f"p{number % 17}"))
            api.notify()
            victim = api.servers[number % 3]
            (api.kill if number % 2 else api.restart)(victim)
        for server in api.servers:
            api.restart(server)
        await until(lambda: following.informer.revision == api.objects.revision)
        assert len(following.changes) == api.objects.revision
        assert agrees(following.informer, api)


@virtual
async def test_it_has_only_the_selected_objects():
    api = FakeApi()
    api.objects.put(pod("a", labels={"app": "x"}))
    api.objects.put(pod("b", labels={"app": "y"}))
    api.objects.put(pod("c", "other", labels={"app": "x"}))
    selection = {"namespace": "default", "label_selector": "app=x"}
    async with new_client(api) as client, Following(client, **selection) as following:
        assert list(following.informer.snapshot()) == [("default", "a")]


@virtual
async def test_a_resync_calls_the_handlers_for_every_object():
    api = FakeApi()
    api.objects.put(pod("a"))
    async with new_client(api) as client, Following(client, resync_seconds=10.0) as following:
        following.changes.clear()
        await asyncio.sleep(35.0)
        assert following.changes == [(("a", {}), ("a", {}))] * 3


@virtual
async def test_a_handler_that_fails_ends_it():
    api = FakeApi()
    api.objects.put(pod("a"))

    def fail(old: object, new: object) -> None:
        raise ZeroDivisionError

    async with new_client(api) as client:
        informer = Informer(client, core_pb2.Pod)
        informer.add_handler(fail)
        with pytest.raises(ZeroDivisionError):
            await informer.run()


@virtual
async def test_an_error_that_is_not_retriable_ends_it():
    api = FakeApi()

    def refuse(server: str, method: str, request: object) -> None:
        raise ForbiddenError("no")

    api.intercept = refuse
    async with new_client(api) as client:
        with pytest.raises(ForbiddenError):
            await Informer(client, core_pb2.Pod).run()


@virtual
async def test_its_metrics_say_how_current_it_is():
    api = FakeApi()
    api.objects.put(pod("a"))
    labels = {"client": "metered", "kind": "Pod"}
    async with new_client(api, name="metered") as client, Following(client):
        assert REGISTRY.get_sample_value("h9s_informer_objects", labels) == 1
        assert REGISTRY.get_sample_value("h9s_informer_revision", labels) == 1
        assert REGISTRY.get_sample_value("h9s_informer_relists_total", labels) == 1


@virtual
async def test_it_relists_when_the_cluster_was_set_up_again():
    api = FakeApi()
    for name in ("a", "b"):
        api.objects.put(pod(name))
    async with new_client(api) as client, Following(client) as following:
        anew = FakeApi()
        anew.objects.put(pod("c"))
        api.objects = anew.objects
        for server in api.servers:
            api.break_connections(server)
        await until(lambda: agrees(following.informer, api), seconds=60.0)
        assert following.informer.revision == 1
