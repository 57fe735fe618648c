"""Versions that differ, with a conversion webhook between them."""

from __future__ import annotations

import base64
import copy
import json
from types import SimpleNamespace

import pytest
from aiohttp import web

from h9s.gateway.custom import conversion
from h9s.gateway.server import Server
from tests.integration.apiserver.serving import CA, CLOCK
from tests.integration.gateway.custom.widgets import DEFINITIONS, OLD_WIDGETS, WIDGETS, definition, widget
from tests.integration.gateway.objects import created, names_in, patch
from tests.integration.gateway.serving import gateway_config, running


@pytest.fixture
async def webhook(https):
    """`spec.size` is `spec.parts` in v1beta1. `batches`: how many objects each call had."""
    state = SimpleNamespace(batches=[], is_broken=False)

    async def convert(http, _user):
        review = await http.json()
        request = review.pop("request")
        version, objects = request["desiredAPIVersion"], request["objects"]
        state.batches.append(len(objects))
        old, new = ("size", "parts") if version.endswith("beta1") else ("parts", "size")
        for each in objects:
            each["apiVersion"], each["spec"][new] = version, each["spec"].pop(old)
        result = (
            {"status": "Failure", "message": "out of order"} if state.is_broken else {"status": "Success"}
        )
        response = {"uid": request["uid"], "convertedObjects": objects, "result": result}
        return web.json_response(review | {"response": response})

    async with running(Server(convert, gateway_config(), clock=CLOCK)) as server:
        config = {"url": server.url, "caBundle": base64.b64encode(CA.certificate).decode()}
        hook = {"clientConfig": config, "conversionReviewVersions": ["v1"]}
        document = definition(conversion={"strategy": "Webhook", "webhook": hook})
        old = document["spec"]["versions"][0]
        old["schema"], old["subresources"] = copy.deepcopy(old["schema"]), {"status": {}}
        fields = old["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]
        fields["parts"] = fields.pop("size")
        old["selectableFields"] = [{"jsonPath": ".spec.parts"}]
        await created(https, DEFINITIONS, document)
        yield state


async def test_writes_and_their_answers_are_converted(https, webhook):
    made = await created(https, OLD_WIDGETS, widget(version="v1beta1", parts=1))
    assert made["spec"] == {"colour": "red", "parts": 1}
    assert (await patch(https, f"{OLD_WIDGETS}/a", {})).json == made
    assert (await patch(https, f"{OLD_WIDGETS}/a", {"spec": {"parts": 2}})).json["spec"]["parts"] == 2
    assert (await patch(https, f"{OLD_WIDGETS}/a/status", {"status": {"ready": 2}})).status == 200
    webhook.batches.clear()
    stored = (await https.get(f"{WIDGETS}/a")).json
    assert (stored["spec"], stored["status"]) == ({"colour": "red", "size": 2}, {"ready": 2})
    assert (stored["metadata"]["generation"], webhook.batches) == (2, [])


async def test_lists_and_watches_are_converted_in_batches(https, webhook, monkeypatch):
    monkeypatch.setattr(conversion, "_BATCH_OBJECTS", 2)
    for size, name in enumerate("abc"):
        await created(https, WIDGETS, widget(name, size=size))
    listed = (await https.get(OLD_WIDGETS)).json
    assert ([each["spec"]["parts"] for each in listed["items"]], webhook.batches) == ([0, 1, 2], [2, 1])

    async with https.session.get(OLD_WIDGETS, params={"watch": "1", **listed["metadata"]}) as response:
        await patch(https, f"{WIDGETS}/a", {"spec": {"size": 5}})
        assert json.loads(await response.content.readline())["object"]["spec"]["parts"] == 5
        webhook.is_broken = True
        assert (await https.request("DELETE", f"{OLD_WIDGETS}/a")).status == 200
        event = json.loads(await response.read())
        assert (event["type"], "out of order" in event["object"]["message"]) == ("ERROR", True)
    refused = await https.get(OLD_WIDGETS)
    assert (refused.status, "out of order" in refused.json["message"]) == (500, True)


async def test_a_selector_names_the_fields_of_the_version_that_is_read(https, webhook):
    for size, name in enumerate("ab"):
        await created(https, WIDGETS, widget(name, size=size))
    selected = {"fieldSelector": "spec.parts=1"}
    assert "field label not supported" in (await https.get(WIDGETS, params=selected)).json["message"]
    assert names_in((await https.get(OLD_WIDGETS, params={"limit": "1", **selected})).json) == ["b"]

    async with https.session.get(OLD_WIDGETS, params={"watch": "1", **selected}) as response:
        for name, spec in (
            ("a", {"size": 2}),
            ("a", {"size": 1}),
            ("b", {"size": 2}),
            ("a", {"colour": "x"}),
        ):
            await patch(https, f"{WIDGETS}/{name}", {"spec": spec})
        events = [json.loads(await response.content.readline()) for _ in range(4)]
    seen = [f"{each['type']} {each['object']['metadata']['name']}" for each in events]
    assert seen == ["ADDED b", "ADDED a", "DELETED b", "MODIFIED a"]
