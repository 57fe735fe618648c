"""What the leader makes of the reports of bad paths."""

from __future__ import annotations

import asyncio
import copy
import functools

from h9s._pb.api_pb2 import NetworkPath, PathReport
from h9s.api import conditions
from h9s.api.network.path_probe import POD_NETWORK_READY
from h9s.api.network.paths import PATHS_IMPAIRED, neighbours
from h9s.apiserver.nodes.node_monitor import NodeMonitor
from h9s.client.operations import create, update, update_status
from h9s.testing.virtual_loop import run_virtual
from tests.builders.nodes import node
from tests.unit.apiserver.support import Cluster

LOSSY = {"state": NetworkPath.LOSSY, "loss_percent": 36}
SLIGHTLY_LOSSY = {"state": NetworkPath.LOSSY, "loss_percent": 14}
LARGE_LOST = {"state": NetworkPath.LARGE_LOST, "loss_percent": 50}
DEAF = {"state": NetworkPath.DEAF}


class Machines:
    """Nodes that send heartbeats and reports to a monitor."""

    def __init__(self, cluster, count):
        self.cluster = cluster
        self.names = [f"n{number}" for number in range(1, count + 1)]
        #: The nodes whose heartbeats do not arrive, and those whose reports do not.
        self.silent, self.mute = set(), set()
        #: The names of all nodes that have ever been given up.
        self.given_up = set()
        self.task = asyncio.get_running_loop().create_future()

    async def start(self):
        for name in self.names:
            await self.cluster.commit(create(node(name)))
            stored = copy.deepcopy(self.cluster.get(node(name)))
            stored.status.conditions.add(type=POD_NETWORK_READY, status="True", reason="PathsWork")
            await self.cluster.commit(update_status(stored))
        self.elect()
        await self.run(3)

    def elect(self):
        self.task.cancel()
        cluster = self.cluster
        self.monitor = NodeMonitor(
            cluster.store, committer=cluster.committer, clock=cluster.clock, grace_period=5.0
        )
        self.task = asyncio.create_task(self.monitor.run())

    async def run(self, seconds, fault=None, *, at=()):
        """Let time pass, while all paths from and to the nodes in `at` have this fault."""
        for _ in range(seconds):
            for name in set(self.names) - self.silent:
                self.monitor.heartbeat(name)
            for name in set(self.names) - self.silent - self.mute:
                report = PathReport(node_name=name)
                for peer in neighbours(name, self.names):
                    is_bad = name in at or peer in at
                    report.paths.add(peer=peer, **(fault if is_bad else {"state": NetworkPath.GOOD}))
                if any(each.state != NetworkPath.GOOD for each in report.paths):
                    self.monitor.report_paths(report)
            await asyncio.sleep(1)
            self.given_up |= {name for name, why in self.reasons("Ready").items() if why == "BadNetwork"}

    def condition(self, name, kind):
        return conditions.get(self.cluster.get(node(name)).status.conditions, kind)

    def reasons(self, kind):
        found = {name: self.condition(name, kind) for name in self.names}
        return {name: each.reason for name, each in found.items() if each and each.reason != "HowbeletReady"}

    async def cordon(self, name):
        stored = copy.deepcopy(self.cluster.get(node(name)))
        stored.spec.unschedulable = True
        await self.cluster.commit(update(stored))


def machines(count):
    """Run a test with so many nodes."""

    def decorate(test):
        async def run():
            made = Machines(await Cluster.with_default_namespace(), count)
            await made.start()
            await test(made)
            assert not made.task.done()
            made.task.cancel()
            await asyncio.gather(made.task, return_exceptions=True)

        wrapper = functools.wraps(test)(lambda: run_virtual(run))
        del wrapper.__wrapped__
        return wrapper

    return decorate


@machines(3)
async def test_a_node_with_only_bad_paths_is_lost_and_returns_by_itself_with_one_write_each(made):
    before = made.cluster.store.revision
    await made.run(7, LOSSY, at={"n2"})
    assert made.reasons("Ready") == {"n2": "BadNetwork"}
    assert made.reasons(PATHS_IMPAIRED) == {"n2": "PacketLoss"}
    assert made.condition("n2", "Ready").status == "False"
    assert "packet loss between it and n1, n3" in made.condition("n2", "Ready").message
    for _ in range(5):
        await made.run(40)
        await made.run(3, LOSSY | {"loss_percent": 41}, at={"n2"})
    await made.run(55)
    assert made.reasons("Ready") == {"n2": "BadNetwork"}
    await made.run(15)
    assert made.reasons("Ready") == made.reasons(PATHS_IMPAIRED) == {}
    assert made.cluster.store.revision == before + 2


@machines(50)
async def test_the_reports_of_the_neighbours_are_enough(made):
    made.mute = {"n7"}
    await made.run(10, LARGE_LOST, at={"n7"})
    assert made.reasons("Ready") == {"n7": "BadNetwork"}
    assert made.reasons(PATHS_IMPAIRED) == {"n7": "LargePacketsLost"}


@machines(3)
async def test_the_bad_paths_explain_a_silence_until_the_machine_is_off(made):
    await made.run(5, LARGE_LOST, at={"n1"})
    made.silent = {"n1"}
    before = made.cluster.store.revision
    await made.run(60, LARGE_LOST, at={"n1"})
    assert made.cluster.store.revision == before
    await made.run(12)
    assert made.reasons("Ready") == {"n1": "NodeStatusUnknown"}


