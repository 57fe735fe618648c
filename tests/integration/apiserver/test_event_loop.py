"""What a whole apiserver does in one turn of its event loop for a large custom object."""

from collections import Counter

from h9s._pb import api_pb2
from h9s.apiserver.admission.dynamic import webhooks
from h9s.apiserver.webhooks import client as webhook_client
from h9s.apiserver.webhooks.envelope import Envelope
from tests.integration.apiserver.serving import serving
from tests.integration.apiserver.webhook_server import serving_webhooks, validating
from tests.unit.apiserver.commit.extended import WatchedWorkers, definition, version, widget
from tests.unit.apiserver.support import Turns, lease


def count_by_turn(monkeypatch, turns, owner, name):
    calls, function = Counter[int](), getattr(owner, name)

    def counted(*arguments):
        calls[turns.number] += 1
        return function(*arguments)

    monkeypatch.setattr(owner, name, counted)
    return calls


async def test_a_field_selector_parses_no_large_object_on_the_loop(monkeypatch):
    workers = WatchedWorkers()
    monkeypatch.setattr("h9s.apiserver.server.WorkerProcesses", lambda: workers)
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
