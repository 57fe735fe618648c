import asyncio
import random

import dns.message
import dns.rcode

from cluster.slowness import scaled
from h9s.clock import SystemClock
from h9s.proxy.dns.resolver import Resolver
from h9s.proxy.dns.server import DnsServer
from h9s.proxy.dns.upstream import Server, Upstream
from h9s.proxy.dns.zone import Zone


async def test_the_number_of_waiting_queries_is_limited(monkeypatch):
    monkeypatch.setattr("h9s.proxy.dns.server._MAX_WAITING", 3)
    is_away = asyncio.Event()

    async def exchange(query, server, *, timeout):
        await is_away.wait()
        raise ConnectionRefusedError

    clock = SystemClock()
    upstream = Upstream(lambda: [Server("192.0.2.1")], clock=clock, rng=random.Random(1), exchange=exchange)
    server = DnsServer(Resolver(Zone(domain="cluster.local", dns_address=""), upstream), clock=clock)
    query = dns.message.make_query("example.com", "A").to_wire()
    replies: list[bytes] = []
    for _ in range(5):
        server.answer_datagram(query, replies.append)
    # The two that find no room are not kept waiting.
    assert [dns.message.from_wire(each).rcode() for each in replies] == [dns.rcode.SERVFAIL] * 2
    is_away.set()
    async with asyncio.timeout(scaled(10)):
        while len(replies) < 5:
            await asyncio.sleep(0)
    await server.close()
    await upstream.close()
