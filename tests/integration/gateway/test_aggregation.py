"""APIServices, with an extension server on loopback that a Service of type ExternalName names."""

from __future__ import annotations

import aiohttp
import pytest
from yarl import URL

from h9s import pki
from h9s._pb.access_pb2 import User
from h9s.gateway.aggregation import availability, forwarding
from tests.integration.apiserver.users import allow, create_user
from tests.integration.gateway.extension_server import BASE, SERVICES, api_service, condition, register
from tests.integration.gateway.extension_server import extension as extension

FLUNDERS = f"{BASE}/namespaces/default/flunders"
AGGREGATED = {"Accept": "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"}


async def discovered(https, group="wardle.example.com"):
    groups = (await https.get("/apis", headers=AGGREGATED)).json["items"]
    (version,) = next(each for each in groups if each["metadata"]["name"] == group)["versions"]
    return version["freshness"], [each["resource"] for each in version.get("resources", ())]


async def schemas(https):
    """The URLs in the index of OpenAPI v3."""
    paths = (await https.get("/openapi/v3")).json["paths"]
    return {path: entry["serverRelativeURL"] for path, entry in paths.items()}


@pytest.fixture
async def registered(https, extension, monkeypatch):
    """Register the extension's APIService, and wait until it is available."""
    monkeypatch.setattr(forwarding, "_CHECK_SECONDS", 0.01)
    assert (await register(https, api_service(port=extension.port)))["status"] == "True"


@pytest.fixture
async def bob(registered, gateway, client):
    """A connection of the user bob, who may create and watch flunders."""
    await allow(client, "bob", "create watch", "flunders")
    async with gateway.https(await create_user(client, "bob", "dev")) as bob:
        yield bob


async def test_an_available_service_is_discovered(registered, https):
    assert await discovered(https) == ("Current", ["flunders"])
    assert (await https.get("/apis/wardle.example.com")).json["preferredVersion"]["version"] == "v1"


async def test_a_websocket_reaches_the_service(registered, https):
    async with https.session.ws_connect(f"{FLUNDERS}/a/shell") as socket:
        await socket.send_str("hello")
        assert await socket.receive_str() == "HELLO"


async def test_every_user_reads_the_services_resources_and_schema(https, bob):
    assert await discovered(https) == ("Current", ["flunders"])
    urls = await schemas(https)
    assert urls["apis/apps/v1"] != "/openapi/v3/apis/apps/v1?hash=A1"
    assert (await bob.get(BASE)).json["resources"][0]["name"] == "flunders"
    assert (await bob.get(urls[BASE[1:]])).json["info"]["title"] == f"/openapi/v3{BASE}?hash=A1"


async def test_a_verb_that_is_not_granted_is_refused(bob):
    assert 'cannot list resource "flunders"' in (await bob.get(FLUNDERS)).json["message"]


async def test_the_service_is_told_the_real_user_whatever_the_headers_say(client, bob):
    forged = {
        "X-Remote-User": "root",
        "X_Remote_Group": "system:masters",
        "Authorization": "Bearer secret",
    }
    asked = (await bob.post(FLUNDERS, {"a": 1}, headers={**forged, "Connection": "X-Remote-User"})).json
    assert (asked["client"], asked["body"]) == (pki.FRONT_PROXY_NAME, '{"a": 1}')
    assert [pair for pair in asked["headers"] if "remote" in pair[0].lower() or pair[0] in forged] == [
        ["X-Remote-User", "bob"],
        ["X-Remote-Uid", (await client.get(User, "bob")).metadata.uid],
        ["X-Remote-Group", "dev"],
        ["X-Remote-Group", "system:authenticated"],
    ]


async def test_a_watch_ends_when_its_user_is_deleted(client, bob):
    async with bob.session.get(f"{FLUNDERS}?watch=1") as watch:
        assert await watch.content.readline() == b"first\n"
        await client.delete(User, "bob")
        with pytest.raises(aiohttp.ClientPayloadError):
            await watch.read()


async def test_a_path_that_can_be_read_in_two_ways_is_refused(registered, https):
    for path in ("flunders/a%2Fb", "flunders/%2e%2e/others", "%6eamespaces/a/flunders", "flunders/a//b"):
        assert (await https.get(URL(f"{BASE}/{path}", encoded=True))).status == 400, path


async def test_a_service_that_fails_delays_no_discovery(https, extension, monkeypatch):
    assert (await register(https, api_service("a.example.com", name="none"), "ServiceNotFound"))[
        "status"
    ] == "False"
    untrusted = api_service("b.example.com", port=extension.port, ca=pki.create_ca("other"))
    assert "not trusted" in (await register(https, untrusted, "FailedDiscoveryCheck"))["message"]
    for group in "ab":
        assert (await https.get(f"/apis/{group}.example.com/v1/things")).status == 503
    await register(https, api_service(port=extension.port))
    monkeypatch.setattr(forwarding, "_ANSWER_SECONDS", 0.1)
    extension.hanging = (FLUNDERS,)
    assert (await https.get(FLUNDERS)).status == 504
    monkeypatch.setattr(availability, "_ANSWER_SECONDS", 0.1)
    extension.hanging = ("/",)
    await condition(https, "FailedDiscoveryCheck")
    assert await discovered(https) == ("Stale", [])
    assert BASE[1:] not in await schemas(https)
    # Older clients ask for every version by itself.
    assert (await https.get(BASE)).status == 503


async def test_of_the_built_in_groups_only_metrics_can_be_replaced(https, extension):
    for document, cause in (
        (api_service("apps"), "no built-in kinds"),
        (api_service("rbac.authorization.k8s.io"), "no built-in kinds"),
        (api_service("authentication.k8s.io"), "no built-in kinds"),
        (api_service() | {"metadata": {"name": "other"}}, "metadata.name"),
        (api_service(insecureSkipTLSVerify=True), "caBundle"),
        (api_service(versionPriority=0), "versionPriority"),
    ):
        answer = await https.post(SERVICES, document)
        assert answer.status == 422
        assert cause in answer.json["message"]
    await register(https, api_service("metrics.k8s.io", "v1beta1", port=extension.port))
    assert await discovered(https, "metrics.k8s.io") == ("Current", ["flunders"])
    assert "apis/metrics.k8s.io/v1beta1" not in await schemas(https)
    assert (await https.get("/apis/metrics.k8s.io/v1beta1/nodes")).json["client"] == pki.FRONT_PROXY_NAME
