from __future__ import annotations

from contextlib import AsyncExitStack

from h9s import pki
from h9s._pb import api_pb2, api_pb2_grpc, core_pb2, meta_pb2
from h9s.client.connection.grpc_transport import open_channel
from h9s.gateway.router import Router
from h9s.gateway.server import Limits, Server
from tests.integration.apiserver.serving import CLOCK
from tests.integration.gateway.raw_http import connected
from tests.integration.gateway.serving import gateway_config, running
from tests.waiting import TIMEOUT_SECONDS


async def test_a_grpc_client_reaches_an_apiserver_through_the_port_of_a_gateway(apiserver, gateway):
    # A gateway may not speak for a node, so only the node's own TLS connection can read this.
    config = apiserver.config("n1", pki.ROLE_NODE)
    async with open_channel(f"127.0.0.1:{gateway.port}", config) as channel:
        request = api_pb2.GetRequest(key=api_pb2.ObjectKey(kind="Namespace", name="default"))
        answer = await api_pb2_grpc.ObjectsStub(channel).Get(
            request, wait_for_ready=True, timeout=TIMEOUT_SECONDS
        )
    assert b"default" in answer.object.value.value


async def test_stalled_handshakes_do_not_end_its_connection(apiserver, client):
    handler, config = Router(client, clock=CLOCK).handle, gateway_config(apiserver.address)
    async with (
        running(Server(handler, config, clock=CLOCK, limits=Limits(handshakes=1))) as gateway,
        open_channel(f"127.0.0.1:{gateway.port}", apiserver.config()) as channel,
        AsyncExitStack() as stack,
    ):
        request = api_pb2.WatchRequest(key=api_pb2.ObjectKey(kind="Namespace"))
        watch = api_pb2_grpc.ObjectsStub(channel).Watch(request, wait_for_ready=True, timeout=TIMEOUT_SECONDS)
        await watch.read()
        stalled = [await stack.enter_async_context(connected(gateway, tls=False)) for _ in range(2)]
        assert await stalled[0][0].read() == b""
        await client.create(core_pb2.Namespace(metadata=meta_pb2.ObjectMeta(name="later")))
        while isinstance(response := await watch.read(), api_pb2.WatchResponse) and not response.events:
            continue
        assert isinstance(response, api_pb2.WatchResponse)
