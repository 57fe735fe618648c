"""Three real replicas in one process: mTLS on loopback, journals on disk."""

from __future__ import annotations

import asyncio
import ssl
from contextlib import suppress

import pytest

from cluster.slowness import scaled
from h9s import pki
from h9s.errors import NotLeaderError
from h9s.raft.transport.connections import TlsFiles
from tests.integration.raft.three_replicas import NAMES, commit, put
from tests.integration.raft.three_replicas import replicas as replicas
from tests.stream_server import held
from tests.waiting import TIMEOUT_SECONDS, until


async def convergence(cluster):
    """Until all have the same state: the leader also writes of its own accord, and is a moment ahead then."""
    await until(lambda: len({store.machine.state_hash() for store in cluster.stores.values()}) == 1)


async def test_an_acknowledged_write_is_visible_on_every_replica(replicas):
    outcome = await commit(replicas, put("a"))
    for store in replicas.stores.values():
        await store.read_barrier(timeout=TIMEOUT_SECONDS)
        assert store.view().get("/sim/Item//a").mod_revision == outcome.revision
    await convergence(replicas)


async def test_a_follower_refuses_a_write_and_names_the_leader(replicas):
    leader = await replicas.leader()
    follower = next(name for name in NAMES if name != leader)
    await until(lambda: replicas.stores[follower].leadership().leader_id == leader)
    with pytest.raises(NotLeaderError) as caught:
        await replicas.stores[follower].propose(put("a"), timeout=scaled(1))
    assert caught.value.leader_address == replicas.addresses[leader]


async def test_a_lost_leader_loses_no_write_and_a_retry_is_not_executed_twice(replicas):
    first = put("a")
    before = await commit(replicas, first)
    lost = await replicas.leader()
    await replicas.stop(lost)
    again = await commit(replicas, first)
    assert again.replayed
    assert again.revision == before.revision
    await commit(replicas, put("b"))
    await replicas.start(lost)
    store = replicas.stores[lost]
    await store.read_barrier(timeout=TIMEOUT_SECONDS)
    assert [kv.key for kv in store.view().scan("/sim/")] == ["/sim/Item//a", "/sim/Item//b"]


async def test_all_replicas_stopped_at_once_come_back_with_everything(replicas):
    for number in range(200):
        await commit(replicas, put(f"k{number % 50}", bytes(2000)))
    revision = replicas.stores[await replicas.leader()].revision
    for name in NAMES:
        await replicas.stop(name)
    for name in NAMES:
        await replicas.start(name)
    for store in replicas.stores.values():
        await store.read_barrier(timeout=TIMEOUT_SECONDS)
        assert store.revision == revision
        assert len(store.machine) == 50


async def test_many_writers_share_log_entries(replicas):
    leader = replicas.stores[await replicas.leader()]
    before = leader.node.core.last_index
    writing = (leader.propose(put(f"k{n}"), timeout=TIMEOUT_SECONDS) for n in range(500))
    outcomes = await asyncio.gather(*writing)
    assert len({outcome.revision for outcome in outcomes}) == 500
    assert leader.node.core.last_index - before < 50


async def test_a_replica_with_anothers_certificate_is_refused(replicas, caplog):
    leader = await replicas.leader()
    other = next(name for name in NAMES if name != leader)
    await replicas.stop(other)
    impostor = next(name for name in NAMES if name not in (leader, other))
    await replicas.start(other, tls_of=impostor)
    await until(lambda: "its certificate says" in caplog.text)
    assert other not in replicas.stores[leader].node.connected


async def test_a_connection_that_sends_garbage_is_refused(replicas, caplog):
    loose = []
    loop = asyncio.get_running_loop()
    loop.set_exception_handler(lambda _, context: loose.append(context))
    node = pki.issue(replicas.ca, common_name="n1", organization="h9s:node")
    node.save(replicas.folder / "n1.crt", replicas.folder / "n1.key")
    tls = TlsFiles(replicas.folder / "ca.crt", replicas.folder / "n1.crt", replicas.folder / "n1.key")
    host, _, port = replicas.addresses["r1"].rpartition(":")
    context = tls.context(ssl.Purpose.SERVER_AUTH)
    reader, writer = await asyncio.open_connection(
        host, int(port), ssl=context, server_hostname="h9s-apiserver"
    )
    writer.write(b"\x01\x00\x00\x00\xff")
    async with asyncio.timeout(TIMEOUT_SECONDS):
        with suppress(ConnectionError):
            while await reader.read(1000):
                pass
    writer.close()
    assert "does not speak our protocol" in caplog.text
    assert loose == []


async def test_a_replica_that_stops_closes_connections_without_a_hello(replicas):
    tls = TlsFiles(replicas.folder / "ca.crt", replicas.folder / "r2.crt", replicas.folder / "r2.key")
    host, _, port = replicas.addresses["r1"].rpartition(":")
    context = tls.context(ssl.Purpose.SERVER_AUTH)
    opening = asyncio.open_connection(host, int(port), ssl=context, server_hostname="h9s-apiserver")
    async with held(opening) as (reader, _):
        # It has introduced itself, and waits for us.
        assert await reader.read(1000)
        await replicas.stop("r1")
        async with asyncio.timeout(TIMEOUT_SECONDS):
            with suppress(ConnectionError):
                assert await reader.read() == b""


async def test_a_replica_of_another_cluster_is_refused(replicas, caplog):
    leader = await replicas.leader()
    other = next(name for name in NAMES if name != leader)
    await replicas.stop(other)
    await replicas.start(other, cluster_id="elsewhere")
    await until(lambda: "belongs to the cluster" in caplog.text)
    assert other not in replicas.stores[leader].node.connected


async def test_a_replica_that_needs_compacted_entries_gets_a_snapshot(replicas):
    leader = await replicas.leader()
    behind = next(name for name in NAMES if name != leader)
    await replicas.stop(behind)
    written = 0
    while any(store.node.journal[0].index <= 60 for store in replicas.stores.values()):
        await commit(replicas, put(f"k{written}", bytes(5000)))
        written += 1
    await replicas.start(behind)
    store = replicas.stores[behind]
    await store.read_barrier(timeout=TIMEOUT_SECONDS)
    assert len(store.machine) == written
    assert store.node.journal[0].index > 60
    await convergence(replicas)
