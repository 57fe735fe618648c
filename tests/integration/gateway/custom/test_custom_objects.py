"""Custom objects over REST."""

from __future__ import annotations

import asyncio
import json

import pytest

from h9s.gateway.custom.definitions import Definitions
from h9s.gateway.negotiation import PROTOBUF
from h9s.gateway.objects import watches
from h9s.gateway.responses import drain
from tests.integration.gateway.custom.widgets import (
    DEFINITION,
    OLD_WIDGETS,
    WIDGETS,
    define,
    redefine,
    widget,
)
from tests.integration.gateway.objects import created, names_in, patch
from tests.integration.gateway.serving import serving_gateway

WIDGET = f"{WIDGETS}/a"
SPEC_FIELDS = "versions/1/schema/openAPIV3Schema/properties/spec/properties"


@pytest.fixture(autouse=True)
async def _defined(https):
    await define(https)


def accept(form):
    return {"Accept": f"application/json;as={form};v=v1;g=meta.k8s.io"}


async def apply(https, manager, document, path=WIDGET):
    return await patch(https, path, document, "apply-patch+yaml", fieldManager=manager)


async def test_an_object_of_one_version_is_read_in_the_other(https):
    made = await created(https, OLD_WIDGETS, widget(version="v1beta1", size=1))
    assert (made["apiVersion"], made["spec"]) == ("example.com/v1beta1", {"colour": "red", "size": 1})
    assert (await https.get(WIDGET)).json == made | {"apiVersion": "example.com/v1"}


async def test_a_replacement_needs_the_current_resource_version(https):
    made = await created(https, OLD_WIDGETS, widget(version="v1beta1", size=1))
    replaced = await https.request("PUT", f"{OLD_WIDGETS}/a", json=made | {"spec": {"size": 2}})
    assert (replaced.json["spec"]["size"], replaced.json["metadata"]["generation"]) == (2, 2)
    assert "example.com/v1beta1 Widget is deprecated; use example.com/v1" in replaced.headers["Warning"]
    assert (await https.request("PUT", f"{OLD_WIDGETS}/a", json=made)).status == 409
    unconditional = await https.request("PUT", WIDGET, json=widget())
    assert (unconditional.status, "must be specified for an update" in unconditional.json["message"]) == (
        422,
        True,
    )


async def test_json_and_merge_patches_work_but_strategic_ones_do_not(https):
    await created(https, OLD_WIDGETS, widget(version="v1beta1", size=1))
    operations = [{"op": "replace", "path": "/spec/size", "value": 3}]
    assert (await patch(https, WIDGET, operations, "json-patch+json")).json["spec"]["size"] == 3
    assert (await patch(https, WIDGET, {"spec": {"size": None}})).json["spec"] == {"colour": "red"}
    assert (await patch(https, WIDGET, {}, "strategic-merge-patch+json")).status == 415


async def test_a_list_is_selected_by_a_field_of_the_spec(https):
    await created(https, OLD_WIDGETS, widget(version="v1beta1", size=1))
    await created(https, WIDGETS, widget("b", colour="blue"))
    listed = (
        await https.get("/apis/example.com/v1/widgets", params={"fieldSelector": "spec.colour=blue"})
    ).json
    assert (listed["kind"], names_in(listed), listed["items"][0]["kind"]) == (
        "WidgetCollection",
        ["b"],
        "Widget",
    )


async def test_objects_are_deleted_singly_and_all_at_once_in_either_version(https):
    await created(https, OLD_WIDGETS, widget(version="v1beta1", size=1))
    await created(https, WIDGETS, widget("b", colour="blue"))
    assert (await https.request("DELETE", WIDGET)).json["details"]["kind"] == "widgets"
    assert (await https.get(WIDGET)).json["message"] == 'widgets.example.com "a" not found'
    assert names_in((await https.request("DELETE", OLD_WIDGETS)).json) == ["b"]
    assert names_in((await https.get(WIDGETS)).json) == []


