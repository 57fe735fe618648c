"""A frozen apiserver keeps its connections open, and its kernel acknowledges all that clients send."""

from __future__ import annotations

import asyncio
from contextlib import closing, suppress
from dataclasses import replace

import pytest

from h9s import pki
from h9s._pb.network_pb2 import ProxyReport
from h9s.client.connection.grpc_transport import GrpcTransport
from h9s.client.connection.transport import REPORT
from h9s.errors import UnavailableError
from tests.integration.apiserver.serving import serving
from tests.waiting import until

#: Less than the minute after which gRPC gives up by default.
LIMIT_SECONDS = 45


async def test_a_daemon_ends_a_stream_on_which_it_only_writes():
    frozen = asyncio.Event()

    async def copy(reader, writer):
        with suppress(ConnectionError):
            while data := await reader.read(65536):
                if not frozen.is_set():
                    writer.write(data)

    async def relay(from_client, to_client):
        from_server, to_server = await asyncio.open_connection("127.0.0.1", server.server.api_port)
        with closing(to_client), closing(to_server):
            await asyncio.gather(copy(from_client, to_server), copy(from_server, to_client))

    async with serving() as server, await asyncio.start_server(relay, "127.0.0.1", 0) as listener:
        transport = GrpcTransport(replace(server.config("n1", pki.ROLE_NODE), generation=0))
        try:
            stream = transport.duplex(f"127.0.0.1:{listener.sockets[0].getsockname()[1]}", REPORT)
            await stream.write(ProxyReport(name="n1"))
            await until(server.server.proxies.active_proxies)
            frozen.set()
            with pytest.raises(UnavailableError):
                await asyncio.wait_for(stream.read(), LIMIT_SECONDS)
        finally:
            await transport.close()
