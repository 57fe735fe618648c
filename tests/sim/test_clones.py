"""Two machines have the same disk. The cluster's invariants fail a story in which a pod runs twice."""

from __future__ import annotations

import asyncio

import pytest

from cluster.sim.whole.cluster import simulate
from h9s._pb.core_pb2 import Node, Pod
from h9s.api.machines.machine_names import Claimant, OwnMachine
from h9s.apiserver.nodes.claimants import Claimants
from tests.sim.workloads import NODES, database, running, start


async def cloned(cluster):
    pod, _ = await start(cluster, database())
    return pod, pod.spec.node_name, cluster.clone(pod.spec.node_name)


async def address_of(cluster, name):
    return (await cluster.admin.get(Node, name)).status.addresses[0].address


async def beside_its_original(cluster):
    pod, original, clone = await cloned(cluster)
    await cluster.power_on(clone)
    await cluster.rest()
    assert cluster.refused == {clone}
    assert running(cluster) == {pod.metadata.uid: original}
    assert cluster.objects(Pod) == [pod]


def test_a_clone_stops_before_it_has_run_or_written_anything():
    simulate(beside_its_original, NODES, servers=("s1", "s2", "s3"))


def test_without_the_check_the_database_runs_twice(monkeypatch):
    monkeypatch.setattr(Claimants, "admit", lambda *_, **__: asyncio.sleep(0))
    with pytest.raises(AssertionError, match="db-0"):
        simulate(beside_its_original, NODES)


def test_a_disk_goes_on_in_new_hardware_and_the_old_machine_is_then_the_second():
    async def story(cluster):
        _, original, clone = await cloned(cluster)
        await cluster.power_off(original)
        await cluster.power_on(clone)
        await cluster.rest()
        assert (cluster.refused, list(running(cluster).values())) == (set(), [clone])
        await cluster.power_on(original)
        await cluster.rest()
        assert (cluster.refused, list(running(cluster).values())) == ({original}, [clone])

    simulate(story, NODES)


@pytest.mark.parametrize("head_start", [0, 0.3, 1.4, 1.52, 1.6, 3])
def test_of_two_that_start_together_one_stays(head_start):
    async def story(cluster):
        _, original, clone = await cloned(cluster)
        await cluster.power_off(original)
        await cluster.power_on(clone)
        await asyncio.sleep(head_start)
        await cluster.power_on(original)
        await cluster.rest()
        (stays,) = {original, clone} - cluster.refused
        assert await address_of(cluster, original) == cluster.addresses[stays]
        assert list(running(cluster).values()) == [stays]

    simulate(story, NODES)


def test_only_a_refusal_with_the_own_nonce_stops_a_machine():
    said: list[str] = []
    own = OwnMachine(Claimant("a", "fd00::2", "1f"), said.append)
    own.notice(Claimant("a", "fd00::2", "guessed").refusal("fd00::3"))
    seen = Claimant.of_agent(
        f"h9s-daemon{own.agent} grpc-python-asyncio/1.70.0 grpc-c/45.0.0 (linux; chttp2)"
    )
    assert seen is not None
    own.notice(seen.refusal("fd00::1"))
    assert said == ["the machine at fd00::1 is already a"]
    assert Claimant.of_agent("h9s-daemon grpc-c/45.0.0") is None
