"""One cluster whose addresses keep changing. The tests build on each other.

It begins with the server h1 and the worker h4. Later, h2 and h3 are servers too, and all have firewalls.
"""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import Iterator
from ipaddress import ip_network

import pytest

from cluster.lab.bare.firewalls import Firewall, enable_firewall
from cluster.lab.bare.four_machines import PORT, SERVERS, WORKER, await_application, join_commands
from cluster.lab.bare.laboratory import BareLaboratory
from h9s.api.network.cluster_network import NAME
from tests.lab.events import addresses as events
from tests.lab.events.addresses import await_cluster, doctor, next_address, shell
from tests.lab.machines.support import installed_laboratory, print_journals
from tests.lab.machines.traffic import Callers
from tests.waiting import block_until

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def lab(request: pytest.FixtureRequest) -> Iterator[BareLaboratory]:
    failed = request.session.testsfailed
    with installed_laboratory(hosts=4) as lab:
        yield lab
        if request.session.testsfailed > failed:
            print_journals(lab)


def advice(lab: BareLaboratory, host: str, cause: str) -> str:
    """Wait until `doctor` names this cause, and return the command that it advises."""
    return block_until(lambda: re.search(rf"{cause}.*\n *-> [^`\n]*`([^`]*)`", doctor(lab, host)))[1]


def await_paths(lab: BareLaboratory) -> None:
    async def wait() -> None:
        async with events.open_client(lab) as client:
            await (await Callers.start(lab, client)).await_all_paths()

    asyncio.run(wait())


def containers(lab: BareLaboratory) -> list[str]:
    return [shell(lab, name, "docker ps --quiet") for name in lab.topology.hosts]


def test_a_worker_is_told_where_its_only_server_has_gone(lab: BareLaboratory) -> None:
    _, agent = join_commands(shell(lab, "h1", f"h9s server --install --vip {lab.topology.free_address}"))
    shell(lab, WORKER, f"{agent} --address {lab.address(WORKER)}")
    lab.change_address("h1", next_address(lab, "h1"))
    assert "h4 is ready" in shell(lab, WORKER, advice(lab, "h1", "h4 may not know that"))
    await_cluster(lab)


def test_a_fixed_address_is_changed_by_the_advised_command(lab: BareLaboratory) -> None:
    lab.change_address(WORKER, next_address(lab, WORKER))
    assert "h4 is ready" in shell(lab, WORKER, advice(lab, WORKER, "which is set in"))
    await_cluster(lab)
    shell(lab, WORKER, "sed -i /^address:/d /etc/h9s/config.yaml; systemctl restart h9s")


def test_more_servers_join_behind_firewalls(lab: BareLaboratory) -> None:
    for name, firewall in zip(SERVERS, (Firewall.UFW, Firewall.UFW, Firewall.FIREWALLD), strict=True):
        enable_firewall(lab, name, firewall)
    server, _ = join_commands(shell(lab, "h1", "h9s join-command"))
    for name in SERVERS[1:]:
        shell(lab, name, server)
    await_paths(lab)
    patch = f'{{"spec": {{"type": "NodePort", "ports": [{{"port": 80, "nodePort": {PORT}}}]}}}}'
    lab.run("h1", "howbectl", "patch", "service", "caller", "-p", patch)


@pytest.mark.parametrize("hosts", [("h1",), (WORKER,), ("h2", "h3")], ids="-".join)
def test_machines_follow_by_themselves_while_one_server_stays(
    lab: BareLaboratory, hosts: tuple[str, ...]
) -> None:
    before, began = containers(lab), time.monotonic()
    for name in hosts:
        lab.change_address(name, next_address(lab, name))
    await_cluster(lab)
    print(f"{hosts} took part again after {time.monotonic() - began:.1f} s")
    await_paths(lab)
    asyncio.run(await_application(lab.topology.free_address))
    assert containers(lab) == before


@pytest.mark.parametrize("loses_address", [False, True])
def test_routes_return_with_the_link(lab: BareLaboratory, loses_address: bool) -> None:
    vip = lab.topology.free_address
    (holder,) = block_until(lambda: [name for name in SERVERS if vip in shell(lab, name, "ip address")])
    print(f"the routes were back after {events.link_flap(lab, holder, loses_address=loses_address)} s")
    asyncio.run(await_application(vip))


def test_a_new_host_name_changes_nothing(lab: BareLaboratory) -> None:
    events.new_host_name(lab, "h2")


def test_all_machines_move_into_another_subnet_with_wireguard(lab: BareLaboratory) -> None:
    patch = '{"spec": {"transport": "wireguard"}}'
    lab.run("h1", "howbectl", "patch", "clusternetwork", NAME, "-p", patch)
    block_until(lambda: all("h9w-" in shell(lab, name, "ip route") for name in lab.topology.hosts))
    await_paths(lab)
    before, subnet = containers(lab), ip_network(lab.topology.far_subnet)
    addresses = {name: str(subnet[number]) for number, name in enumerate(lab.topology.hosts, 11)}
    events.all_new_addresses(lab, "h3", addresses)
    await_paths(lab)
    command = advice(lab, "h1", "the virtual address no longer fits").replace("ADDRESS", str(subnet[240]))
    for name in SERVERS:
        shell(lab, name, command)
    asyncio.run(await_application(str(subnet[240])))
    assert containers(lab) == before


def test_all_addresses_change_while_the_servers_are_stopped(lab: BareLaboratory) -> None:
    for name in SERVERS:
        shell(lab, name, "systemctl stop h9s")
    for name in SERVERS:
        lab.change_address(name, next_address(lab, name))
    shell(lab, "h1", "systemctl start h9s")
    command = advice(lab, "h1", "too few servers respond")
    for name in SERVERS[1:]:
        shell(lab, name, command)
    shell(lab, WORKER, advice(lab, WORKER, "no server responds").replace("ADDRESS", lab.address("h2")))
    await_cluster(lab)
    events.new_address(lab, "h2")
    await_paths(lab)
    block_until(lambda: not re.search("(?m)^fault|^warning +address", doctor(lab, "h3")))
