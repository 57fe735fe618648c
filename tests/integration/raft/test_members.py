"""Replicas that come, go, move and lose their data, over real connections."""

from __future__ import annotations

import asyncio
import random

import pytest

from cluster.slowness import scaled
from h9s import pki
from h9s.errors import H9sError
from h9s.raft.errors import RemovedError
from h9s.raft.members.configuration import Configuration
from tests.integration.ports import free_ports
from tests.integration.raft.three_replicas import (
    NAMES,
    commit,
    put,
    replicas,  # noqa: F401
)
from tests.waiting import TIMEOUT_SECONDS, until


def add_replica(cluster, name):
    """Make a further replica's certificate and address; it knows of all the others."""
    credential = pki.issue(
        cluster.ca, common_name=name, organization="h9s:replica", dns_names=["h9s-apiserver"], server=True
    )
    credential.save(cluster.folder / f"{name}.crt", cluster.folder / f"{name}.key")
    cluster.addresses[name] = f"127.0.0.1:{free_ports(1)[0]}"


async def ask(cluster, request):
    """Of whoever leads, until somebody does it."""
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while True:
            leader = cluster.stores[await cluster.leader()]
            try:
                return await request(leader.administration)
            except H9sError:
                await asyncio.sleep(0.05)


def effective(cluster):
    """Who takes part, as the leader has it; nobody while there is none."""
    ready = [store for store in cluster.stores.values() if store.leadership().ready]
    return ready[0].membership.effective if ready else Configuration()


async def becomes(cluster, name, condition):
    """Wait until a member is as it should be."""
    await until(lambda: (found := effective(cluster).get(name)) is not None and condition(found))


async def join(cluster, name):
    add_replica(cluster, name)
    await cluster.start(name, incarnation=random.getrandbits(62))
    address = cluster.addresses[name]
    await ask(cluster, lambda a: a.add(name, api_address=address, peer_address=address, timeout=scaled(5)))
    await ask(cluster, lambda a: a.promote(name, timeout=scaled(5)))


@pytest.mark.parametrize("name", ["r0", "r4"])
async def test_a_new_replica_joins_and_either_side_may_connect(replicas, name):  # noqa: F811
    await commit(replicas, put("a"))
    await join(replicas, name)
    await becomes(replicas, name, lambda member: member.voter)
    store = replicas.stores[name]
    await store.read_barrier(timeout=TIMEOUT_SECONDS)
    assert store.view().get("/sim/Item//a") is not None
    await ask(replicas, lambda a: a.transfer(name))
    await until(lambda: store.leadership().role == "leader")
    await commit(replicas, put("b"))


async def test_a_removed_replica_stops(replicas):  # noqa: F811
    leader = await replicas.leader()
    name = next(name for name in NAMES if name != leader)
    removed = []
    replicas.stores[name]._on_removed = lambda: removed.append(name)
    await ask(replicas, lambda a: a.remove(name, timeout=scaled(5)))
    await until(lambda: replicas.fatal)
    assert isinstance(replicas.fatal.pop(), RemovedError)
    assert removed == [name]
    await replicas.stop(name)
    await commit(replicas, put("a"))


async def test_a_replica_that_lost_its_data_rejoins(replicas):  # noqa: F811
    await commit(replicas, put("a"))
    leader = await replicas.leader()
    name = next(name for name in NAMES if name != leader)
    await replicas.stop(name)
    await replicas.start(name, incarnation=4711, folder="anew")
    await becomes(replicas, name, lambda member: member.voter and member.incarnation == 4711)
    store = replicas.stores[name]
    await store.read_barrier(timeout=TIMEOUT_SECONDS)
    assert store.view().get("/sim/Item//a") is not None


async def test_a_replica_gets_a_new_address(replicas):  # noqa: F811
    """Only its own settings say where it is now."""
    leader = await replicas.leader()
    for name in (name for name in NAMES if name != leader):
        await replicas.stop(name)
        old, new = replicas.addresses[name], f"127.0.0.1:{free_ports(1)[0]}"
        await replicas.start(name, moved_to=new)
        assert replicas.addresses[name] == old
        await becomes(replicas, name, lambda member, new=new: member.peer_address == new)
        await replicas.stores[name].read_barrier(timeout=TIMEOUT_SECONDS)


async def test_all_replicas_get_new_addresses_at_once(replicas):  # noqa: F811
    await commit(replicas, put("a"))
    await until(lambda: all(store.membership.index for store in replicas.stores.values()))
    for name in NAMES:
        await replicas.stop(name)
        replicas.addresses[name] = f"127.0.0.1:{free_ports(1)[0]}"
    for name in NAMES:
        await replicas.start(name)
    await commit(replicas, put("b"))
    await until(
        lambda: {m.peer_address for m in effective(replicas).members} == {*replicas.addresses.values()}
    )