async def test_fields_are_checked_as_the_client_asks(https):
    async def post(validation, **spec):
        return await https.post(
            WIDGETS, widget(**spec), params={"fieldValidation": validation, "dryRun": "All"}
        )

    strict, warned, ignored = [await post(each, odd=1) for each in ("Strict", "Warn", "Ignore")]
    assert (strict.status, 'unknown field "spec.odd"' in strict.json["message"]) == (400, True)
    assert warned.headers.getall("Warning") == ['299 - "unknown field \\"spec.odd\\""']
    assert "Warning" not in ignored.headers
    assert b"odd" not in ignored.body
    causes = (await post("Warn", size=11, ports=[{}])).json["details"]["causes"]
    assert {(each["field"], each["reason"]) for each in causes} == {
        ("spec.ports[0].name", "FieldValueRequired"),
        ("spec.size", "FieldValueInvalid"),
    }


async def test_status_and_scale_write_only_their_part(https):
    made = await created(https, WIDGETS, widget(size=1) | {"status": {"ready": 9}})
    assert "status" not in made
    both = {
        "spec": {"size": 2},
        "status": {"ready": 1, "selector": "a=b"},
        "metadata": {"labels": {"a": "b"}},
    }
    written = (await patch(https, f"{WIDGET}/status", both)).json
    assert (written["spec"], written["status"]) == (made["spec"], both["status"])
    assert (written["metadata"]["generation"], "labels" in written["metadata"]) == (1, False)
    assert (await patch(https, WIDGET, {"status": {"ready": 5}})).json == written

    scale = (await https.get(f"{WIDGET}/scale")).json
    assert (scale["spec"], scale["status"]) == ({"replicas": 1}, {"replicas": 1, "selector": "a=b"})
    await redefine(https, f"{SPEC_FIELDS}/shape", {"type": "string", "default": "round"})
    assert (
        await https.request("PUT", f"{WIDGET}/scale", json=scale | {"spec": {"replicas": 4}})
    ).status == 200
    assert (await patch(https, f"{WIDGET}/scale", {"spec": {"replicas": 11}})).status == 422
    assert (await https.get(WIDGET)).json["spec"] == {"colour": "red", "shape": "round", "size": 4}
    applied = await apply(https, "m", {**scale, "metadata": {}, "spec": {"replicas": 5}}, f"{WIDGET}/scale")
    assert [each["field"] for each in applied.json["details"]["causes"]] == [".spec.size"]
    assert (await https.get(f"{OLD_WIDGETS}/a/status")).status == 404


async def test_managers_share_a_list_as_the_schema_says(https):
    assert (await apply(https, "one", widget(size=1, ports=[{"name": "a"}]))).status == 201
    shared = await apply(https, "two", widget(ports=[{"name": "b"}]))
    assert shared.json["spec"]["ports"] == [{"name": "a"}, {"name": "b"}]
    assert (await apply(https, "two", widget(size=2))).status == 409
    assert "field not declared in schema" in (await apply(https, "two", widget(odd=2))).json["message"]
    assert (await apply(https, "one", widget())).json["spec"] == {"colour": "red", "ports": [{"name": "b"}]}


async def test_tables_metadata_and_media_types(https):
    made = await created(https, WIDGETS, widget())
    table = (await https.get(WIDGETS, headers=accept("Table"))).json
    columns = [(each["name"], each["type"], each["priority"]) for each in table["columnDefinitions"]]
    assert columns == [("Name", "string", 0), ("Size", "integer", 0), ("Colour", "string", 1)]
    assert table["rows"][0]["cells"] == ["a", None, "red"]
    listed = (await https.get(WIDGETS, headers=accept("PartialObjectMetadataList"))).json
    assert [each["metadata"] for each in listed["items"]] == [made["metadata"]]
    assert (await https.get(WIDGET, headers={"Accept": f"{PROTOBUF}, */*"})).json == made
    assert (await https.get(WIDGET, headers={"Accept": PROTOBUF})).status == 406
    assert (await https.post(WIDGETS, data=b"k8s\0", headers={"Content-Type": PROTOBUF})).status == 415


async def test_a_changed_definition_acts_at_once_on_another_gateway(https, apiserver):
    await created(https, WIDGETS, widget())
    async with serving_gateway(apiserver) as other, other.https() as there:
        assert (await there.get(WIDGET)).json["spec"] == {"colour": "red"}
        await redefine(https, f"{SPEC_FIELDS}/size/default", 7)
        assert (await there.get(WIDGET)).json["spec"] == {"colour": "red", "size": 7}
        await redefine(https, "versions/0/served", False)
        assert (await there.get(OLD_WIDGETS)).status == 404
    for path in (WIDGETS.replace("widgets", "gadgets"), "/apis/com/v1/widgets.example", "/apis/a.b/v1/%00"):
        assert (await https.get(path)).status == 404


