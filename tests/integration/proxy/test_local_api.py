"""The address that leads to all gateways, with servers that answer, refuse, close or stay silent."""

from __future__ import annotations

import asyncio
import random
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress

import pytest
import uvloop

from cluster.slowness import scaled
from h9s.client.cluster.gateways import Address
from h9s.local_cluster.ports import is_free
from h9s.proxy.local_api import LocalApi, Timings
from tests.integration.ports import free_ports

pytestmark = pytest.mark.timeout(60)

HOST = "127.0.0.1"
HELLO = b"\x16\x03\x01\x00\x05hello"
TIMINGS = Timings(next_gateway=0.01, drain=0.0, listen=0.01)


@asynccontextmanager
async def gateway(*, answers: bool = True) -> AsyncIterator[Address]:
    """Sends everything back, or closes at once."""

    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(ConnectionError):
            while answers and (data := await reader.read(1 << 16)):
                writer.write(data)
                await writer.drain()

    async with await asyncio.start_server(echo, HOST, 0) as server:
        yield server.sockets[0].getsockname()


@asynccontextmanager
async def running(*gateways: Address, port: int = 0, timings: Timings = TIMINGS, **options):
    port = port or free_ports(1)[0]
    api = LocalApi(port, rng=random.Random(1), timings=timings, **options)
    api.set_gateways(gateways)
    async with asyncio.TaskGroup() as group:
        task = group.create_task(api.run())
        await listening(port)
        yield api, port
        task.cancel()


async def listening(port: int) -> None:
    while is_free(port):
        await asyncio.sleep(0.005)


@asynccontextmanager
async def connected(port: int):
    reader, writer = await asyncio.open_connection(HOST, port)
    with closing(writer):
        writer.write(HELLO)
        assert await reader.readexactly(len(HELLO)) == HELLO
        yield reader, writer


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run])
def test_no_connection_fails_while_one_gateway_answers(run):
    async def main() -> None:
        dead = (HOST, free_ports(1)[0])
        data = random.Random(2).randbytes(1 << 20)
        with socket.create_server((HOST, 0)) as frozen:
            async with (
                gateway() as good,
                gateway(answers=False) as stopping,
                running(good, dead, stopping, frozen.getsockname(), own=[frozen.getsockname()]) as (_, port),
            ):
                for _ in range(10):
                    async with connected(port) as (reader, writer):
                        writer.write(data)
                        assert await reader.readexactly(len(data)) == data
                # The frozen one has got nothing else, and its connection is closed.
                with frozen.accept()[0] as first:
                    assert await asyncio.to_thread(first.recv, 100, socket.MSG_WAITALL) in (HELLO, b"")

    run(main())


async def test_connections_end_when_their_gateway_is_no_longer_listed():
    async with gateway() as one, gateway() as other, running(one) as (api, port):
        async with connected(port) as (reader, writer):
            # Neither a short absence nor an empty list counts.
            for listed in ([other], [one], []):
                api.set_gateways(listed)
            writer.write(b"more")
            assert await reader.readexactly(4) == b"more"
            api.set_gateways([other])
            assert await reader.read() == b""
        async with connected(port):
            pass


async def test_a_connection_ends_although_its_frozen_gateway_takes_no_more_data():
    with socket.create_server((HOST, 0)) as server:
        server.setblocking(False)
        frozen = server.getsockname()
        async with gateway() as other, running(frozen) as (api, port):
            reader, writer = await asyncio.open_connection(HOST, port)
            writer.write(HELLO)
            accepted, _ = await asyncio.get_running_loop().sock_accept(server)
            with accepted, closing(writer):
                accepted.send(HELLO)
                assert await reader.readexactly(len(HELLO)) == HELLO
                writer.write(bytes(64 << 20))
                sides = api._connections[frozen]
                while not any(side.transport.get_write_buffer_size() for side in sides):
                    await asyncio.sleep(0.005)
                (forwarding,) = (t for t in asyncio.all_tasks() if t.get_name() == "local-api-connection")
                api.set_gateways([other])
                await asyncio.wait_for(forwarding, scaled(30))
                writer.transport.abort()


@pytest.mark.parametrize(
    ("sent", "seconds"),
    [(HELLO, scaled(600)), (b"GET / HTTP/1.1\r\n\r\n", scaled(600)), (HELLO[:7], 0.1), (b"", 0.1)],
)
async def test_a_connection_that_leads_nowhere_is_closed(sent: bytes, seconds: float):
    async with running((HOST, free_ports(1)[0]), timings=Timings(handshake=seconds)) as (_, port):
        reader, writer = await asyncio.open_connection(HOST, port)
        with closing(writer):
            writer.write(sent)
            assert await reader.read() == b""


async def test_a_taken_port_is_reported_and_waited_for(caplog: pytest.LogCaptureFixture):
    (port,) = free_ports(1)
    with socket.create_server((HOST, port)) as other:
        async with gateway() as one, running(own=[one], port=port):
            while f"cannot listen for kubectl at {HOST}:{port}" not in caplog.text:
                await asyncio.sleep(0.005)
            other.close()
            await listening(port)
            async with connected(port):
                pass
