"""What `h9s doctor` finds out about this machine's network, on real links with real faults."""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator

import pytest

from h9s.clock import SystemClock
from h9s.machine.checks.own_paths import PathTrial, hears_nothing, try_path
from h9s.network.namespaces import run_inside
from tests.integration.kubelet.network.hosts import Host, cable, hosts

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")

SERVER, PORT = "192.0.2.2", 7400


@pytest.fixture
def two() -> Iterator[list[Host]]:
    """This machine and a server, which is also its router. The server's program never reads."""
    with hosts("own", "server") as made:
        own, server = made
        cable(own, server, a_address="192.0.2.1/24", b_address=f"{SERVER}/24")
        own.run("ip", "route", "add", "default", "via", SERVER)
        with run_inside(server.path, socket.socket) as listener:
            listener.bind((SERVER, PORT))
            listener.listen(1000)
            yield made


def trial(own: Host, port: int = PORT) -> PathTrial:
    return run_inside(own.path, lambda: try_path(SERVER, port, clock=SystemClock()))


def harm(server: Host, rule: str) -> None:
    chain = f"chain c {{ type filter hook input priority 0; {rule}; }}"
    server.run("nft", "-f", "-", text=f"table ip fault {{\n{chain}\n}}\n")


def test_a_hung_server_and_a_smaller_mtu_are_no_bad_path(two: list[Host]) -> None:
    two[1].run("ip", "link", "set", "eth0-peer", "mtu", "1300")
    found = trial(two[0])
    assert found.answered
    assert not found.is_bad


def test_a_firewall_that_rejects_is_no_bad_path(two: list[Host]) -> None:
    harm(two[1], f"tcp dport {PORT} reject")
    assert not trial(two[0]).is_bad


def test_lost_packets_are_counted(two: list[Host]) -> None:
    harm(two[1], "tcp flags syn numgen inc mod 4 == 0 drop")
    found = trial(two[0])
    assert found.is_bad
    assert found.describe().startswith(f"packet loss on the way to {SERVER}")


def test_lost_large_packets_are_found(two: list[Host]) -> None:
    harm(two[1], "meta length > 1400 drop")
    assert trial(two[0]).loses_large


def test_a_machine_is_deaf_only_if_even_its_router_is_not_heard(two: list[Host]) -> None:
    own, server = two

    def is_deaf() -> bool:
        return run_inside(own.path, lambda: hears_nothing("eth0", clock=SystemClock()))

    harm(server, "drop")
    assert not trial(own).answered
    assert not is_deaf()
    chain = 'chain c { type filter hook egress device "eth0-peer" priority 0; drop; }'
    server.run("nft", "-f", "-", text=f"table netdev deaf {{\n{chain}\n}}\n")
    assert is_deaf()