async def test_a_watch_ends_with_its_definition_and_only_then(https):
    async with https.session.get(OLD_WIDGETS, params={"watch": "1"}) as response:
        await patch(https, DEFINITION, {"metadata": {"labels": {"a": "b"}}})
        await created(https, WIDGETS, widget())
        event = json.loads(await response.content.readline())
        assert (event["type"], event["object"]["apiVersion"]) == ("ADDED", "example.com/v1beta1")
        await redefine(https, f"{SPEC_FIELDS}/size/default", 7)
        assert await response.read() == b""
    async with https.session.get(WIDGETS, params={"watch": "1"}) as response:
        await https.request("DELETE", WIDGET)
        assert [json.loads(await response.content.readline())["type"] for _ in "12"] == ["ADDED", "DELETED"]
        await https.request("DELETE", DEFINITION)
        await patch(https, DEFINITION, {"metadata": {"finalizers": None}})
        assert await response.read() == b""
    assert (await https.get(WIDGETS)).status == 404


async def test_a_slow_watch_gets_the_last_deletions_after_its_definition_has_gone(https, monkeypatch):
    is_gone, wait_for_change = asyncio.Event(), Definitions.wait_for_change

    async def notice(*arguments):
        try:
            return await wait_for_change(*arguments)
        finally:
            is_gone.set()

    async def send_slowly(write):
        await drain(write)
        await is_gone.wait()

    monkeypatch.setattr(Definitions, "wait_for_change", notice)
    monkeypatch.setattr(watches, "drain", send_slowly)
    async with https.session.get(WIDGETS, params={"watch": "1"}) as response:
        await created(https, WIDGETS, widget())
        assert json.loads(await response.content.readline())["type"] == "ADDED"
        await https.request("DELETE", WIDGET)
        await https.request("DELETE", DEFINITION)
        await patch(https, DEFINITION, {"metadata": {"finalizers": None}})
        assert [json.loads(line)["type"] async for line in response.content] == ["DELETED"]


async def test_a_watch_sends_no_object_that_is_newer_than_its_schema(https):
    async with https.session.get(WIDGETS, params={"watch": "1"}) as response:
        await redefine(https, f"{SPEC_FIELDS}/shape", {"type": "string"})
        await created(https, WIDGETS, widget(shape="round"))
        assert await response.read() == b""


async def test_a_large_object_is_listed_and_watched_like_others(https):
    ports = [{"name": f"{number:0900}"} for number in range(100)]
    made = [
        await created(https, WIDGETS, widget(name, ports=each)) for name, each in (("a", ports), ("b", []))
    ]
    assert (await https.get(WIDGETS)).json["items"] == made


async def test_a_custom_kind_may_have_the_name_of_a_built_in_one(https):
    for kind in ("Service", "Binding", "Status"):
        await define(https, kind=kind)
        path, document = WIDGETS.replace("widget", kind.lower()), widget() | {"kind": kind}
        assert (await https.request("PUT", f"{path}/a", json=document)).status == 404
        assert (await created(https, path, document))["spec"] == {"colour": "red"}
        assert (await https.get(f"{path}/a", headers={"Accept": PROTOBUF})).status == 406
        assert (await https.request("DELETE", f"{path}/a")).json["status"] == "Success"


async def test_a_selector_sees_a_default_that_came_later(https):
    await redefine(https, "versions/1/selectableFields", [{"jsonPath": ".spec.size"}])
    await created(https, WIDGETS, widget("a"))
    await created(https, WIDGETS, widget("b", size=3))
    await redefine(https, f"{SPEC_FIELDS}/size/default", 7)
    assert names_in((await https.get(WIDGETS, params={"fieldSelector": "spec.size=7"})).json) == ["a"]
    deleted = await https.request("DELETE", WIDGETS, params={"fieldSelector": "spec.size!=7"})
    assert names_in(deleted.json) == ["b"]
