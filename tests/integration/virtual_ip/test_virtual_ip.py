"""Two machines and a client on one switch, each a network namespace. The apiserver is at the switch."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from ipaddress import IPv4Address
from pathlib import Path

import pytest

from cluster.slowness import scaled
from h9s import pki
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.testing.namespaces import NetworkNamespace
from h9s.virtual_ip import arp
from h9s.virtual_ip.address_check import virtual_ip_error
from tests.waiting import TIMEOUT_SECONDS, block_until

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root"),
]

VIP = "192.168.77.240"
FLOATING = "203.0.113.9"
SWITCH = "192.168.77.1"
ROOT = Path(__file__).parents[3]


class Host:
    """A network namespace on the switch; `port` is the switch's end of its link."""

    def __init__(self, switch: NetworkNamespace, number: int) -> None:
        self.switch = switch
        self.port = f"port{number}"
        self.namespace = NetworkNamespace(f"{switch.name}{number}")
        self.process: subprocess.Popen[str] | None = None
        switch.run(
            *("ip", "link", "add", self.port, "type", "veth"),
            *("peer", "name", "eth0", "netns", self.namespace.name),
        )
        switch.run("ip", "link", "set", self.port, "master", "lan", "up")
        self.namespace.run("ip", "address", "add", f"192.168.77.{10 + number}/24", "dev", "eth0")
        self.namespace.run("ip", "link", "set", "eth0", "up")

    def start(self, config: Path, address: str = VIP, *command: str) -> None:
        module = "tests.integration.virtual_ip.machine"
        self.process = start(self.namespace, module, str(config), config.stem, "eth0", address, *command)

    def signal(self, number: int) -> None:
        assert self.process is not None
        self.process.send_signal(number)

    def close(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.communicate()
        self.namespace.close()

    @property
    def has_address(self) -> bool:
        return f"{VIP}/32" in self.namespace.run("ip", "address", "show", "dev", "eth0")

    @property
    def hardware_address(self) -> str:
        return self.namespace.run("cat", "/sys/class/net/eth0/address").strip()


def start(namespace: NetworkNamespace, module: str, *arguments: str) -> subprocess.Popen[str]:
    command = ["ip", "netns", "exec", namespace.name, sys.executable, "-m", module, *arguments]
    return subprocess.Popen(command, stdout=subprocess.PIPE, text=True, cwd=ROOT)


@pytest.fixture
def switch() -> Iterator[NetworkNamespace]:
    made = NetworkNamespace(f"vip{os.getpid()}")
    # Without an address of its own, a bridge changes it with its ports.
    made.run(
        *("ip", "link", "add", "lan", "address", "02:00:00:00:77:01", "type", "bridge", "forward_delay", "0")
    )
    made.run("ip", "address", "add", f"{SWITCH}/24", "dev", "lan")
    made.run("ip", "link", "set", "lan", "up")
    yield made
    made.close()


@pytest.fixture
def hosts(switch: NetworkNamespace) -> Iterator[list[Host]]:
    made = [Host(switch, number) for number in range(3)]
    yield made
    for host in made:
        host.close()


@pytest.fixture
def configs(switch: NetworkNamespace, tmp_path: Path) -> Iterator[list[Path]]:
    """The client configurations of two servers: only they may hold the control plane's address."""
    apiserver = start(switch, "tests.integration.cli.memory_apiserver", str(tmp_path), SWITCH)
    try:
        assert apiserver.stdout is not None
        assert apiserver.stdout.readline() == "ready\n"
        admin = ClientConfig.load(tmp_path / "howbectl.yaml")
        ca = pki.Credential.load(tmp_path / "ca.crt", tmp_path / "ca.key")
        made = []
        for name in ("n0", "n1"):
            own = pki.issue(ca, common_name=name, organization=pki.ROLE_ADMIN)
            made.append(tmp_path / f"{name}.yaml")
            replace(admin, certificate=own.certificate, key=own.key).save(made[-1])
        yield made
    finally:
        apiserver.kill()
        apiserver.communicate()


def test_the_address_leaves_machines_that_are_frozen_or_cut_off(
    hosts: list[Host], configs: list[Path]
) -> None:
    *machines, client = hosts
    for machine, config in zip(machines, configs, strict=True):
        machine.start(config)

    block_until(lambda: bool(holders_among(machines)))
    (first,) = holders_among(machines)
    second = next(machine for machine in machines if machine is not first)
    check_the_holder_answers_for_the_address(client, first)
    check_the_address_leaves_a_frozen_machine_for_good(machines, client, first, second)
    check_the_address_leaves_a_machine_that_is_cut_off_for_good(machines, first, second)
    check_a_stopped_holder_gives_the_address_up(machines, first, second)


def test_a_command_routes_a_floating_address_to_its_holder(
    switch: NetworkNamespace, hosts: list[Host], configs: list[Path], tmp_path: Path
) -> None:
    """The switch is the provider: it reaches the address only by a route. The command hangs at `release`."""
    machines = {f"192.168.77.{10 + number}": hosts[number] for number in range(2)}
    for (own, machine), config in zip(machines.items(), configs, strict=True):
        command = tmp_path / f"move-to-{own}"
        route = f'ip netns exec {switch.name} ip route replace "$2" via {own}'
        command.write_text(f'#!/bin/sh\n[ "$1" = take ] || exec sleep 600\nexec {route}\n')
        command.chmod(0o700)
        machine.start(config, FLOATING, str(command))

    def routed_to() -> str:
        return "".join(switch.run("ip", "route", "show", FLOATING).split()[2:3])

    block_until(routed_to)
    first = routed_to()
    # A refusal shows that the holder's kernel has answered.
    with pytest.raises(ConnectionRefusedError):
        switch.call(lambda: connect(FLOATING))
    stopped = machines[first]
    stopped.signal(signal.SIGTERM)
    block_until(lambda: routed_to() != first)
    with pytest.raises(ConnectionRefusedError):
        switch.call(lambda: connect(FLOATING))
    block_until(lambda: stopped.process is not None and stopped.process.poll() == 0)


def check_the_holder_answers_for_the_address(client, first):
    assert answering_arp(client) == first.hardware_address
    error = client.namespace.call(lambda: virtual_ip_error(VIP, interface="eth0", is_new=True))
    assert first.hardware_address in error
    # From now on the client knows the holder's hardware address.
    with suppress(ConnectionRefusedError):
        client.namespace.call(lambda: connect(VIP))
    assert first.hardware_address in client.namespace.run("ip", "neighbour", "show", VIP)


def check_the_address_leaves_a_frozen_machine_for_good(machines, client, first, second):
    first.signal(signal.SIGSTOP)
    block_until(lambda: holders_among(machines) == [second])
    # The client sends nothing meanwhile, so only an announcement can tell it.
    block_until(lambda: second.hardware_address in client.namespace.run("ip", "neighbour", "show", VIP))
    assert answering_arp(client) == second.hardware_address
    first.signal(signal.SIGCONT)
    assert_address_stays(machines, 1.5, second)


def check_the_address_leaves_a_machine_that_is_cut_off_for_good(machines, first, second):
    second.switch.run("ip", "link", "set", second.port, "nomaster")
    block_until(lambda: holders_among(machines) == [first])
    second.switch.run("ip", "link", "set", second.port, "master", "lan")
    assert_address_stays(machines, 1.5, first)


def check_a_stopped_holder_gives_the_address_up(machines, first, second):
    first.signal(signal.SIGTERM)
    assert first.process is not None
    assert first.process.wait(TIMEOUT_SECONDS) == 0
    assert not first.has_address
    block_until(lambda: holders_among(machines) == [second])


def holders_among(machines: list[Host]) -> list[Host]:
    found = [machine for machine in machines if machine.has_address]
    assert len(found) < 2, "both machines have the address"
    return found


def assert_address_stays(machines: list[Host], seconds: float, expected: Host) -> None:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        assert holders_among(machines) == [expected]


def answering_arp(client: Host) -> str | None:
    """Who answers ARP requests for the address."""
    address = IPv4Address(VIP)
    found = client.namespace.call(lambda: arp.find_users("eth0", {address}, clock=SystemClock()))
    return found.get(address)


def connect(address: str) -> None:
    socket.create_connection((address, 9), timeout=scaled(5)).close()
