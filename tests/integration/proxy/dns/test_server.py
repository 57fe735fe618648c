"""The DNS server's TCP connections, on the daemons' event loop."""

import asyncio
import random
import socket
import struct

import dns.message

from cluster.slowness import scaled
from h9s.clock import SystemClock
from h9s.proxy.dns.resolver import Resolver
from h9s.proxy.dns.server import DnsServer
from h9s.proxy.dns.upstream import Server, Upstream
from h9s.proxy.dns.zone import Zone
from tests.integration.ports import free_ports
from tests.loose_errors import LooseErrors


async def test_a_client_may_reset_its_connection_before_the_answer(monkeypatch):
    loose = LooseErrors()
    is_asked, is_lost = asyncio.Event(), asyncio.Event()
    connection_lost = asyncio.StreamReaderProtocol.connection_lost

    def notice_loss(protocol, error):
        connection_lost(protocol, error)
        is_lost.set()

    async def exchange(query, server, *, timeout):
        is_asked.set()
        await is_lost.wait()
        return dns.message.make_response(query)

    monkeypatch.setattr(asyncio.StreamReaderProtocol, "connection_lost", notice_loss)
    clock = SystemClock()
    upstream = Upstream(lambda: [Server("192.0.2.1")], clock=clock, rng=random.Random(1), exchange=exchange)
    resolver = Resolver(Zone(domain="cluster.local", dns_address=""), upstream)
    server = await DnsServer.open(resolver, host="127.0.0.1", port=free_ports(1)[0], clock=clock)
    async with asyncio.timeout(scaled(10)):
        with socket.create_connection(server.address) as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            client.sendall(dns.message.make_query("example.com", "A").to_wire(prepend_length=True))
            await is_asked.wait()
        while server._connections:
            await asyncio.sleep(0)
    await server.close()
    await upstream.close()
    assert await loose.collect() == []
