"""Writes that must not get past a schema or a webhook, leave objects behind, or hold up the event loop."""

import asyncio
from collections import Counter

import pytest

from h9s._pb import api_pb2
from h9s.api.custom_resources.custom_kinds import content_of, set_content
from h9s.apiserver.commit import transactions, visible_results
from h9s.client.operations import create, delete, update, update_owners, update_status
from h9s.errors import AdmissionError, InvalidError, RefusedError
from tests.builders.leases import lease
from tests.builders.metadata import namespace
from tests.builders.workloads import replica_set
from tests.unit.apiserver.commit.extended import (
    WatchedWorkers,
    definition,
    extended_cluster,
    spec_of,
    version,
    widget,
)
from tests.unit.apiserver.support import Turns, virtual


def held(obj):
    obj.metadata.finalizers.append("example.com/hold")
    return obj


@virtual
async def test_a_change_of_owners_cannot_pass_for_a_subresource():
    cluster, _ = await extended_cluster()
    await cluster.commit(create(replica_set()))
    operation = update_owners(held(replica_set()))
    operation.subresource = "scale"
    with pytest.raises(InvalidError, match="cannot change other fields"):
        await cluster.commit(operation)


@virtual
async def test_what_a_webhook_adds_to_a_change_of_owners_is_checked_and_counted():
    cluster, webhooks = await extended_cluster()
    await cluster.commit(create(definition()), create(widget(spec={})))
    size = 11

    async def resize(request):
        set_content(request.object, {"spec": {"size": size}, "status": {"ready": True}})

    webhooks.kind, webhooks.mutating = "Widget", resize
    with pytest.raises(InvalidError, match="less than or equal to 10"):
        await cluster.commit(update_owners(held(widget())))
    size = 2
    stored = await cluster.commit_one(update_owners(held(widget())))
    assert (content_of(stored), stored.metadata.generation) == ({"spec": {"size": 2}}, 2)


@virtual
async def test_a_version_that_is_not_served_updates_only_the_objects_that_are_stored_in_it():
    cluster, _ = await extended_cluster()
    lax = version("v0", size={"type": "integer"})
    await cluster.commit(create(definition(lax)), create(widget("old", "example.com/v0")))
    retired = {**lax, "served": False, "storage": False}
    await cluster.commit(update(definition(retired, version())), create(widget()))
    with pytest.raises(InvalidError, match="v0 Widget is not served"):
        await cluster.commit(update(widget("a", "example.com/v0", spec={"size": 11})))
    stored = await cluster.commit_one(update(widget("old", "example.com/v0", spec={"size": 2})))
    assert (stored.api_version, spec_of(stored)) == ("example.com/v1", {"size": 2})


@virtual
async def test_a_webhook_is_asked_again_if_the_labels_of_the_namespace_have_changed_meanwhile():
    cluster, webhooks = await extended_cluster()

    async def deny_where_closed(request):
        if request.namespace_object.metadata.labels.get("closed"):
            raise AdmissionError("closed")
        await asyncio.sleep(1)

    webhooks.kind, webhooks.validating = "Lease", deny_where_closed
    creating = asyncio.ensure_future(cluster.commit(create(lease())))
    await asyncio.sleep(0.5)
    closed = namespace("default")
    closed.metadata.labels["closed"] = "yes"
    await cluster.commit(update(closed))
    with pytest.raises(AdmissionError, match="closed"):
        await creating


@pytest.mark.parametrize("without_finalizers", [update, update_owners])
@virtual
async def test_a_definition_is_not_removed_before_its_objects(without_finalizers):
    cluster, _ = await extended_cluster()
    await cluster.commit(create(definition()), create(held(widget())))
    await cluster.commit(delete(definition()), delete(widget()))
    with pytest.raises(RefusedError, match=r"still has objects, such as default/a"):
        await cluster.commit(without_finalizers(definition()))
    await cluster.commit(update_owners(widget()), without_finalizers(definition()))
    assert cluster.get(definition()) is None


@virtual
async def test_a_definition_is_not_removed_before_the_objects_of_the_same_commit():
    cluster, _ = await extended_cluster()
    await cluster.commit(create(definition()))
    with pytest.raises(RefusedError, match="still has objects"):
        await cluster.commit(create(widget()), delete(definition()), update_owners(definition()))


