"""Three servers and a worker: from the first command to an application that outlives each of the machines.

Two of the servers have a firewall that lets only SSH in; the manual asks for no rule.
"""

from __future__ import annotations

import asyncio
import json
import re

from cluster.failover.writer import Writer
from cluster.lab.bare.firewalls import Firewall, enable_firewall
from cluster.lab.bare.four_machines import (
    PORT,
    SERVERS,
    WORKER,
    await_application,
    await_machines,
    await_missed,
    await_writes,
    join_commands,
    join_others,
    new_writer,
    open_client,
)
from cluster.lab.bare.laboratory import BareLaboratory
from h9s.client.client import Client
from h9s.machine_parts.probes import missing_gateways
from tests.e2e.support import until
from tests.lab.machines.extensions import use_custom_kind_with_a_pods_token
from tests.lab.machines.install_page import PAGE_ADDRESS, PAGE_FIRST, PAGE_IMAGE, commands_of_page
from tests.lab.machines.rest_api import await_rest_api, nodes_seen_on, roots_kubeconfig
from tests.lab.machines.support import require_all_stored
from tests.lab.machines.traffic import Callers
from tests.waiting import TIMEOUT_SECONDS, until_in_thread

FIREWALLS = {"h1": Firewall.UFW, "h2": Firewall.FIREWALLD}


def follow_page(lab: BareLaboratory, address: str) -> None:
    """Run the page's commands, and one more for a worker."""
    found, join, *use, ask = (
        command.replace(PAGE_ADDRESS, address).replace(PAGE_FIRST, lab.address("h1"))
        for command in commands_of_page()
    )
    said = lab.run("h1", "sh", "-c", found, timeout=TIMEOUT_SECONDS)
    printed, agent = join_commands(said)
    assert printed == join.replace("TOKEN", printed.split()[1])
    join_others(lab, printed, agent)
    for command in use:
        lab.run("h2", "sh", "-c", command)
    assert ask == f"curl http://{address}:{PORT}"


async def lose_each_machine(lab: BareLaboratory, client: Client, address: str, writer: Writer) -> None:
    """Each loses its power and returns. Assert that the application and the API answer while it is away."""
    remote = await asyncio.to_thread(lab.run, "h1", "howbectl", "kubeconfig")
    local = roots_kubeconfig(lab, "h1")
    assert f"server: https://{address}:7404\n" in remote
    assert "server: https://127.0.0.1:7443\n" in local
    for name in (*SERVERS, WORKER):
        await asyncio.to_thread(lab.lose_power, name)
        await await_missed(client, name)
        await await_application(address)
        await await_writes(writer, 30)
        await await_rest_api(remote)
        assert name in await nodes_seen_on(lab, "h1" if name == WORKER else WORKER, local)
        await asyncio.to_thread(lab.start_host, name)
        await await_machines(client)
        await await_application(address)


async def freeze_holders_gateway(lab: BareLaboratory, client: Client, address: str) -> None:
    """Assert that the REST API outlives it, at each machine's own address and at the virtual one, and that
    it is restarted."""
    gateways = [(lab.address(name), 7404) for name in SERVERS]
    await until(lambda: missing_gateways(client, gateways), "the gateways")
    remote = lab.run("h1", "howbectl", "kubeconfig", f"--address={address}:7404")
    await await_rest_api(remote)
    (holder,) = (name for name in SERVERS if f" {address}/" in lab.run(name, "ip", "address"))
    components = json.loads(lab.run(holder, "cat", "/run/h9s/supervisor.json"))["components"]
    (pid,) = (str(one["pid"]) for one in components if one["name"] == "gateway")
    lab.run(holder, "kill", "-STOP", pid)
    for name in (holder, WORKER):
        assert await nodes_seen_on(lab, name, roots_kubeconfig(lab, holder)) == [*SERVERS, WORKER]
    await await_rest_api(remote)
    restarted = "the process gateway hung, and was restarted"
    await until_in_thread(lambda: restarted in lab.run(holder, "sh", "-c", "h9s doctor || true"))
    await until(lambda: missing_gateways(client, gateways), "the gateways")


def firewall_settings(lab: BareLaboratory, name: str) -> str:
    """What a host's firewall is told to allow; "" without one."""
    if name not in FIREWALLS:
        return ""
    if FIREWALLS[name] is Firewall.UFW:
        return lab.run(name, "ufw", "status", "verbose")
    return lab.run(name, "sh", "-c", "firewall-cmd --permanent --list-all; firewall-cmd --get-policies")


def left_behind(lab: BareLaboratory, name: str) -> set[str]:
    """A host's new files, but for the copies that firewalld keeps of what it changes."""
    return {path for path in lab.new_files(name) if not re.fullmatch(r"/etc/firewalld/.*\.xml\.old", path)}


async def test_an_application_outlives_each_machine(installed: BareLaboratory):
    lab = installed
    address = lab.topology.free_address
    before = {}
    for name in lab.topology.hosts:
        if name in FIREWALLS:
            enable_firewall(lab, name, FIREWALLS[name], ports=["22/tcp"])
        own_files = {
            path for path in left_behind(lab, name) if not path.startswith(("/opt/h9s", "/usr/local/"))
        }
        before[name] = (own_files, firewall_settings(lab, name))
        # Hosts reach no registry.
        lab.run(name, "docker", "tag", "nginx", PAGE_IMAGE)
    await asyncio.to_thread(follow_page, lab, address)
    await await_application(address)

    async with open_client(lab) as client:
        await await_machines(client)
        callers = await Callers.start(lab, client)
        await callers.await_all_paths()
        await asyncio.to_thread(
            use_custom_kind_with_a_pods_token, lab, server="h2", workload="deployment/web"
        )
        writer = new_writer(client)
        async with asyncio.TaskGroup() as group:
            group.create_task(writer.run())
            await lose_each_machine(lab, client, address, writer)
            writer.stop()
        await require_all_stored(client, writer)
        # Every machine has started anew, with its firewall.
        await (await Callers.start(lab, client)).await_all_paths()
        await freeze_holders_gateway(lab, client, address)

    for name in (WORKER, *reversed(SERVERS)):
        await asyncio.to_thread(lab.run, name, "h9s", "uninstall", "--yes", timeout=TIMEOUT_SECONDS)
        assert (left_behind(lab, name), firewall_settings(lab, name)) == before[name]
        assert "h9s" not in lab.run(name, "docker", "ps", "--all")
        assert "h9s/" not in lab.run(name, "docker", "images")
        assert "h9s" not in lab.run(name, "sh", "-c", "ip link; ip rule; nft list ruleset")
