"""Which proxies and ingress controllers the leader hears of, as conditions of the nodes."""

import asyncio

from h9s.api import conditions
from h9s.api.ingress.ingress_ports import NO_PORTS, PORTS_ANNOTATION
from h9s.apiserver.nodes.component_monitor import ComponentMonitor
from h9s.apiserver.nodes.proxy_monitor import ProxyMonitor
from h9s.client.operations import create, update, update_status
from h9s.store.protocol import Leadership
from h9s.testing.virtual_loop import run_virtual
from tests.builders.nodes import node
from tests.unit.apiserver.support import Cluster

PROXY = "ServiceProxyReady"
INGRESS = "IngressControllerReady"


class Machine:
    """A leader that hears of the components in `reporting`."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.proxies = ProxyMonitor(cluster.store, clock=cluster.clock)
        self.reporting = set()
        self.problems = {}
        self.in_userspace = set()
        self.monitor = ComponentMonitor(
            cluster.store, proxies=self.proxies, committer=cluster.committer, clock=cluster.clock
        )

    async def report(self):
        while True:
            for name in self.reporting:
                self.proxies.report(
                    name, 1, self.problems.get(name, ""), ignores_policies=name in self.in_userspace
                )
            await asyncio.sleep(0.5)

    def condition(self, name, type_):
        return conditions.get(self.cluster.get(node(name)).status.conditions, type_)

    def status(self, name, type_=PROXY):
        found = self.condition(name, type_)
        return None if found is None else found.status


def monitored(test):
    async def run():
        cluster = await Cluster.with_default_namespace()
        for name in ("n1", "n2"):
            await cluster.commit(create(node(name)))
            ready = cluster.get(node(name))
            ready.status.conditions.add(type="Ready", status="True")
            await cluster.commit(update_status(ready))
        machine = Machine(cluster)
        tasks = [
            asyncio.create_task(one)
            for one in (machine.proxies.run(), machine.monitor.run(), machine.report())
        ]
        await test(machine)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def run_test():
        run_virtual(run)

    run_test.__name__ = test.__name__
    return run_test


@monitored
async def test_a_proxy_that_falls_silent_is_told_and_one_that_never_was_there_is_not(machine):
    machine.reporting = {"howbe-proxy/n1,n2", "howbe-ingress/n1"}
    await asyncio.sleep(3)
    assert machine.status("n1") == machine.status("n2") == "True"
    assert machine.status("n1", INGRESS) == "True"
    assert machine.status("n2", INGRESS) is None
    machine.reporting = {"howbe-ingress/n1"}
    await asyncio.sleep(15)
    assert machine.status("n1") == machine.status("n2") == "Unknown"
    assert "names and services" in machine.condition("n1", PROXY).message
    assert machine.status("n1", INGRESS) == "True"
    machine.reporting = {"howbe-proxy/n1,n2"}
    await asyncio.sleep(3)
    assert machine.status("n1") == "True"


@monitored
async def test_a_new_leader_calls_nobody_silent_before_it_has_listened(machine):
    machine.reporting = {"howbe-proxy/n1"}
    await asyncio.sleep(3)
    machine.reporting = set()
    store = machine.cluster.store
    store.set_leadership(Leadership("r1", "leader", "r1", "", 2, ready=True))
    await asyncio.sleep(8)
    assert machine.status("n1") == "True"
    await asyncio.sleep(8)
    assert machine.status("n1") == "Unknown"


@monitored
async def test_of_a_node_that_is_not_ready_nothing_is_told(machine):
    machine.reporting = {"howbe-proxy/n1"}
    await asyncio.sleep(3)
    silent = machine.cluster.get(node("n1"))
    (ready,) = (one for one in silent.status.conditions if one.type == "Ready")
    ready.status = "Unknown"
    await machine.cluster.commit(update_status(silent))
    machine.reporting = set()
    await asyncio.sleep(15)
    assert machine.status("n1") == "True"


@monitored
async def test_nodes_that_are_gone_are_forgotten(machine):
    for number in range(5):
        machine.reporting = {f"howbe-proxy/scaled-{number}"}
        await asyncio.sleep(20)
    assert len(machine.monitor._reported) <= 1


@monitored
async def test_the_condition_follows_the_problem_that_a_component_reports(machine):
    machine.reporting = {"howbe-proxy/n1", "howbe-ingress/n1"}
    for problem in ("port 80 is taken", "port 443 is taken", "", "port 80 is taken"):
        machine.problems = {"howbe-ingress/n1": problem}
        await asyncio.sleep(3)
        found = machine.condition("n1", INGRESS)
        assert (found.status, found.message) == (
            ("False", problem) if problem else ("True", "howbe-ingress reports")
        )
        assert machine.status("n1") == "True"
    machine.reporting = set()
    await asyncio.sleep(15)
    assert machine.status("n1", INGRESS) == "Unknown"


@monitored
async def test_the_condition_goes_when_the_ingress_is_turned_off_but_not_when_it_fails(machine):
    machine.reporting = {"howbe-ingress/n1,n2"}
    await asyncio.sleep(3)
    off = machine.cluster.get(node("n1"))
    off.metadata.annotations[PORTS_ANNOTATION] = NO_PORTS
    await machine.cluster.commit(update(off))
    machine.reporting = set()
    await asyncio.sleep(20)
    assert (machine.status("n1", INGRESS), machine.status("n2", INGRESS)) == (None, "Unknown")
    machine.reporting, machine.problems = {"howbe-ingress/n1"}, {"howbe-ingress/n1": "a proxy has port 80"}
    await asyncio.sleep(20)
    assert machine.status("n1", INGRESS) == "False"


@monitored
async def test_a_proxy_in_userspace_is_ready_but_says_that_it_enforces_no_policies(machine):
    machine.reporting = {"howbe-proxy/n1"}
    usual, unenforced = "ComponentReports", "PoliciesNotEnforced"
    for in_userspace, reason in ((set(), usual), ({"howbe-proxy/n1"}, unenforced), (set(), usual)):
        machine.in_userspace = in_userspace
        await asyncio.sleep(3)
        assert (machine.status("n1"), machine.condition("n1", PROXY).reason) == ("True", reason)
