"""What a whole apiserver does in one turn of its event loop for a large object."""

import asyncio
import threading
import time
from collections import Counter, defaultdict

import pytest

from cluster.slowness import scaled
from h9s._pb import api_pb2, config_pb2
from h9s.api import validation
from h9s.apiserver.admission.dynamic import webhooks
from h9s.apiserver.auth.role_index import RoleIndex
from h9s.apiserver.webhooks import client as webhook_client
from h9s.apiserver.webhooks.envelope import Envelope
from h9s.client.operations import create, update
from h9s.errors import ForbiddenError, InvalidError
from tests.builders.leases import lease
from tests.builders.metadata import meta
from tests.builders.pods import pod
from tests.integration.apiserver.serving import serving
from tests.integration.apiserver.users import allow
from tests.integration.apiserver.webhook_server import serving_webhooks, validating
from tests.unit.apiserver.commit.extended import WatchedWorkers, definition, version, widget
from tests.unit.apiserver.support import Turns
from tests.waiting import until

KEYS = [f"k{number}" for number in range(20_000)]


def count_by_turn(monkeypatch, turns, owner, name):
    calls, function = Counter[int](), getattr(owner, name)

    def counted(*arguments):
        calls[turns.number] += 1
        return function(*arguments)

    monkeypatch.setattr(owner, name, counted)
    return calls


async def test_a_field_selector_parses_no_large_object_on_the_loop(monkeypatch):
    workers = WatchedWorkers()
    monkeypatch.setattr("h9s.apiserver.server.WorkerProcesses", lambda **_: workers)
    async with serving() as api, api.client() as client:
        selectable = {**version(text={"type": "string"}), "selectableFields": [{"jsonPath": ".spec.size"}]}
        await client.create(definition(selectable))
        await client.create(widget(spec={"text": "x" * 40_000}))
        workers.watch_parsing(monkeypatch)
        key = api_pb2.ObjectKey(group="example.com", kind="Widget")
        page = await client.stored.page(api_pb2.ListRequest(key=key, field_selector="spec.size=1"))
    assert (len(page.objects), len(workers.parsed), workers.parsed_in_loop) == (1, 1, [])


async def test_the_calls_of_many_webhooks_begin_in_different_turns(monkeypatch):
    monkeypatch.setattr(webhooks, "_COPIED_BYTES", 1)
    monkeypatch.setattr(webhook_client, "_HANDSHAKE_STEPS_PER_TURN", 0)
    async with serving_webhooks() as hooks, serving() as api, api.client() as client:
        await client.create(validating(*(hooks.webhook(f"v{each}", "leases") for each in range(6))))
        with Turns() as turns:
            copies = count_by_turn(monkeypatch, turns, Envelope, "wrap")
            handshakes = count_by_turn(monkeypatch, turns, webhook_client, "Exchange")
            await client.create(lease())
    assert copies.total() == handshakes.total() == 6
    assert max(*copies.values(), *handshakes.values()) <= 2


def with_containers(names):
    made = pod()
    for name in names:
        made.spec.containers.add(name=name, image="a")
    return made


@pytest.mark.parametrize(
    "make",
    [
        lambda: pod(labels=dict.fromkeys(KEYS, "v")),
        lambda: config_pb2.ConfigMap(metadata=meta("a", "default"), data=dict.fromkeys(KEYS, "v")),
        lambda: with_containers(KEYS[:2000]),
    ],
    ids=["labels", "data", "containers"],
)
async def test_the_loop_does_little_of_the_work_for_an_object_with_many_parts(make):
    sent = make()
    creation = create(sent)
    sent.metadata.labels["changed"] = "yes"
    async with serving() as api, api.client() as client:
        for operation in (creation, update(sent)):
            in_loop, in_all = time.thread_time(), time.process_time()
            await client.commit([operation])
            assert time.thread_time() - in_loop < 0.6 * (time.process_time() - in_all)
        assert (await client.get(type(sent), sent.metadata.name, "default")).metadata.labels["changed"]


async def test_other_commits_do_not_wait_for_a_heavy_one(monkeypatch):
    validate, began, may_end = validation.validate_create, threading.Event(), threading.Event()

    def held(new):
        if new.metadata.finalizers:
            began.set()
            assert may_end.wait(scaled(30))
        return validate(new)

    async with serving() as api, api.client() as client:
        monkeypatch.setattr(validation, "validate_create", held)
        heavy = asyncio.ensure_future(client.commit([create(lease()), create(pod(finalizers=KEYS))]))
        await until(began.is_set)
        await client.commit([create(lease(f"l{number}")) for number in range(150)])
        assert not heavy.done()
        may_end.set()
        await heavy
        assert len((await client.get(type(pod()), "web", "default")).metadata.finalizers) == len(KEYS)


async def test_a_heavy_object_meets_the_same_rules_and_no_two_threads_share_an_index_of_roles(monkeypatch):
    grants, threads = RoleIndex.grants, defaultdict(set)

    def watched(index, *arguments):
        threads[index].add(threading.current_thread())
        return grants(index, *arguments)

    monkeypatch.setattr(RoleIndex, "grants", watched)
    async with serving_webhooks() as hooks, serving() as api, api.client() as admin:
        await admin.create(validating(hooks.webhook("v", "pods")))
        async with await api.user(admin, "ann") as ann:
            with pytest.raises(ForbiddenError):
                await ann.create(pod(finalizers=KEYS))
            await allow(admin, "ann", "create", "pods")
            with pytest.raises(InvalidError, match=r"metadata\.finalizers\[0\]"):
                await ann.create(pod(finalizers=[f"-{key}" for key in KEYS]))
            await ann.create(pod(finalizers=KEYS))
        assert len(hooks.requests["v"]) == 1
    assert {len(each) for each in threads.values()} == {1}
