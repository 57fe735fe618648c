"""An HTTPS server for webhooks in the test's process, and configurations that lead to it."""

from __future__ import annotations

import asyncio
import base64
import inspect
import json
import ssl
import tempfile
from collections import defaultdict
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import cache
from typing import Any

from aiohttp import web

from h9s import pki
from h9s._pb import webhooks_pb2
from h9s.api.manifests import codec
from tests.waiting import expiring

AUTHORITY = pki.create_ca("webhooks")
#: The server's certificate is for 127.0.0.1, localhost, and this Service of the namespace `default`.
SERVICE = "hooks"
Document = dict[str, Any]


def allow(**fields: Any) -> Document:
    return {"allowed": True, **fields}


def deny(**status: Any) -> Document:
    return {"allowed": False, "status": status}


def patch(*operations: Document, **fields: Any) -> Document:
    encoded = base64.b64encode(json.dumps(operations).encode()).decode()
    return allow(patch=encoded, patchType="JSONPatch", **fields)


def put(path: str, value: Any) -> Document:
    return {"op": "add", "path": path, "value": value}


class WebhookServer:
    """Each path has a handler, which takes the review's request. It returns the response, or a whole HTTP
    response; it may be a coroutine. Paths without one allow everything."""

    def __init__(self) -> None:
        self.port = 0
        self.handlers: dict[str, Callable[[Document], Any]] = {}
        #: By path, without its slash.
        self.requests: defaultdict[str, list[Document]] = defaultdict(list)
        #: Of all requests, in their order.
        self.http: list[web.BaseRequest] = []
        self.client_ports: set[int] = set()
        #: Handlers that hang wait for it. It is set at the end at the latest.
        self.released = asyncio.Event()

    async def hang(self, _request: Document) -> Document:
        await self.released.wait()
        return allow()

    def client_config(self, path: str) -> webhooks_pb2.WebhookClientConfig:
        url = f"https://127.0.0.1:{self.port}/{path}"
        return webhooks_pb2.WebhookClientConfig(url=url, ca_bundle=AUTHORITY.certificate)

    def webhook(self, path: str, *resources: str, rule: Document | None = None, **fields: Any) -> Document:
        """The webhook `PATH.example.com`, for all operations; by default on configmaps."""
        everything = {"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"]}
        return {
            "name": f"{path}.example.com",
            "clientConfig": {"url": self.client_config(path).url, "caBundle": ca_bundle()},
            "rules": [{**everything, "resources": list(resources or ["configmaps"]), **(rule or {})}],
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
            "timeoutSeconds": 30,
            **fields,
        }

    async def handle(self, http: web.BaseRequest) -> web.StreamResponse:
        review, path = json.loads(await http.content.read()), http.path[1:]
        request = review.pop("request")
        assert http.transport is not None
        self.client_ports.add(http.transport.get_extra_info("peername")[1])
        self.http.append(http)
        self.requests[path].append(request)
        response = self.handlers.get(path, lambda _: allow())(request)
        response = await response if inspect.isawaitable(response) else response
        if isinstance(response, web.StreamResponse):
            return response
        return web.json_response({**review, "response": {"uid": request["uid"], **response}})


def ca_bundle() -> str:
    return base64.b64encode(AUTHORITY.certificate).decode()


def mutating(*webhooks: Document, name: str = "test") -> Any:
    return _configuration("MutatingWebhookConfiguration", name, webhooks)


def validating(*webhooks: Document, name: str = "test") -> Any:
    return _configuration("ValidatingWebhookConfiguration", name, webhooks)


def _configuration(kind: str, name: str, webhooks: tuple[Document, ...]) -> Any:
    head = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": name}}
    return codec.from_dict({**head, "webhooks": list(webhooks)})


@cache
def _server_context() -> ssl.SSLContext:
    own = pki.issue(
        AUTHORITY,
        common_name="webhooks",
        organization="test",
        dns_names=["localhost", f"{SERVICE}.default.svc"],
        ip_addresses=["127.0.0.1"],
        server=True,
    )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with tempfile.NamedTemporaryFile() as file:
        file.write(own.certificate + own.key)
        file.flush()
        context.load_cert_chain(file.name)
    return context


@asynccontextmanager
async def serving_webhooks() -> AsyncIterator[WebhookServer]:
    """Serve on loopback until the block ends."""
    server = WebhookServer()
    handler = web.Server(server.handle, access_log=None)
    runner = web.ServerRunner(handler, shutdown_timeout=expiring(1))
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=_server_context()).start()
    server.port = runner.addresses[0][1]
    try:
        yield server
    finally:
        server.released.set()
        # An orderly end of TLS would wait for clients that do not read while they are idle.
        for connection in handler.connections:
            if connection.transport is not None:
                connection.transport.abort()
        await runner.cleanup()