@machines(3)
async def test_a_shutdown_is_told_although_the_paths_are_bad(made):
    await made.run(7, LOSSY, at={"n1"})
    made.silent = {"n1"}
    made.monitor.shutting_down("n1")
    before = made.cluster.store.revision
    await made.run(20, LOSSY, at={"n1"})
    assert made.reasons("Ready") == {"n1": "NodeShutdown"}
    assert made.cluster.store.revision == before + 1


@machines(3)
async def test_a_new_leader_keeps_the_verdict_and_ends_it(made):
    await made.run(7, LOSSY, at={"n1"})
    made.elect()
    before = made.cluster.store.revision
    await made.run(50)
    assert made.cluster.store.revision == before
    await made.run(15)
    assert made.reasons("Ready") == made.reasons(PATHS_IMPAIRED) == {}


@machines(2)
async def test_two_machines_only_get_a_warning(made):
    await made.run(30, LARGE_LOST, at={"n1"})
    assert not made.given_up
    assert made.reasons(PATHS_IMPAIRED) == dict.fromkeys(made.names, "LargePacketsLost")
    assert "either end" in made.condition("n1", PATHS_IMPAIRED).message


@machines(3)
async def test_a_bad_switch_gives_up_nobody_even_if_one_path_is_found_bad_later(made):
    await made.run(1, LOSSY, at={"n1"})
    await made.run(30, LOSSY, at=made.names)
    assert not made.given_up
    assert made.reasons(PATHS_IMPAIRED) == dict.fromkeys(made.names, "PacketLoss")


@machines(20)
async def test_several_machines_with_bad_paths_only_get_a_warning(made):
    await made.run(30, LOSSY, at={"n12", "n5"})
    assert not made.given_up
    assert made.reasons(PATHS_IMPAIRED).keys() == {"n12", "n5"}


@machines(3)
async def test_slight_loss_only_gets_a_warning(made):
    await made.run(30, SLIGHTLY_LOSSY, at={"n3"})
    assert not made.given_up
    assert made.reasons(PATHS_IMPAIRED) == {"n3": "PacketLoss"}


@machines(3)
async def test_one_bad_path_gives_up_only_a_node_that_is_lost_anyway(made):
    made.mute = {"n2", "n3"}
    await made.run(30, LOSSY, at={"n3"})
    assert not made.given_up
    assert made.reasons(PATHS_IMPAIRED) == {"n3": "PacketLoss"}
    made.silent = {"n3"}
    await made.run(15, LOSSY, at={"n3"})
    assert made.reasons("Ready") == {"n3": "BadNetwork"}


@machines(3)
async def test_a_node_may_report_a_path_in_place_of_its_neighbour(made):
    made.mute = {"n2"}
    await made.run(4, LARGE_LOST, at={"n3"})
    assert made.reasons("Ready") == {"n3": "BadNetwork"}


@machines(4)
async def test_most_neighbours_are_enough(made):
    made.mute = {"n2", "n3"}
    await made.run(4, LARGE_LOST, at={"n3"})
    assert made.reasons("Ready") == {"n3": "BadNetwork"}


@machines(3)
async def test_a_node_returns_although_a_single_path_stays_bad(made):
    await made.run(7, LOSSY, at={"n3"})
    report = PathReport(node_name="n3")
    report.paths.add(peer="n1", state=NetworkPath.LOSSY, loss_percent=36)
    report.paths.add(peer="n2", state=NetworkPath.GOOD)
    for _ in range(70):
        made.monitor.report_paths(report)
        await made.run(1)
    assert made.given_up == {"n3"}
    assert made.reasons("Ready") == {}


@machines(3)
async def test_a_node_without_a_good_path_stays_out_when_a_witness_is_lost(made):
    await made.run(7, LARGE_LOST, at={"n3"})
    made.silent = {"n2"}
    report = PathReport(node_name="n1")
    report.paths.add(peer="n3", **LARGE_LOST)
    for _ in range(90):
        made.monitor.report_paths(report)
        await made.run(1)
    assert made.reasons("Ready")["n3"] == "BadNetwork"


@machines(20)
async def test_a_node_cannot_accuse_those_that_it_does_not_measure(made):
    report = PathReport(node_name="n5")
    report.paths.add(peer="n15", state=NetworkPath.LARGE_LOST)
    for _ in range(10):
        made.monitor.report_paths(report)
        await made.run(1)
    assert made.reasons(PATHS_IMPAIRED) == {}


@machines(3)
async def test_the_last_node_that_takes_pods_stays(made):
    await made.cordon("n1")
    await made.run(10, LOSSY, at={"n3"})
    assert made.reasons("Ready") == {"n3": "BadNetwork"}
    await made.cordon("n2")
    await made.run(10, LOSSY, at={"n3"})
    assert made.reasons("Ready") == {}


@machines(3)
async def test_a_deaf_node_is_named_and_lost_by_its_silence(made):
    made.silent = {"n1"}
    await made.run(14, DEAF, at={"n1"})
    assert made.reasons("Ready") == {"n1": "NodeStatusUnknown"}
    assert made.reasons(PATHS_IMPAIRED) == {"n1": "Deaf"}
    made.silent = set()
    await made.run(6)
    assert made.reasons("Ready") == made.reasons(PATHS_IMPAIRED) == {}


@machines(3)
async def test_a_node_that_hears_the_servers_is_not_called_deaf(made):
    made.mute = {"n1"}
    await made.run(30, DEAF, at={"n1"})
    assert made.reasons("Ready") == made.reasons(PATHS_IMPAIRED) == {}
