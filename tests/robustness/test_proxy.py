"""The network between real replicas does what faults ask of it."""

from __future__ import annotations

import asyncio
import os
from contextlib import asynccontextmanager

import pytest

from h9s.clock import system_random
from h9s.local_cluster.ports import find_base_port
from tests.robustness.proxy import ProxiedNetwork, owner_of
from tests.stream_server import StreamServer, held
from tests.waiting import TIMEOUT_SECONDS, expiring


@asynccontextmanager
async def echo():
    """A server that repeats what it is told, and the proxy in front of it; both of this process."""
    base = find_base_port(workers=1, rng=system_random())
    # This process is r1 on both ends: what is dialled is a connection of r1 to r2.
    network = ProxiedNetwork(pids=lambda: {os.getpid(): "r1"})

    async def repeat(reader, writer):
        while data := await reader.read(1000):
            writer.write(data)

    async with StreamServer(repeat) as server:
        server.listen(port=base)
        network.listen("r2", port=base + 1, target_port=base)
        try:
            yield network, base + 1
        finally:
            await network.close()


def connection(port):
    return held(asyncio.open_connection("127.0.0.1", port))


async def answers(reader, writer, text=b"hello", *, within=TIMEOUT_SECONDS):
    writer.write(text)
    try:
        async with asyncio.timeout(within):
            return await reader.readexactly(len(text)) == text
    except TimeoutError:
        return False


async def test_the_proxy_forwards_data():
    async with echo() as (network, port), connection(port) as (reader, writer):
        assert await answers(reader, writer)
        assert network.carried == 1


@pytest.mark.parametrize("direction", [("r1", "r2"), ("r2", "r1")])
async def test_a_paused_direction_continues_without_loss(direction):
    async with echo() as (network, port), connection(port) as (reader, writer):
        assert await answers(reader, writer)
        network.hold(*direction)
        assert not await answers(reader, writer, b"wait", within=expiring(0.2))
        network.heal()
        async with asyncio.timeout(TIMEOUT_SECONDS):
            assert await reader.readexactly(4) == b"wait"


async def test_a_reset_breaks_existing_connections_and_allows_new_ones():
    async with echo() as (network, port):
        async with connection(port) as (reader, writer):
            assert await answers(reader, writer)
            network.reset("r2", "r1")
            with pytest.raises((ConnectionError, asyncio.IncompleteReadError)):
                async with asyncio.timeout(TIMEOUT_SECONDS):
                    await reader.readexactly(1)
        async with connection(port) as (reader, writer):
            assert await answers(reader, writer)


async def test_a_fault_affects_only_its_own_pair():
    async with echo() as (network, port), connection(port) as (reader, writer):
        assert await answers(reader, writer)
        network.reset("r1", "r3")
        network.cut("r2", "r3")
        assert await answers(reader, writer)


async def test_a_slow_connection_keeps_the_order():
    async with echo() as (network, port), connection(port) as (reader, writer):
        assert await answers(reader, writer)
        network.slow("r1", "r2", 0.1)
        begin = asyncio.get_running_loop().time()
        for number in range(10):
            writer.write(b"%d" % number)
            await asyncio.sleep(0)
        async with asyncio.timeout(TIMEOUT_SECONDS):
            assert await reader.readexactly(10) == b"0123456789"
        assert asyncio.get_running_loop().time() - begin >= 0.2


async def test_connections_of_unknown_replicas_are_refused():
    async with echo() as (network, port):
        network._pids = dict
        async with connection(port) as (reader, _):
            assert await reader.read(1) == b""
        assert network.carried == 0


def test_a_closed_connection_belongs_to_no_replica():
    assert owner_of(1, 2, {os.getpid(): "r1"}) == ""
