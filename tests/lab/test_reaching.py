"""Every pod reaches every pod, wherever they are and whatever has happened."""

from __future__ import annotations

from collections.abc import Iterable

import pytest

from cluster.lab.laboratory import Laboratory
from cluster.lab.layout import api_addresses
from cluster.lab.links import Cut
from h9s._pb import core_pb2
from h9s.client.client import Client
from h9s.machine_parts.layout import APISERVER, HOWBELET, PROXY
from h9s.machine_parts.probes import missing_from_control_plane, missing_nodes
from tests.e2e.support import Howbectl, await_ready_pods, until
from tests.lab.manifests import NODE_PORT, PORT
from tests.lab.support import FAR, NEAR, Expected, await_talk, check_no_failure, own_tables

Talkers = dict[str, core_pb2.Pod]
#: Chance leaves out one of four answerers less often than once in 10,000 times.
_TIMES = 32


def by_address(talkers: Talkers, hosts: Iterable[str]) -> Expected:
    """Every pod at its own address, over both protocols."""
    return Expected(
        {
            f"{kind}:{talkers[host].status.pod_ip}:{PORT}": frozenset({talkers[host].metadata.name})
            for host in hosts
            for kind in ("tcp", "udp")
        }
    )


def by_name(talkers: Talkers, name: str = "talkers") -> Expected:
    """All pods behind the service's name."""
    everybody = frozenset(pod.metadata.name for pod in talkers.values())
    return Expected({f"{kind}:{name}:80/{_TIMES}": everybody for kind in ("tcp", "udp")})


def by_node_port(lab: Laboratory, talkers: Talkers, hosts: Iterable[str]) -> Expected:
    """All pods behind the service's port of every host."""
    everybody = frozenset(pod.metadata.name for pod in talkers.values())
    return Expected(
        {f"tcp:{lab.topology.host(host).address}:{NODE_PORT}/{_TIMES}": everybody for host in hosts}
    )


def everything(lab: Laboratory, talkers: Talkers) -> Expected:
    """Every way to every pod."""
    hosts = list(talkers)
    return Expected(
        {
            **by_address(talkers, hosts).at,
            **by_name(talkers).at,
            **by_node_port(lab, talkers, hosts).at,
        }
    )


async def test_pods_on_one_link_reach_one_another_by_address(lab: Laboratory, talkers: Talkers):
    pods = [talkers[name] for name in NEAR]
    await await_talk(lab, pods, by_address(talkers, NEAR), hosts=NEAR)


async def test_pods_behind_a_router_are_reached_by_address(lab: Laboratory, talkers: Talkers):
    await await_talk(lab, [talkers["h1"]], by_address(talkers, [FAR]), hosts=["h2"])
    await await_talk(lab, [talkers[FAR]], by_address(talkers, NEAR), hosts=[FAR])


async def test_pods_see_one_another_by_their_own_addresses(
    lab: Laboratory, howbectl: Howbectl, talkers: Talkers
):
    ranges = {
        node["metadata"]["name"]: node["spec"]["podCIDR"]
        for node in (await howbectl.json("get", "nodes"))["items"]
    }
    assert len(set(ranges.values())) == len(ranges)
    addresses = {pod.status.pod_ip for pod in talkers.values()}
    assert len(addresses) == len(talkers)


@pytest.mark.parametrize("name", ["talkers", "talkers.default", "talkers.default.svc.cluster.local"])
async def test_a_service_is_reached_by_name_from_every_pod(lab: Laboratory, talkers: Talkers, name: str):
    await await_talk(lab, list(talkers.values()), by_name(talkers, name))


async def test_a_service_is_reached_by_its_address_from_hosts(
    lab: Laboratory, howbectl: Howbectl, talkers: Talkers
):
    address = (await howbectl.json("get", "service", "talkers"))["spec"]["clusterIP"]
    await await_talk(lab, [], by_name(talkers, address), hosts=list(talkers))


