"""Services of plain processes: led by the userspace proxy, whatever becomes of pods and control plane."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

import pytest

from cluster.slowness import scaled
from h9s._pb import services_pb2
from h9s.local_cluster.manager import LocalCluster
from h9s.local_cluster.temporary import await_control_plane, leader_id
from h9s.machine_parts.probes import fetch
from tests.e2e.support import ANSWER_SECONDS, Howbectl, await_ready_pods, client_of, until

PORT = 8080


@dataclass
class Load:
    """What came of asking again and again."""

    answers: Counter[str] = field(default_factory=Counter)
    failures: list[str] = field(default_factory=list)


@pytest.fixture
async def service(cluster: LocalCluster, howbectl: Howbectl) -> AsyncIterator[services_pb2.Service]:
    """Of the example's three pods."""
    await howbectl.ok("scale", "deployment", "hello", "--replicas=3")
    await howbectl.ok("expose", "deployment", "hello", "--name=front", "--type=NodePort", f"--port={PORT}")
    try:
        async with client_of(cluster) as client:
            await await_ready_pods(client, "app=hello", 3)
            made = await client.get(services_pb2.Service, "front", "default")
        await until(lambda: missing_answers(made.spec.cluster_ip, 3), "answers of three pods")
        yield made
    finally:
        await howbectl.ok("delete", "service", "front")


async def missing_answers(address: str, count: int, port: int = PORT) -> str:
    try:
        found = {await fetch(address, port, timeout=scaled(2)) for _ in range(10 * count)}
    except (OSError, TimeoutError, ValueError) as error:
        return str(error) or type(error).__name__
    return "" if len(found) == count else f"answers of {len(found)} pods"


@asynccontextmanager
async def load(address: str) -> AsyncIterator[Load]:
    """Ask all the while, a connection for each question."""
    found = Load()

    async def keep_asking() -> None:
        while True:
            try:
                found.answers[await fetch(address, PORT, timeout=ANSWER_SECONDS)] += 1
            except (OSError, TimeoutError, ValueError) as error:
                found.failures.append(f"{type(error).__name__}: {error}")
            await asyncio.sleep(0.005)

    tasks = [asyncio.create_task(keep_asking()) for _ in range(2)]
    try:
        yield found
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def test_a_node_port_leads_to_every_pod(service: services_pb2.Service):
    await until(
        lambda: missing_answers("127.0.0.1", 3, service.spec.ports[0].node_port), "answers at the node port"
    )


async def test_a_rolling_update_and_scaling_down_fail_no_request(
    cluster: LocalCluster, howbectl: Howbectl, service: services_pb2.Service
):
    async with load(service.spec.cluster_ip) as found:
        await howbectl.ok("rollout", "restart", "deployment/hello")
        await howbectl.rolled_out("deployment/hello")
        await howbectl.ok("scale", "deployment", "hello", "--replicas=1")
        async with client_of(cluster) as client:
            await await_ready_pods(client, "app=hello", 1)
    assert len(found.answers) > 3
    assert found.failures == []


async def test_the_end_of_the_leader_and_of_all_apiservers_fails_no_request(
    cluster: LocalCluster, service: services_pb2.Service
):
    async with load(service.spec.cluster_ip) as found:
        leader = await leader_id(cluster)
        cluster.kill(leader)
        cluster.start(leader)
        await await_control_plane(cluster)
        cluster.kill("r1", "r2", "r3")
        before = sum(found.answers.values())
        await until(lambda: more_than(found, before + 100), "more answers")
        for replica in ("r1", "r2", "r3"):
            cluster.start(replica)
        await await_control_plane(cluster)
    assert found.failures == []


async def more_than(found: Load, count: int) -> str:
    return "" if sum(found.answers.values()) > count else "answers"