@virtual
async def test_only_workers_parse_a_large_object(monkeypatch):
    workers = WatchedWorkers()
    cluster, _ = await extended_cluster(workers)
    await cluster.commit(create(definition(version(text={"type": "string"}))))
    writes = [
        create(widget(spec={"text": "a" * 100_000}, status={"ready": False})),
        update_status(widget(status={"ready": True})),
        update(widget(spec={"text": "b" * 100_000})),
    ]
    workers.watch_parsing(monkeypatch)
    stored = [await cluster.commit_one(write) for write in writes]
    assert max(workers.parsed_in_loop, default=0) < 10_000
    assert [(content_of(each).get("status"), each.metadata.generation) for each in stored] == [
        (None, 1),
        ({"ready": True}, 1),
        ({"ready": True}, 2),
    ]


@virtual
async def test_only_workers_compare_a_large_object_that_is_scaled(monkeypatch):
    workers = WatchedWorkers()
    cluster, _ = await extended_cluster(workers)
    scalable = version(text={"type": "string"})
    scalable["subresources"]["scale"] = {
        "specReplicasPath": ".spec.size",
        "statusReplicasPath": ".status.size",
    }
    await cluster.commit(create(definition(scalable)), create(widget(spec={"text": "a" * 100_000})))
    scaling, smuggling = (update(widget(spec={"text": each * 100_000, "size": 3})) for each in "ab")
    scaling.subresource = smuggling.subresource = "scale"
    workers.watch_parsing(monkeypatch)
    with pytest.raises(InvalidError, match="widgets/scale cannot change other fields"):
        await cluster.commit(smuggling)
    scaled = await cluster.commit_one(scaling)
    assert max(workers.parsed_in_loop, default=0) < 10_000
    assert spec_of(scaled)["size"] == 3


@virtual
async def test_the_answer_to_many_deletions_is_bounded_also_for_a_retry(monkeypatch):
    monkeypatch.setattr(visible_results, "MAX_PAGE_BYTES", 2500)
    cluster, _ = await extended_cluster()
    widgets = [widget(name, spec={"text": "a" * 1000}) for name in "abcde"]
    await cluster.commit(create(definition(version(text={"type": "string"}))), *map(create, widgets[:4]))
    request = cluster.request(*map(delete, widgets[:4]), create(widgets[4]))
    for answer in (await cluster.send(request), await cluster.send(request)):
        assert [each.HasField("value") for each in answer.objects] == [True, True, False, False, True]
    assert not any(map(cluster.get, widgets[:4]))


@virtual
async def test_the_webhook_calls_of_a_large_commit_begin_in_several_turns():
    cluster, webhooks = await extended_cluster()
    starts = Counter[int]()

    async def note(_request):
        starts[turns.number] += 1
        await asyncio.sleep(0)

    webhooks.kind, webhooks.validating = "Lease", note
    with Turns() as turns:
        await cluster.commit(*(create(lease(f"l{each}")) for each in range(50)))
    assert starts.total() == 50
    assert max(starts.values()) <= 40


def test_a_commit_of_several_definitions_or_deletions_of_custom_objects_is_built_with_pauses():
    def pauses(operation: api_pb2.Operation) -> bool:
        return transactions.needs_pauses([operation] * 3, has_calls=False)

    assert all(map(pauses, (create(definition()), delete(definition()), delete(widget()))))
    assert not any(map(pauses, (create(lease()), delete(lease()))))


@virtual
async def test_the_objects_of_a_commit_share_their_copies_of_a_large_schema():
    workers = WatchedWorkers()
    cluster, _ = await extended_cluster(workers)
    large = {"type": "string", "description": "x" * 100_000}
    await cluster.commit(create(definition(version(text=large), version("v2", storage=False, text=large))))
    workers.arguments.clear()
    widgets = [widget(f"w{each}", "example.com/v2", spec={"text": str(each)}) for each in range(20)]
    await cluster.commit(*map(create, widgets))
    copies = {id(each) for each in workers.arguments if isinstance(each, bytes) and len(each) > 100_000}
    assert 0 < len(copies) <= 3
