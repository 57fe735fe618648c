"""The port of one machine loses packets, or all large ones, while its heartbeats may still pass."""

from __future__ import annotations

import asyncio

import pytest

from cluster.sim.whole.cluster import HOWBELET, simulate
from h9s._pb.core_pb2 import Node, Pod
from h9s.api import conditions
from h9s.api.network.paths import PATHS_IMPAIRED, RECOVERY_SECONDS, has_bad_network
from h9s.api.workloads import pods
from tests.sim.planning import NAMES, THREE, workload


def serving(cluster):
    """Return the nodes of the pods that are ready and not deleted."""
    return sorted(
        pod.spec.node_name for pod in cluster.objects(Pod) if pods.is_active(pod) and pods.is_ready(pod)
    )


def given_up(cluster):
    return [node.metadata.name for node in cluster.objects(Node) if has_bad_network(node)]


def warned(cluster):
    nodes = cluster.objects(Node)
    return sorted(
        each.metadata.name for each in nodes if conditions.get(each.status.conditions, PATHS_IMPAIRED)
    )


async def fill(cluster):
    await cluster.measure_paths()
    await cluster.create([workload("web", 3, "500m")])
    await cluster.rest(5)
    assert serving(cluster) == list(NAMES)


@pytest.mark.parametrize("role", ["leader", "follower"])
@pytest.mark.parametrize("fault", ["large frames", "loss"])
def test_the_pods_leave_a_bad_port_within_half_a_minute_and_its_node_returns_by_itself(fault, role):
    async def story(cluster):
        await fill(cluster)
        leader = cluster.store.replica_id
        name = leader if role == "leader" else min({*NAMES} - {leader})
        if fault == "loss":
            cluster.lose_packets(name, 0.2)
        else:
            cluster.break_port(name)
        await asyncio.sleep(30)
        assert given_up(cluster) == warned(cluster) == [name]
        assert len(serving(cluster)) == 3
        assert name not in serving(cluster)

        before = await cluster.admin.get(Node, name)
        await asyncio.sleep(90)
        assert await cluster.admin.get(Node, name) == before
        cluster.mend(name)
        await asyncio.sleep(RECOVERY_SECONDS + 20)
        assert given_up(cluster) == warned(cluster) == []

    simulate(story, THREE, servers=NAMES)


def test_slight_loss_costs_no_write():
    async def story(cluster):
        await fill(cluster)
        changed_at = cluster.invariants.changed_at
        cluster.lose_packets(NAMES[0], 0.02)
        await asyncio.sleep(300)
        assert cluster.invariants.changed_at == changed_at

    simulate(story, THREE, servers=NAMES)


def test_a_bad_switch_gets_a_warning_and_moves_nothing():
    async def story(cluster):
        await fill(cluster)
        for name in NAMES:
            cluster.lose_packets(name, 0.1)
        for _ in range(60):
            await asyncio.sleep(1)
            assert given_up(cluster) == []
        assert warned(cluster) == serving(cluster) == list(NAMES)

    simulate(story, THREE, servers=NAMES)


def test_a_pod_that_cannot_leave_a_bad_port_stays_in_service():
    async def story(cluster):
        await cluster.measure_paths()
        name = NAMES[0]
        await cluster.create([workload("tied", pod=f"nodeSelector: {{kubernetes.io/hostname: {name}}}")])
        await cluster.rest(5)
        cluster.lose_packets(name, 0.2)
        for _ in range(60):
            await asyncio.sleep(1)
            assert serving(cluster) == [name]
        assert given_up(cluster) == [name]

    simulate(story, THREE, servers=NAMES)


def test_howbelets_that_have_just_started_testify_to_a_wrong_mtu():
    async def story(cluster):
        await fill(cluster)
        sick, *others = NAMES
        for name in others:
            await cluster.kill(name, HOWBELET)
        cluster.break_port(sick)
        for name in others:
            await cluster.power_on(name)
        await asyncio.sleep(20)
        assert given_up(cluster) == [sick]

    simulate(story, THREE, servers=NAMES)
