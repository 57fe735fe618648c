"""Which nodes are alive, without a write per heartbeat."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from h9s._pb import api_pb2
from h9s.api import conditions
from h9s.api.nodes.heartbeats import last_heartbeat
from h9s.apiserver.nodes.node_health import ProbeResult
from h9s.apiserver.nodes.node_monitor import NodeMonitor
from h9s.client.operations import create, delete, update_status
from h9s.errors import NotFoundError, NotLeaderError
from h9s.store.protocol import Leadership
from h9s.testing.virtual_loop import VirtualTimeLoop, run_virtual
from tests.builders.nodes import node
from tests.unit.apiserver.support import Cluster

LEADER = Leadership("r1", "leader", "r1", "10.0.0.1:7400", 3, ready=True)
FOLLOWER = Leadership("r1", "follower", "r2", "10.0.0.2:7400", 2, ready=False)


def monitored(test):
    """Run a test with a cluster of one node and a monitor that runs."""

    async def run():
        cluster = await Cluster.with_default_namespace()
        await cluster.commit(create(node("n1")))
        monitor = NodeMonitor(
            cluster.store, committer=cluster.committer, clock=cluster.clock, grace_period=5.0
        )
        running = asyncio.create_task(monitor.run())
        await test(cluster, monitor)
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)

    def run_test():
        run_virtual(run)

    run_test.__name__ = test.__name__
    return run_test


def ready(cluster, name="n1"):
    condition = conditions.get(cluster.get(node(name)).status.conditions, "Ready")
    return condition.status if condition else ""


async def beat_for(monitor, seconds, name="n1"):
    for _ in range(seconds):
        monitor.heartbeat(name)
        await asyncio.sleep(1)


@monitored
async def test_beats_cost_one_commit_in_all(cluster, monitor):
    before = cluster.store.revision
    await beat_for(monitor, 60)
    assert ready(cluster) == "True"
    assert cluster.store.revision == before + 1


@monitored
async def test_a_node_is_ready_at_once(cluster, monitor):
    await asyncio.sleep(1.01)
    monitor.heartbeat("n1")
    await asyncio.sleep(0.01)
    assert ready(cluster) == "True"


@monitored
async def test_a_silent_node_keeps_the_time_of_its_last_heartbeat(cluster, monitor):
    await beat_for(monitor, 30)
    last = cluster.clock.wall() - 1
    await asyncio.sleep(60)
    assert last_heartbeat(cluster.get(node("n1")), cluster.clock.wall()) == pytest.approx(last, abs=1)


@monitored
async def test_a_silent_node_becomes_unknown_once(cluster, monitor):
    await beat_for(monitor, 3)
    before = cluster.store.revision
    await asyncio.sleep(3.9)
    assert ready(cluster) == "True"
    await asyncio.sleep(1)
    assert ready(cluster) == "Unknown"
    await asyncio.sleep(60)
    assert cluster.store.revision == before + 1


@monitored
async def test_a_node_is_lost_even_if_it_cannot_be_probed(cluster, monitor):
    monitor._prober = Mock(probe=Mock(side_effect=OSError("too many open files")))
    await beat_for(monitor, 2)
    await asyncio.sleep(5)
    assert ready(cluster) == "Unknown"


@monitored
async def test_a_node_that_answers_stays_ready_while_the_leader_is_often_late(cluster, monitor):
    monitor._prober = Mock(probe=AsyncMock(return_value=ProbeResult.SLOW))
    await beat_for(monitor, 2)
    loop = asyncio.get_running_loop()
    assert isinstance(loop, VirtualTimeLoop)
    for _ in range(6):
        await asyncio.sleep(10)
        loop._now += 0.8
    assert ready(cluster) == "True"
    await asyncio.sleep(22)
    assert ready(cluster) == "Unknown"


@monitored
async def test_a_node_that_never_beats_becomes_unknown(cluster, monitor):
    await asyncio.sleep(5.5)
    assert ready(cluster) == "Unknown"


@monitored
async def test_a_new_leader_gives_every_node_a_fresh_grace_period(cluster, monitor):
    await beat_for(monitor, 2)
    cluster.store.set_leadership(FOLLOWER)
    await asyncio.sleep(60)
    cluster.store.set_leadership(LEADER)
    await asyncio.sleep(4.5)
    assert ready(cluster) == "True"
    await beat_for(monitor, 10)
    assert ready(cluster) == "True"


@monitored
async def test_so_does_one_that_lost_the_lead_for_a_moment(cluster, monitor):
    await beat_for(monitor, 2)
    await asyncio.sleep(3.9)
    cluster.store.set_leadership(LEADER._replace(term=9))
    await asyncio.sleep(4)
    assert ready(cluster) == "True"


@monitored
async def test_so_does_one_that_was_itself_stopped(cluster, monitor):
    await beat_for(monitor, 2)
    # As SIGSTOP does it: the clock goes on, the loop does not.
    loop = asyncio.get_running_loop()
    assert isinstance(loop, VirtualTimeLoop)
    loop._now += 600
    await asyncio.sleep(1)
    assert ready(cluster) == "True"


@monitored
async def test_a_follower_changes_nothing(cluster, monitor):
    cluster.store.set_leadership(FOLLOWER)
    before = cluster.store.revision
    await asyncio.sleep(60)
    assert cluster.store.revision == before
    with pytest.raises(NotLeaderError) as caught:
        monitor.heartbeat("n1")
    assert caught.value.leader_address == "10.0.0.2:7400"


@monitored
async def test_a_node_without_an_object_is_told_so(cluster, monitor):
    with pytest.raises(NotFoundError):
        monitor.heartbeat("stranger")
    await cluster.commit(delete(node("n1")))
    with pytest.raises(NotFoundError):
        monitor.heartbeat("n1")


@monitored
async def test_a_deleted_node_comes_back_by_its_beats(cluster, monitor):
    await beat_for(monitor, 2)
    await cluster.commit(delete(node("n1")))
    await asyncio.sleep(1)
    await cluster.commit(create(node("n1")))
    await asyncio.sleep(1)
    assert ready(cluster) == ""
    await beat_for(monitor, 1)
    assert ready(cluster) == "True"


@monitored
async def test_each_node_for_itself(cluster, monitor):
    await cluster.commit(create(node("n2")))
    for _ in range(8):
        monitor.heartbeat("n1")
        await asyncio.sleep(1)
    assert (ready(cluster, "n1"), ready(cluster, "n2")) == ("True", "Unknown")


@monitored
async def test_streams_of_deleted_nodes_keep_no_howbelet_that_hangs_ready(cluster, monitor):
    """Where many are silent, who still answers is given time again."""

    class Answering:
        async def probe(self, _node):
            return ProbeResult.HEALTHY

    monitor._prober = Answering()
    await beat_for(monitor, 3)
    monitor.report(api_pb2.HeartbeatReport(lost=[f"deleted-{number}" for number in range(5)]))
    await asyncio.sleep(30)
    assert ready(cluster) == "Unknown"


@monitored
async def test_nodes_that_beat_are_judged_only_when_one_may_have_fallen_silent_or_changed(cluster, monitor):
    await beat_for(monitor, 3)
    next_condition = Mock(wraps=monitor._node_health.next_condition)
    monitor._node_health.next_condition = next_condition
    await beat_for(monitor, 20)
    assert next_condition.call_count < 10
    changed = cluster.get(node("n1"))
    changed.status.conditions[0].status = "False"
    await cluster.commit(update_status(changed))
    await beat_for(monitor, 1)
    assert ready(cluster) == "True"


@monitored
async def test_a_node_that_shuts_down_is_not_ready_at_once(cluster, monitor):
    await beat_for(monitor, 1)
    monitor.shutting_down("n1")
    await asyncio.sleep(0.01)
    assert ready(cluster) == "False"
    with pytest.raises(NotFoundError):
        monitor.shutting_down("n2")
    monitor.heartbeat("n1")
    await asyncio.sleep(0.01)
    assert ready(cluster) == "True"
