"""Discovery and OpenAPI follow the definitions. kubectl reads them in tests/kubernetes."""

from __future__ import annotations

from h9s.client import Client
from h9s.errors import TimeoutExpiredError
from tests.integration.gateway.custom.widgets import WIDGETS, define, redefine

AGGREGATED = {"Accept": "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"}


async def test_a_definition_is_discovered_at_once(https):
    before = await https.get("/apis", headers=AGGREGATED)
    assert (await https.get("/apis/example.com/v1")).status == 404
    await define(https)
    after = await https.get("/apis", headers={**AGGREGATED, "If-None-Match": before.headers["ETag"]})
    *built_in, group = after.json["items"]
    assert built_in == before.json["items"]
    assert [each["version"] for each in group["versions"]] == ["v1", "v1beta1"]
    (resource,) = group["versions"][0]["resources"]
    assert (resource["shortNames"], resource["categories"]) == (["wid"], ["toys"])
    assert [each["responseKind"]["kind"] for each in resource["subresources"]] == ["Scale", "Widget"]
    names = [each["name"] for each in (await https.get("/apis/example.com/v1")).json["resources"]]
    assert names == ["widgets", "widgets/scale", "widgets/status"]
    await redefine(https, "versions/1/served", False)
    assert (await https.get("/apis/example.com")).json["preferredVersion"]["version"] == "v1beta1"


async def test_openapi_has_the_schemas_of_served_versions(https):
    async def published():
        index = (await https.get("/openapi/v3")).json["paths"]
        v3 = (await https.get(index["apis/example.com/v1"]["serverRelativeURL"])).json["components"][
            "schemas"
        ]
        v2 = (await https.get("/openapi/v2")).json["definitions"]
        sizes = [
            each["com.example.v1.Widget"]["properties"]["spec"]["properties"]["size"] for each in (v2, v3)
        ]
        return [each["maximum"] for each in sizes], "com.example.v1beta1.WidgetCollection" in v2

    await define(https)
    assert await published() == ([10, 10], True)
    await redefine(https, "versions/1/schema/openAPIV3Schema/properties/spec/properties/size/maximum", 20)
    await redefine(https, "versions/0/served", False)
    assert await published() == ([20, 20], False)
    assert (await https.get("/openapi/v3/apis/example.com/v1beta1")).status == 404


async def test_discovery_works_with_apiservers_that_send_no_definitions(https, monkeypatch):
    async def fail(*_, **__):
        raise TimeoutExpiredError("no answer")

    await define(https)
    await https.get("/apis")
    monkeypatch.setattr(Client, "list", fail)
    monkeypatch.setattr("h9s.client.objects.stored_objects.StoredObjects.get", fail)
    names = {each["name"] for each in (await https.get("/apis")).json["groups"]}
    assert {"apps", "example.com"} <= names
    assert [(await https.get(path)).status for path in ("/apis/example.com/v1", WIDGETS)] == [504, 504]
