"""A server keeps the leadership and the Leases only while it shows that it can do the work."""

from __future__ import annotations

import asyncio
from contextlib import aclosing

import pytest

from cluster.sim.whole.cluster import CONTROLLERS, HOWBELET, SCHEDULER, simulate
from h9s._pb.apps_pb2 import ReplicaSet
from h9s._pb.coordination_pb2 import Lease
from h9s.api.cluster.components import REPLACED_HOLDER
from h9s.client.election import NAMESPACE
from h9s.diagnosis.servers import of_servers
from h9s.diagnosis.verdict import Subject
from tests.sim.planning import THREE, make, serving, workload

SERVERS = ("n1", "n2", "n3")
YEAR = 365 * 86_400.0


async def seconds_until(cluster, condition):
    """Wait for the condition, and check all the while that no program is active twice."""
    began = cluster.loop.time()
    while not condition():
        assert all(len(machines) <= 1 for machines in cluster.active.values()), cluster.active
        assert cluster.loop.time() < began + 120, "it does not happen"
        await asyncio.sleep(0.02)
    return cluster.loop.time() - began


def has_left(cluster, name):
    """Whether other servers have the leadership and both Leases."""
    holders = [cluster.replicas.ready_leaders(), *cluster.active.values()]
    return all(each and name not in each for each in holders)


async def stays_away(cluster, name, seconds=60):
    for _ in range(seconds * 10):
        assert has_left(cluster, name)
        await asyncio.sleep(0.1)


async def lead_on(cluster, name):
    await cluster.store.administration.transfer(name)
    await asyncio.sleep(1.0)


@pytest.mark.parametrize("also_leads", [True, False])
@pytest.mark.parametrize("seed", range(2))
def test_a_server_whose_port_drops_large_messages_loses_its_roles_for_good(seed, also_leads):
    async def story(cluster):
        (name,) = cluster.active[CONTROLLERS]
        await lead_on(cluster, name if also_leads else min({*SERVERS} - {name}))
        cluster.break_port(name)
        assert await seconds_until(cluster, lambda: has_left(cluster, name)) < 16
        await asyncio.sleep(10)
        # The others must also have stopped watching through the sick server.
        healthy = min({*SERVERS} - {name})
        await cluster.create([workload("web", pod=f"nodeSelector: {{kubernetes.io/hostname: {healthy}}}")])
        assert await seconds_until(cluster, lambda: serving(cluster)) < 5
        await stays_away(cluster, name, 20)

    simulate(story, THREE, servers=SERVERS, seed=seed)


def test_the_only_server_keeps_its_roles_whatever_its_port_does():
    async def story(cluster):
        cluster.break_port("n1")
        for _ in range(300):
            assert cluster.active == {SCHEDULER: ["n1"], CONTROLLERS: ["n1"]}
            assert cluster.replicas.ready_leaders() == ["n1"]
            await asyncio.sleep(0.1)

    simulate(story, THREE, servers=("n1",))


def test_a_controller_manager_whose_commits_get_lost_makes_way():
    async def story(cluster):
        (name,) = cluster.active[CONTROLLERS]
        cluster.lose_commits(name)
        await cluster.create([workload("web")])
        assert await seconds_until(cluster, lambda: cluster.active[CONTROLLERS] not in ([], [name])) < 12

    simulate(story, THREE, servers=SERVERS)


def test_a_server_whose_node_is_lost_gives_up_its_roles_although_it_could_renew():
    async def story(cluster):
        (name,) = cluster.active[CONTROLLERS]
        await lead_on(cluster, name)
        cluster.hang(name, HOWBELET)
        await seconds_until(cluster, lambda: has_left(cluster, name))
        await stays_away(cluster, name, 30)

    simulate(story, THREE, servers=SERVERS)


def test_the_commits_of_a_replaced_holder_are_refused_until_it_holds_the_lease_again():
    async def story(cluster):
        (name,) = cluster.active[CONTROLLERS]
        for other in {*SERVERS} - {name}:
            await cluster.kill(other, CONTROLLERS)
        # Right after a renewal, it takes two seconds to notice that it is replaced.
        async with aclosing(cluster.admin.watch(Lease, NAMESPACE, name=f"howbe-{CONTROLLERS}")) as changes:
            lease = await anext(batch.events[0].object async for batch in changes if batch.events)
        lease.metadata.annotations[REPLACED_HOLDER] = lease.spec.holder_identity
        lease.spec.holder_identity = "n9.controller-manager"
        await cluster.admin.update(lease)
        await cluster.create([workload("web")])
        await asyncio.sleep(1.0)
        assert cluster.active[CONTROLLERS] == [name]
        await seconds_until(cluster, lambda: not cluster.active[CONTROLLERS])
        assert not cluster.objects(ReplicaSet)
        await seconds_until(cluster, lambda: serving(cluster))

    simulate(story, THREE, servers=SERVERS)


@pytest.mark.parametrize("seed", range(3))
def test_a_server_that_shuts_down_hands_over_before_its_pods_stop(seed):
    async def story(cluster):
        (name,) = cluster.active[CONTROLLERS]
        await lead_on(cluster, name)
        shutdown = asyncio.create_task(cluster.shut_down(name))
        assert await seconds_until(cluster, lambda: has_left(cluster, name)) < 0.7
        await stays_away(cluster, name, 10)
        await shutdown

    simulate(story, THREE, servers=SERVERS, seed=seed)


@pytest.mark.parametrize("seconds_ahead", [-3600.0, 3600.0, -30 * YEAR, 20 * YEAR])
def test_a_leader_with_a_wrong_clock_hands_over_and_is_named(seconds_ahead):
    async def story(cluster):
        name = cluster.store.replica_id
        cluster.set_clock(name, seconds_ahead=seconds_ahead)
        assert await seconds_until(cluster, lambda: cluster.replicas.ready_leaders() not in ([], [name])) < 2
        await asyncio.sleep(1.0)
        await cluster.create([make("v1 ConfigMap", "written", "")])
        verdicts = of_servers([cluster.store.status()])
        assert [each for each in verdicts if verdicts[each].is_unwell] == [Subject("Server", "", name)]
        assert "timedatectl" in verdicts[Subject("Server", "", name)].next_step
        # It lets the third server win the next election.
        terms_led = []
        cluster.replicas.stores[name].on_leadership_change(lambda now: terms_led.append(now.role == "leader"))
        await cluster.power_off(cluster.store.replica_id)
        await asyncio.sleep(10.0)
        assert cluster.replicas.ready_leaders()
        assert not any(terms_led)

    simulate(story, THREE, servers=SERVERS)
