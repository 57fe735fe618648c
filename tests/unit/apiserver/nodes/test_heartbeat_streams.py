"""Streams of nodes that one replica holds, and what it tells the leader of them."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any, NamedTuple

import pytest

from h9s._pb import api_pb2
from h9s.api import conditions
from h9s.apiserver.nodes.heartbeat_streams import HeartbeatStreams
from h9s.apiserver.nodes.node_monitor import NodeMonitor
from h9s.client.operations import create
from h9s.errors import H9sError, NotFoundError, TimeoutExpiredError, UnavailableError, UnsupportedError
from h9s.store.protocol import Leadership
from h9s.testing.virtual_loop import run_virtual
from tests.builders.nodes import node
from tests.loose_errors import LooseErrors
from tests.unit.apiserver.support import Cluster

FOLLOWER = Leadership("r2", "follower", "r1", "10.0.0.1:7400", 3, ready=False)


class Replicas:
    """The leader, as a follower calls it."""

    def __init__(self) -> None:
        self.reports: list[api_pb2.HeartbeatReport] = []
        self.missing: list[str] = []
        self.failure: H9sError | None = None
        self.hung_address = ""

    async def unary(self, server: str, method: Any, request: Any, *, timeout: float) -> Any:
        if server == self.hung_address:
            await asyncio.sleep(timeout)
            raise TimeoutExpiredError("no answer")
        assert (server, method.name) == ("10.0.0.1:7400", "ReportHeartbeats")
        if self.failure is not None:
            raise self.failure
        self.reports.append(request)
        return api_pb2.HeartbeatReportResponse(missing=self.missing)


class Howbelet:
    """One end of a stream."""

    def __init__(self, streams: HeartbeatStreams, name: str) -> None:
        self._name = name
        self._messages: asyncio.Queue[api_pb2.HeartbeatRequest | None] = asyncio.Queue()
        self.call = asyncio.create_task(streams.serve(name, self._requests()))

    def say(self, **fields: bool) -> None:
        self._messages.put_nowait(api_pb2.HeartbeatRequest(node_name=self._name, **fields))

    async def _requests(self) -> AsyncIterator[api_pb2.HeartbeatRequest]:
        while (message := await self._messages.get()) is not None:
            yield message


class ReplicaAndLeader(NamedTuple):
    """One replica, and the leader as it calls it."""

    cluster: Cluster
    streams: HeartbeatStreams
    replicas: Replicas


def streaming(test: Any) -> Any:
    """Run a test with a replica that leads, unless the test changes that."""

    async def run() -> None:
        cluster = await Cluster.with_default_namespace()
        await cluster.commit(create(node("n1")))
        monitor = NodeMonitor(
            cluster.store, committer=cluster.committer, clock=cluster.clock, grace_period=5.0
        )
        replicas: Any = Replicas()
        streams = HeartbeatStreams(
            cluster.store, monitor, transport=replicas, clock=cluster.clock, grace_period=5.0
        )
        tasks = [asyncio.create_task(monitor.run()), asyncio.create_task(streams.run())]
        await test(ReplicaAndLeader(cluster, streams, replicas))
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def run_test() -> None:
        run_virtual(run)

    run_test.__name__ = test.__name__
    return run_test


def ready(cluster: Cluster) -> str:
    condition = conditions.get(cluster.get(node("n1")).status.conditions, "Ready")
    return "" if condition is None else f"{condition.status} {condition.reason}"


@streaming
async def test_a_node_is_ready_while_its_stream_is_open(world: ReplicaAndLeader) -> None:
    howbelet = Howbelet(world.streams, "n1")
    await asyncio.sleep(0.2)
    assert ready(world.cluster) == "True HowbeletReady"
    before = world.cluster.store.revision
    for _ in range(10):
        howbelet.say()
        await asyncio.sleep(10)
    assert world.cluster.store.revision == before
    howbelet.call.cancel()
    await asyncio.sleep(6)
    assert ready(world.cluster) == "Unknown NodeStatusUnknown"


@streaming
async def test_a_howbelet_that_stops_on_purpose_leaves_a_ready_node(world: ReplicaAndLeader) -> None:
    howbelet = Howbelet(world.streams, "n1")
    await asyncio.sleep(0.2)
    howbelet.say(stopping=True)
    await howbelet.call
    await asyncio.sleep(4)
    assert ready(world.cluster) == "True HowbeletRestarting"
    Howbelet(world.streams, "n1")
    await asyncio.sleep(0.2)
    assert ready(world.cluster) == "True HowbeletReady"


@streaming
async def test_a_howbelet_that_hangs_is_not_alive(world: ReplicaAndLeader) -> None:
    howbelet = Howbelet(world.streams, "n1")
    with pytest.raises(UnavailableError, match="sent no message"):
        await howbelet.call


@streaming
async def test_a_node_without_an_object_is_told_so(world: ReplicaAndLeader) -> None:
    with pytest.raises(NotFoundError):
        await Howbelet(world.streams, "stranger").call


@streaming
async def test_a_follower_tells_the_leader_of_all_its_nodes_at_once(world: ReplicaAndLeader) -> None:
    world.cluster.store.set_leadership(FOLLOWER)
    howbelets = [Howbelet(world.streams, f"n{number}") for number in range(1, 101)]
    await asyncio.sleep(0.2)
    assert len(world.replicas.reports) <= 2
    assert len(world.replicas.reports[-1].alive) == 100
    world.replicas.reports.clear()
    howbelets[0].call.cancel()
    howbelets[1].say(stopping=True)
    howbelets[2].say(unhealthy=True)
    await asyncio.sleep(9)
    (report,) = [report for report in world.replicas.reports if report.lost]
    assert [*report.lost, *report.stopping, *report.unhealthy] == ["n1", "n2", "n3"]
    assert len(report.alive) == 97
    assert len(world.replicas.reports) <= 10
    world.replicas.missing = ["n4"]
    with pytest.raises(NotFoundError):
        await howbelets[3].call


@streaming
async def test_a_follower_does_not_wait_for_a_hung_leader_that_was_replaced(world: ReplicaAndLeader) -> None:
    world.replicas.hung_address = "10.0.0.3:7400"
    world.cluster.store.set_leadership(FOLLOWER._replace(leader_id="r3", leader_api_address="10.0.0.3:7400"))
    howbelet = Howbelet(world.streams, "n1")
    await asyncio.sleep(0.5)
    world.cluster.store.set_leadership(FOLLOWER)
    await asyncio.sleep(1.1)
    assert list(world.replicas.reports[0].alive) == ["n1"]
    assert not howbelet.call.done()


@streaming
async def test_one_that_reaches_no_leader_sends_its_nodes_elsewhere(world: ReplicaAndLeader) -> None:
    world.cluster.store.set_leadership(FOLLOWER)
    howbelet = Howbelet(world.streams, "n1")
    await asyncio.sleep(0.2)
    # It only takes its time.
    world.replicas.failure = TimeoutExpiredError("busy")
    await asyncio.sleep(8)
    assert not howbelet.call.done()
    world.replicas.failure = UnavailableError("cut off")
    with pytest.raises(UnavailableError, match="cannot report heartbeats"):
        await howbelet.call


@streaming
async def test_why_a_stream_ended_is_told_whenever_the_report_is_made(world: ReplicaAndLeader) -> None:
    world.cluster.store.set_leadership(FOLLOWER)
    howbelet = Howbelet(world.streams, "n1")
    await asyncio.sleep(0.2)
    howbelet.say(unhealthy=True)
    while not howbelet.call.done():
        await asyncio.sleep(0)
        await world.streams._report()
    await world.streams._report()
    assert list(world.replicas.reports[-1].unhealthy) == ["n1"]


@streaming
async def test_a_howbelet_may_disconnect_just_as_it_is_sent_elsewhere(world: ReplicaAndLeader) -> None:
    loose = LooseErrors()
    world.cluster.store.set_leadership(FOLLOWER)
    call = Howbelet(world.streams, "n1").call
    await asyncio.sleep(0.2)
    world.replicas.failure = UnsupportedError("Method not found!")
    await world.streams._report()
    call.cancel()
    await asyncio.wait([call])
    assert call.cancelled()
    del call
    assert await loose.collect() == []
