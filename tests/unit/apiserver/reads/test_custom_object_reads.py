"""Lists and watches of large or many custom objects leave the event loop to others."""

import asyncio
from collections import Counter
from contextlib import ExitStack
from typing import Any

import pytest

from h9s._pb import api_pb2, log_pb2
from h9s.api.custom_resources.custom_kinds import kind_of_definition
from h9s.api.kinds import EXTENSIONS_LEVEL
from h9s.api.objects import encode, from_object, object_key
from h9s.apiserver.reads import listing, watch_hub
from h9s.apiserver.reads.custom_objects import CustomObjectReads
from h9s.apiserver.reads.selection import ObjectCache, select
from h9s.apiserver.reads.watch_hub import WatchHub
from h9s.errors import OverloadedError
from tests.unit.apiserver.commit.extended import WatchedWorkers, definition, version, widget
from tests.unit.apiserver.support import ADMIN, Cluster, Turns, virtual

DEFINITION = definition({**version(), "selectableFields": [{"jsonPath": ".spec.color"}]})
DEFINITION.metadata.resource_version = "1"
KIND = kind_of_definition(DEFINITION)
LARGE = "x" * 40_000
ADDED, DELETED = api_pb2.WatchEvent.ADDED, api_pb2.WatchEvent.DELETED


class SlowWorkers(WatchedWorkers):
    """Each job takes a second. The next ones fail with `errors`."""

    errors: tuple[Exception, ...] = ()

    async def begin_job(self) -> None:
        await asyncio.sleep(1)
        if self.errors:
            error, self.errors = self.errors[0], self.errors[1:]
            raise error


class StoreWithSlowWorkers:
    """A store of custom objects, and the slow workers that convert them for reads."""

    def __init__(self) -> None:
        self.store = Cluster().store
        self.workers = SlowWorkers()
        self.reads = CustomObjectReads(self.workers)

    async def put(self, colors, text=""):
        """Store widgets by name, in one revision."""
        transaction = log_pb2.Transaction()
        for name, color in colors.items():
            obj = widget(name, spec={"color": color, "text": text})
            obj.metadata.labels["name"] = name
            transaction.mutations.add(key=object_key(KIND, "default", name), value=encode(obj))
        await self.store.propose(transaction, timeout=1)

    def select(self, fields, *, labels="", kind=KIND):
        key = api_pb2.ObjectKey(feature_level=EXTENSIONS_LEVEL)
        shared: dict[str, Any] = {"objects": ObjectCache(), "custom_reads": self.reads}
        return select(key, labels=labels, fields=fields, caller=ADMIN, kind=kind, **shared)

    async def names(self, fields, **options):
        page = api_pb2.ListResponse()
        await listing.fill_page(page, self.store.view(), self.select(fields, **options), after="", limit=0)
        return [from_object(each).metadata.name for each in page.objects]

    def watch(self, fields, hub=None):
        hub = hub or WatchHub(self.store, bookmark_seconds=1e6)
        return hub.watch(self.select(fields), after_revision=0, previous=False)


def seen(response):
    return [(event.type, from_object(event.object).metadata.name) for event in response.events]


@pytest.mark.parametrize("text", ["", LARGE], ids=["small", "large"])
@virtual
async def test_selectors_select_by_content_metadata_and_labels(text):
    world, long = StoreWithSlowWorkers(), "c" * 100
    await world.put({"a": "red", "b": "red", "c": f"{long}1", "d": f"{long}2", "e": None}, text)
    assert await world.names("spec.color=red") == await world.names("spec.color=red", kind=None) == ["a", "b"]
    assert await world.names("spec.color!=red,spec.color!=") == ["c", "d"]
    assert await world.names(f"spec.color={long}2") == ["d"]
    assert await world.names("spec.color=red,metadata.name!=a") == ["b"]
    assert await world.names("spec.color=red", labels="name=a") == ["a"]


@virtual
async def test_a_large_object_is_parsed_by_a_worker_once_for_all_lists_and_watches(monkeypatch):
    world = StoreWithSlowWorkers()
    await world.put({"a": "red"}, LARGE)
    await world.put({"a": "blue"}, LARGE)
    world.workers.watch_parsing(monkeypatch)
    with world.watch("spec.color=red") as red, world.watch("spec.color=blue") as blue:
        of_red, of_blue, names = await asyncio.gather(red.next(), blue.next(), world.names("spec.color=blue"))
    assert await world.names("spec.color=red", kind=None) == []
    assert (len(world.workers.parsed), world.workers.parsed_in_loop) == (2, [])
    assert (seen(of_red), seen(of_blue), names) == ([(ADDED, "a"), (DELETED, "a")], [(ADDED, "a")], ["a"])


@virtual
async def test_a_job_outlasts_a_list_that_gives_up_and_its_failure_is_not_kept():
    world = StoreWithSlowWorkers()
    await world.put({"a": "red"}, LARGE)
    world.workers.errors = (OverloadedError("too busy"),)
    with pytest.raises(OverloadedError):
        await world.names("spec.color=red")
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(world.names("spec.color=red"), 0.6)
    assert await asyncio.wait_for(world.names("spec.color=red"), 0.6) == ["a"]


@virtual
async def test_a_watch_misses_nothing_that_changes_while_it_waits_for_a_worker():
    world = StoreWithSlowWorkers()
    await world.put({"a": "red"}, LARGE)
    hub = WatchHub(world.store, bookmark_seconds=1e6)
    running = asyncio.create_task(hub.run())
    with world.watch("spec.color=red", hub) as watcher:
        first = asyncio.create_task(watcher.next())
        await asyncio.sleep(0.5)
        await world.put({"b": "red"})
        assert seen(await first) == [(ADDED, "a")]
        assert seen(await asyncio.wait_for(watcher.next(), 5)) == [(ADDED, "b")]
    running.cancel()
    await asyncio.wait([running])


@virtual
async def test_a_watch_that_selects_none_of_many_large_objects_reports_its_progress(monkeypatch):
    monkeypatch.setattr(watch_hub, "_MAX_BYTES", len(LARGE))
    world = StoreWithSlowWorkers()
    for name in "abc":
        await world.put({name: "red"}, LARGE)
    with world.watch("spec.color=blue") as watcher:
        assert await watcher.next() == api_pb2.WatchResponse(revision=1)


@pytest.mark.parametrize("fields", ["", "spec.color=red"])
@pytest.mark.parametrize(
    ("count", "text", "most"), [(300, "", 500), (5, "x" * 400_000, 4)], ids=["many", "large"]
)
@virtual
async def test_all_reads_together_copy_only_so_much_in_one_turn(monkeypatch, fields, count, text, most):
    world, copies = StoreWithSlowWorkers(), Counter[int]()
    await world.put({f"w{each}": "red" for each in range(count)}, text)
    await world.names(fields)
    with Turns() as turns, ExitStack() as stack:
        for module in (listing, watch_hub):
            monkeypatch.setattr(module, "write_object", lambda *_: copies.update([turns.number]))
        pages = (
            listing.fill_page(
                api_pb2.ListResponse(), world.store.view(), world.select(fields), after="", limit=0
            )
            for _ in range(3)
        )
        await asyncio.gather(*pages, *(stack.enter_context(world.watch(fields)).next() for _ in range(3)))
    assert copies.total() == 6 * count
    assert max(copies.values()) <= most