async def test_a_service_is_reached_by_node_port_of_every_host(lab: Laboratory, talkers: Talkers):
    await await_talk(lab, list(talkers.values()), by_node_port(lab, talkers, talkers), hosts=["h1", FAR])


async def test_a_host_that_came_back_is_reached_again(lab: Laboratory, client: Client, talkers: Talkers):
    lab.stop_host("h3")
    try:
        rest = {name: pod for name, pod in talkers.items() if name != "h3"}
        # Nobody is led to the lost host any more.
        await await_talk(lab, list(rest.values()), by_name(rest))
    finally:
        lab.start_host("h3")
    await until(lambda: missing_nodes(client, ["h3"]), "h3 to be ready")
    pods = await await_ready_pods(client, "app=talkers", len(talkers))
    now = {pod.spec.node_name: pod for pod in pods}
    await await_talk(lab, list(now.values()), everything(lab, now))
    await await_talk(lab, [], by_address(now, now), hosts=list(now))


async def test_a_host_that_is_cut_off_is_left_out_until_it_is_back(
    lab: Laboratory, client: Client, talkers: Talkers
):
    rest = {name: pod for name, pod in talkers.items() if name != "h3"}
    lab.cut("h3", Cut.FROM)
    try:
        await await_talk(lab, list(rest.values()), by_name(rest))
    finally:
        lab.mend("h3")
    await until(lambda: missing_nodes(client, ["h3"]), "h3 to be ready")
    pods = await await_ready_pods(client, "app=talkers", len(talkers))
    now = {pod.spec.node_name: pod for pod in pods}
    await await_talk(lab, list(now.values()), everything(lab, now))


async def test_names_and_services_go_on_without_the_control_plane(
    lab: Laboratory, client: Client, talkers: Talkers
):
    for host in lab.topology.control_plane:
        lab.kill(host.name, APISERVER)
    try:
        await check_no_failure(lab, list(talkers.values()), everything(lab, talkers))
        # Also after a restart, by what was known.
        lab.kill("h1", PROXY)
        lab.start("h1", PROXY)
        await await_talk(lab, [talkers["h1"]], everything(lab, talkers))
    finally:
        for host in lab.topology.control_plane:
            lab.start(host.name, APISERVER)
    servers = api_addresses(lab.topology)
    await until(lambda: missing_from_control_plane(client, servers), "three replicas")


@pytest.mark.parametrize("component", [HOWBELET, PROXY])
async def test_what_works_goes_on_without_a_component_and_after_its_restart(
    lab: Laboratory, client: Client, talkers: Talkers, component: str
):
    for name in NEAR:
        lab.kill(name, component)
    try:
        # Names are answered by the howbe-proxy; what it has set up in the kernel stays.
        without = everything(lab, talkers) if component == HOWBELET else by_address(talkers, talkers)
        await check_no_failure(lab, list(talkers.values()), without)
    finally:
        for name in NEAR:
            lab.start(name, component)
    await await_talk(lab, list(talkers.values()), everything(lab, talkers))
    after = await await_ready_pods(client, "app=talkers", len(talkers))
    assert {pod.metadata.uid for pod in after} == {pod.metadata.uid for pod in talkers.values()}


@pytest.mark.parametrize("command", ["flush", "delete"])
async def test_rules_that_somebody_removes_come_back(lab: Laboratory, talkers: Talkers, command: str):
    for name in NEAR:
        tables = own_tables(lab, name)
        assert tables
        for table in tables:
            lab.run(name, "nft", command, "table", *table.split())
    await await_talk(lab, list(talkers.values()), everything(lab, talkers))


async def test_routes_that_somebody_removes_come_back(lab: Laboratory, talkers: Talkers):
    removed = 0
    for line in lab.run("h1", "ip", "route").splitlines():
        words = line.split()
        if words[0].startswith("10.244.") and "via" in words:
            lab.run("h1", "ip", "route", "delete", words[0])
            removed += 1
    assert removed >= len(NEAR) - 1
    await await_talk(lab, [talkers["h1"]], by_address(talkers, talkers))
