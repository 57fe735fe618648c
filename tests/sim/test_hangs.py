"""A program's event loop stands still, while its connections stay open."""

from __future__ import annotations

import asyncio

import pytest

from cluster.sim.whole.cluster import APISERVER, HOWBELET, simulate
from h9s._pb.core_pb2 import Node, Pod
from h9s.api import conditions
from h9s.api.workloads import pods
from tests.sim.planning import NAMES, THREE, workload
from tests.waiting import until

#: Longer than it takes to lose a node that answers probes, and to evict its pods.
HANG_SECONDS = 45


def places(cluster):
    return {pod.metadata.uid: pod.spec.node_name for pod in cluster.objects(Pod) if pods.is_active(pod)}


def ready_nodes(cluster):
    nodes = cluster.objects(Node)
    return {each.metadata.name for each in nodes if conditions.is_true(each.status.conditions, "Ready")}


async def fill(cluster):
    """Start pods on all nodes. From then on, it is a failure if a node loses its Ready."""
    await cluster.create([workload("web", 3, "1500m")])
    await cluster.rest(5)
    assert sorted(places(cluster).values()) == list(NAMES)
    cluster.invariants.nodes_must_stay_ready = True
    return places(cluster)


@pytest.mark.parametrize("end", ["wakes up", "is restarted"])
def test_a_hung_apiserver_costs_no_node_its_ready_and_no_pod_its_place(end):
    async def story(cluster):
        before = await fill(cluster)
        # The leader is the first, and then one of the others takes its place.
        leader = (await cluster.admin.cluster_status()).leader_id
        for name in (leader, *sorted({*NAMES} - {leader})):
            cluster.hang(name, APISERVER)
            await cluster.create([workload(f"beside-{name}", 3, "10m")])
            await asyncio.sleep(HANG_SECONDS)
            running = [pod for runtime in cluster.runtimes.values() for pod in runtime.running_pods()]
            assert sum(pod.name.startswith(f"beside-{name}") for pod in running) == 3
            if end == "is restarted":
                await cluster.kill(name, APISERVER)
            await cluster.power_on(name)
            await cluster.rest(5)
        assert before.items() <= places(cluster).items()

    simulate(story, THREE, servers=NAMES)


def test_the_only_apiserver_may_hang_too():
    async def story(cluster):
        before = await fill(cluster)
        cluster.hang("server", APISERVER)
        await asyncio.sleep(HANG_SECONDS)
        await cluster.power_on("server")
        await cluster.rest()
        assert places(cluster) == before

    simulate(story, THREE)


@pytest.mark.parametrize("phase", [1, 10, 19])
def test_a_hung_howbelet_that_is_restarted_within_35_seconds_costs_no_pod_its_place(phase):
    async def story(cluster):
        before = await fill(cluster)
        # A howbelet writes to its stream every 20 s, and the time until it is missed depends on that.
        await asyncio.sleep(20 - cluster.loop.time() % 20 + phase)
        cluster.hang("n2", HOWBELET)
        await asyncio.sleep(35)
        await cluster.kill("n2", HOWBELET)
        await asyncio.sleep(5)
        await cluster.power_on("n2")
        await cluster.rest()
        assert places(cluster) == before

    simulate(story, THREE)


def test_a_node_is_lost_if_its_howbelet_hangs_for_good():
    async def story(cluster):
        cluster.hang("n2", HOWBELET)
        await until(lambda: ready_nodes(cluster) == {"n1", "n3"}, seconds=65)
        await cluster.power_on("n2")
        await until(lambda: ready_nodes(cluster) == {*NAMES}, seconds=10)

    simulate(story, THREE)
