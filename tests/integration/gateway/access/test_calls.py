"""Every gRPC method and REST route, as each caller, gets what docs/reference/access.md says.

Writes that the page allows are dry runs, so the objects stay for the next call. All others are real.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from typing import Any
from unittest.mock import AsyncMock, Mock

import grpc
import pytest
from aiohttp import web

from cluster.slowness import scaled
from h9s import pki
from h9s._pb import api_pb2, history_pb2, history_pb2_grpc
from h9s._pb.access_pb2 import RequestInfo, User, UserInfo
from h9s._pb.rbac_pb2 import ClusterRoleBinding, RoleRef, Subject
from h9s._pb.snapshots_pb2 import ClaimSnapshot
from h9s.apiserver.auth import failed_sign_ins
from h9s.apiserver.rpc import listeners
from h9s.apiserver.rpc.join_token_file import format_tokens
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.gateway.aggregation import availability
from h9s.gateway.objects import watches
from h9s.gateway.own_api import raft
from h9s.kubelet.images.store import ArchiveStore
from h9s.kubelet.pods.desired_pods import DesiredPods, PodCheckpoint
from h9s.kubelet.saved_logs.folder import SavedLogFolder
from h9s.kubelet.saved_logs.saver import LogSaver
from h9s.kubelet.saved_logs.service import SavedLogsServer
from h9s.kubelet.server import server as howbelet
from h9s.kubelet.server.images import ImagesServer
from h9s.kubelet.volume_snapshots.stores import PoolStores
from h9s.kubelet.volume_snapshots.transfer import SnapshotsServer
from h9s.testing.virtual_loop import InlineExecutor
from tests.integration.apiserver import serving
from tests.integration.apiserver.serving import CA, CLOCK
from tests.integration.apiserver.users import create_user, named
from tests.integration.gateway.access.grpc_requests import (
    JOIN_TOKENS,
    method_requests,
    object_requests,
    send_grpc,
)
from tests.integration.gateway.access.objects import create_examples
from tests.integration.gateway.access.rest_requests import rest_requests, send_rest
from tests.integration.gateway.extension_server import (
    api_service,
    extension,  # noqa: F401
    register,
)
from tests.integration.gateway.serving import client_context
from tests.integration.ports import free_ports
from tests.waiting import TIMEOUT_SECONDS
from tools.reference.access import page
from tools.reference.access.cluster import NAMESPACE, NODE, OTHER_NAMESPACE, bindings

TABLE = page.parse(page.PAGE.read_text())


@pytest.fixture
def served(monkeypatch):
    """The names of the services that the apiserver has added to its ports."""
    names: dict[str, None] = {}
    monkeypatch.setattr(
        listeners._Unregistered, "add_registered_method_handlers", lambda _, name, __: names.setdefault(name)
    )
    return names


@pytest.fixture
def members():
    return AsyncMock(announce=Mock())


@pytest.fixture
async def apiserver(served, members, tmp_path, monkeypatch):
    tokens = tmp_path / "join-tokens.yaml"
    tokens.write_bytes(format_tokens(JOIN_TOKENS))
    settings = replace(serving.settings(), join_tokens=tokens)
    monkeypatch.setattr(serving, "settings", lambda _: settings)
    async with serving.serving(members) as running:
        yield running


@pytest.fixture
async def callers(client, https, extension, monkeypatch):  # noqa: F811
    """The credential of each, in a cluster with an object of every kind."""
    await create_examples(https)
    # `extension` has the gateway check the service twenty times a second.
    monkeypatch.setattr(availability, "_AVAILABLE_SECONDS", scaled(600))
    await register(https, api_service(port=extension.port))
    await client.create_join_token()
    users = {name: await create_user(client, name) for name in ("revoked", "viewer", "editor")}
    everything = ClusterRoleBinding(
        metadata=named("revoked"),
        subjects=[Subject(kind="User", name="revoked")],
        role_ref=RoleRef(kind="ClusterRole", name="cluster-admin"),
    )
    for binding in (*bindings(), everything):
        await client.create(binding)
    for user, namespace in (("viewer", NAMESPACE), ("editor", OTHER_NAMESPACE), ("revoked", "")):
        # The leader creates and aggregates the default roles in the background.
        access = RequestInfo(verb="get", resource="pods", namespace=namespace)
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while not (await client.access.review_access(access, user=UserInfo(username=user))).allowed:
                await asyncio.sleep(0.02)
    await client.delete(User, "revoked")
    admin: dict[str, Any] = {"common_name": "root", "organization": pki.ROLE_ADMIN}
    return {
        **users,
        "nobody": None,
        "foreign": pki.issue(pki.create_ca("test"), **admin),
        # No certificate ends before its CA begins, which is some minutes ago.
        "expired": pki.issue(CA, **admin, days=0, clock=_TwoDaysAgo()),
        "node": pki.issue(CA, common_name=NODE, organization=pki.ROLE_NODE),
        "admin": pki.issue(CA, **admin),
    }


class _TwoDaysAgo(SystemClock):
    def wall(self) -> float:
        return super().wall() - 2 * pki.DAY_SECONDS


@pytest.fixture
async def howbelet_address(tmp_path):
    """Of a howbelet that has no pods."""
    desired = DesiredPods(PodCheckpoint(tmp_path), on_change=lambda _: None)
    desired.finish_list(set())
    own = pki.issue(
        CA, common_name=NODE, organization=pki.ROLE_NODE, dns_names=[pki.HOWBELET_NAME], server=True
    )
    address = f"127.0.0.1:{free_ports(1)[0]}"
    config = ClientConfig((address,), CA.certificate, own.certificate, own.key)
    meter = AsyncMock(**{"usage.return_value": api_pb2.UsageResponse()})
    history = AsyncMock(**{"read.return_value": api_pb2.UsageHistoryResponse()})
    images = ImagesServer(
        ArchiveStore(tmp_path / "images", clock=CLOCK), on_upload=lambda: None, is_secure=True
    )
    api = AsyncMock(**{"get.return_value": ClaimSnapshot(), "list.return_value.items": []})
    snapshots = SnapshotsServer(api, PoolStores(tmp_path), node_name=NODE, is_secure=True)
    folder = SavedLogFolder(tmp_path / "logs")
    saver = LogSaver(AsyncMock(), folder, node_name=NODE, clock=CLOCK, disk=InlineExecutor())
    server = await howbelet.serve(
        howbelet.PodsServer(desired, AsyncMock(), clock=CLOCK, is_secure=True),
        howbelet.MetricsServer(meter, history, is_secure=True),
        address=address,
        config=lambda: config,
        others=[images.add_to, snapshots.add_to, SavedLogsServer(saver, is_secure=True).add_to],
    )
    yield address
    await howbelet.stop(server)


@asynccontextmanager
async def changing_nothing(apiserver: serving.Serving) -> AsyncIterator[None]:
    """Fails if the block writes anything. In the background, the apiserver keeps nodes and endpoints."""
    before = apiserver.store.revision
    yield
    async with apiserver.channel() as channel:
        request = history_pb2.RevisionsRequest(after_revision=before)
        answer = await history_pb2_grpc.HistoryStub(channel).Revisions(request)
    assert not answer.more
    changes = [(each.author, change.key.kind) for each in answer.revisions for change in each.changes]
    background = {("system/h9s-apiserver", kind) for kind in ("Node", "Endpoints", "EndpointSlice")}
    # Every user may make a sign-in link, which has no dry run.
    background.add(("system/h9s-apiserver", "Lease"))
    assert set(changes) <= background


def require_complete(protocol, requests):
    """The page has all calls, and no others."""
    assert {request.call for request in requests} == {
        call for call in TABLE if call.table.startswith(protocol)
    }


async def require_as_on_the_page(caller, send, requests):
    answers = await send(requests, dry_run=lambda call: TABLE[call][caller] == page.YES)
    assert len(answers) == len(requests)
    wrong = [
        f"{caller}: {call}: {outcome}, not {TABLE[call][caller]}"
        for call, outcome in answers
        if outcome != TABLE[call][caller]
    ]
    assert not wrong, "\n".join(wrong)


async def test_every_rest_route(apiserver, gateway, https, extension, callers, monkeypatch):  # noqa: F811
    requests = [request async for request in rest_requests(https)]
    require_complete("REST", requests)
    # Each route must refuse the revoked user itself; the limit on failed sign-ins has its own test.
    monkeypatch.setattr(failed_sign_ins, "BURST", 10**6)
    # A TLS handshake takes as long as several requests. So a connection goes on after a 401, and after a
    # watch, which ends as soon as the apiserver has accepted it.
    monkeypatch.setattr(web.StreamResponse, "force_close", lambda _: None)
    monkeypatch.setattr(watches, "_DEFAULT_SECONDS", (0, 0))
    extension.ends_watches = True
    # All requests share one event loop with the apiserver.
    monkeypatch.setattr(raft, "_ANSWER_SECONDS", scaled(60))
    monkeypatch.setattr(raft, "_CHECK_SECONDS", scaled(60))
    for caller in page.CALLERS:
        send = partial(send_rest, gateway.port, client_context(callers[caller]))
        async with changing_nothing(apiserver):
            await require_as_on_the_page(caller, send, requests)


async def test_every_grpc_method(apiserver, served, members, client, callers, howbelet_address):
    join = "h9s.v1.Join"
    ports = {
        (apiserver.address, pki.APISERVER_NAME): [
            *method_requests(page.API_PORT, [name for name in served if name != join]),
            *[request async for request in object_requests(client)],
        ],
        (apiserver.join_address, pki.APISERVER_NAME): list(method_requests(page.JOIN_PORT, [join])),
        (howbelet_address, pki.HOWBELET_NAME): list(
            method_requests(
                page.HOWBELET,
                [
                    "h9s.v1.Pods",
                    "h9s.v1.Metrics",
                    "h9s.v1.Images",
                    "h9s.v1.ImageArchives",
                    "h9s.v1.SavedLogs",
                    "h9s.v1.Snapshots",
                ],
            )
        ),
    }
    require_complete("gRPC", [request for requests in ports.values() for request in requests])

    async def ask(caller):
        own = callers[caller]
        credentials = grpc.ssl_channel_credentials(CA.certificate, own and own.key, own and own.certificate)
        for (address, name), requests in ports.items():
            await require_as_on_the_page(caller, partial(send_grpc, address, name, credentials), requests)

    async with changing_nothing(apiserver):
        for caller in page.CALLERS:
            if caller != "admin":
                await ask(caller)
    assert not members.mock_calls
    # Join tokens and changes of the replicas have no dry run.
    await ask("admin")
    assert {name for name, *_ in members.mock_calls} == {"add", "announce", "promote", "remove", "transfer"}
