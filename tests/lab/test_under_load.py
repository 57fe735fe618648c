"""What changes behind a service costs nobody a request: each change under constant load, and no failure at
all."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from cluster.lab.laboratory import Laboratory
from cluster.lab.layout import api_addresses
from h9s._pb import core_pb2, services_pb2
from h9s.client.client import Client
from h9s.machine_parts.layout import APISERVER
from h9s.machine_parts.probes import await_leader, missing_from_control_plane
from tests.e2e.support import Howbectl, await_ready_pods, until
from tests.lab.manifests import web
from tests.lab.support import Expected, await_talk, constant_load, container_of

REPLICAS = 4


@pytest.fixture
async def address(howbectl: Howbectl, client: Client) -> AsyncIterator[str]:
    """The address of a service with four pods behind it."""
    await howbectl.ok("apply", "-f", "-", stdin=web(REPLICAS))
    await await_ready_pods(client, "app=web", REPLICAS)
    service = await client.get(services_pb2.Service, "web", "default")
    yield service.spec.cluster_ip
    await howbectl.ok("delete", "deployment/web", "service/web")
    await await_ready_pods(client, "app=web", 0)


async def test_a_rolling_update_fails_no_request(
    lab: Laboratory, howbectl: Howbectl, client: Client, talkers: dict[str, core_pb2.Pod], address: str
):
    before = {pod.metadata.name for pod in await await_ready_pods(client, "app=web", REPLICAS)}
    async with constant_load(lab, talkers["h1"], address, 80) as load:
        await howbectl.ok("apply", "-f", "-", stdin=web(REPLICAS, version="2"))
        await howbectl.rolled_out("deployment/web")
        after = {pod.metadata.name for pod in await await_ready_pods(client, "app=web", REPLICAS)}
        await await_talk(lab, [talkers["h1"]], Expected({f"tcp:{address}:80/32": frozenset(after)}))
    assert not before & after
    assert load.problems == []
    assert before & load.answered.keys()


async def test_scaling_down_fails_no_request(
    lab: Laboratory, howbectl: Howbectl, client: Client, talkers: dict[str, core_pb2.Pod], address: str
):
    async with constant_load(lab, talkers["h2"], address, 80) as load:
        await howbectl.ok("scale", "deployment/web", "--replicas=1")
        await await_ready_pods(client, "app=web", 1)
        await until(lambda: _gone(client, 1), "the other pods to be gone")
    assert load.problems == []


async def test_a_drained_node_fails_no_request(
    lab: Laboratory, howbectl: Howbectl, client: Client, talkers: dict[str, core_pb2.Pod], address: str
):
    pods = await await_ready_pods(client, "app=web", REPLICAS)
    node = pods[0].spec.node_name
    asker = next(name for name in talkers if name != node)
    try:
        async with constant_load(lab, talkers[asker], address, 80) as load:
            await howbectl.ok("drain", node, "--ignore-daemonsets")
            others = [name for name in talkers if name != node]
            await await_ready_pods(client, "app=web", REPLICAS, nodes=others)
    finally:
        await howbectl.ok("uncordon", node)
    assert load.problems == []


async def test_the_leaders_end_fails_no_request(
    lab: Laboratory, howbectl: Howbectl, client: Client, talkers: dict[str, core_pb2.Pod], address: str
):
    servers = api_addresses(lab.topology)
    leader = await await_leader(client, servers)
    host = next(one.name for one in lab.topology.control_plane if one.replica_id == leader.replica_id)
    try:
        async with constant_load(lab, talkers["h1"], address, 80) as load:
            lab.kill(host, APISERVER)
            # The next leader is at work.
            await howbectl.ok("scale", "deployment/web", f"--replicas={REPLICAS + 1}")
            await await_ready_pods(client, "app=web", REPLICAS + 1)
    finally:
        lab.start(host, APISERVER)
    await until(lambda: missing_from_control_plane(client, servers), "three replicas")
    assert load.problems == []
    assert len(load.answered) >= REPLICAS


async def test_the_load_notices_what_fails(
    lab: Laboratory, client: Client, talkers: dict[str, core_pb2.Pod], address: str
):
    pods = await await_ready_pods(client, "app=web", REPLICAS)
    async with constant_load(lab, talkers["h1"], address, 80) as load:
        # Nobody was told before.
        lab.run(pods[0].spec.node_name, "docker", "kill", container_of(pods[0]))
        await until(lambda: _restarted(client, pods[0].metadata.name), "the container's restart")
    assert load.problems


async def _restarted(client: Client, name: str) -> str:
    pod = await client.get(core_pb2.Pod, name, "default")
    return "" if pod.status.container_statuses[0].restart_count else "a restart"


async def _gone(client: Client, count: int) -> str:
    pods = (await client.list(core_pb2.Pod, "default", label_selector="app=web")).items
    return "" if len(pods) == count else f"{len(pods) - count} pods to go"
