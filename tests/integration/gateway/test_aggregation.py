"""APIServices, with an extension server on loopback that a Service of type ExternalName names."""

from __future__ import annotations

import asyncio
import base64
import json
import ssl

import aiohttp
import pytest
from aiohttp import web
from yarl import URL

from h9s import pki
from h9s._pb.access_pb2 import User
from h9s._pb.config_pb2 import ConfigMap
from h9s.gateway.aggregation import availability, forwarding
from tests.integration.apiserver.users import allow, create_user
from tests.waiting import expiring

SERVICES = "/apis/apiregistration.k8s.io/v1/apiservices"
BASE = "/apis/wardle.example.com/v1"
FLUNDERS = f"{BASE}/namespaces/default/flunders"
AGGREGATED = {"Accept": "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"}
OWN_CA = pki.create_ca("extension")


class Extension:
    """Answers with what it was asked."""

    def __init__(self):
        self.port = 0
        #: Requests hang if their path begins with one of these.
        self.hanging: tuple[str, ...] = ()
        self.ends_watches = False

    async def handle(self, http):
        if http.path.startswith(self.hanging):
            await asyncio.Event().wait()
        if http.path == "/openapi/v3":
            paths = (BASE, "/apis/apps/v1")
            index = {path[1:]: {"serverRelativeURL": f"/openapi/v3{path}?hash=A1"} for path in paths}
            return web.json_response({"paths": index})
        if http.path.startswith("/openapi/v3/"):
            return web.json_response({"openapi": "3.0.0", "info": {"title": http.path_qs}})
        if http.path.count("/") == 3:
            resource = {"name": "flunders", "kind": "Flunder", "namespaced": True, "verbs": ["list"]}
            return web.json_response({"kind": "APIResourceList", "resources": [resource]})
        if "Upgrade" in http.headers:
            socket = web.WebSocketResponse()
            await socket.prepare(http)
            await socket.send_str((await socket.receive_str()).upper())
            return socket
        if "watch" in http.query and not self.ends_watches:
            response = web.StreamResponse()
            await response.prepare(http)
            await response.write(b"first\n")
            await asyncio.Event().wait()
        subject = dict(each[0] for each in http.transport.get_extra_info("peercert")["subject"])
        asked = {
            "client": subject["commonName"],
            "headers": list(http.headers.items()),
            "body": await http.text(),
        }
        return web.json_response(asked)


@pytest.fixture
async def extension(client, https, tmp_path, monkeypatch):
    for name in ("_AVAILABLE_SECONDS", "_UNAVAILABLE_SECONDS"):
        monkeypatch.setattr(availability, name, 0.05)
    settings = (await client.get(ConfigMap, "extension-apiserver-authentication", "kube-system")).data
    assert json.loads(settings["requestheader-allowed-names"]) == [pki.FRONT_PROXY_NAME]
    own = pki.issue(OWN_CA, common_name="api", organization="x", dns_names=["api.default.svc"], server=True)
    (tmp_path / "tls.pem").write_bytes(own.certificate + own.key)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "tls.pem")
    context.load_verify_locations(cadata=settings["requestheader-client-ca-file"])
    context.verify_mode = ssl.CERT_REQUIRED
    made = Extension()
    runner = web.ServerRunner(
        web.Server(made.handle, handler_cancellation=True), shutdown_timeout=expiring(0.01)
    )
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=context).start()
    made.port = runner.addresses[0][1]
    service = {"metadata": {"name": "api"}, "spec": {"type": "ExternalName", "externalName": "localhost"}}
    assert (await https.post("/api/v1/namespaces/default/services", service)).status == 201
    yield made
    await runner.cleanup()


def api_service(group="wardle.example.com", version="v1", *, port=443, name="api", ca=OWN_CA, **more):
    spec = {"group": group, "version": version, "groupPriorityMinimum": 100, "versionPriority": 10, **more}
    spec["service"] = {"namespace": "default", "name": name, "port": port}
    spec["caBundle"] = base64.b64encode(ca.certificate).decode()
    return {"metadata": {"name": f"{version}.{group}"}, "spec": spec}


async def condition(https, reason, name="v1.wardle.example.com"):
    """Wait until the condition Available has this reason."""
    async with https.session.get(f"{SERVICES}?watch=1&fieldSelector=metadata.name={name}") as watch:
        async for line in watch.content:
            for each in json.loads(line)["object"].get("status", {}).get("conditions", ()):
                if each["reason"] == reason:
                    return each
    raise AssertionError("the watch has ended")


async def register(https, document, reason="Passed"):
    assert (await https.post(SERVICES, document)).status == 201
    return await condition(https, reason, document["metadata"]["name"])


async def discovered(https, group="wardle.example.com"):
    groups = (await https.get("/apis", headers=AGGREGATED)).json["items"]
    (version,) = next(each for each in groups if each["metadata"]["name"] == group)["versions"]
    return version["freshness"], [each["resource"] for each in version.get("resources", ())]


async def schemas(https):
    """The URLs in the index of OpenAPI v3."""
    paths = (await https.get("/openapi/v3")).json["paths"]
    return {path: entry["serverRelativeURL"] for path, entry in paths.items()}


async def test_authorized_requests_reach_the_service_with_their_user(
    gateway, client, https, extension, monkeypatch
):
    monkeypatch.setattr(forwarding, "_CHECK_SECONDS", 0.01)
    assert (await register(https, api_service(port=extension.port)))["status"] == "True"
    assert await discovered(https) == ("Current", ["flunders"])
    assert (await https.get("/apis/wardle.example.com")).json["preferredVersion"]["version"] == "v1"
    async with https.session.ws_connect(f"{FLUNDERS}/a/shell") as socket:
        await socket.send_str("hello")
        assert await socket.receive_str() == "HELLO"
    urls = await schemas(https)
    assert urls["apis/apps/v1"] != "/openapi/v3/apis/apps/v1?hash=A1"
    await allow(client, "bob", "create watch", "flunders")
    async with gateway.https(await create_user(client, "bob", "dev")) as bob:
        assert (await bob.get(BASE)).json["resources"][0]["name"] == "flunders"
        assert (await bob.get(urls[BASE[1:]])).json["info"]["title"] == f"/openapi/v3{BASE}?hash=A1"
        assert 'cannot list resource "flunders"' in (await bob.get(FLUNDERS)).json["message"]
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
        async with bob.session.get(f"{FLUNDERS}?watch=1") as watch:
            assert await watch.content.readline() == b"first\n"
            await client.delete(User, "bob")
            with pytest.raises(aiohttp.ClientPayloadError):
                await watch.read()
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
