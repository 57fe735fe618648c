"""An extension apiserver behind the gateway, and the APIService that registers it."""

from __future__ import annotations

import asyncio
import base64
import json
import ssl

import pytest
from aiohttp import web

from h9s import pki
from h9s._pb.config_pb2 import ConfigMap
from h9s.gateway.aggregation import availability
from tests.waiting import expiring

SERVICES = "/apis/apiregistration.k8s.io/v1/apiservices"
BASE = "/apis/wardle.example.com/v1"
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
