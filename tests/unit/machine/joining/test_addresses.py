"""Which of its addresses a machine takes."""

import pytest

from h9s.errors import UsageError
from h9s.machine.joining.addresses import HostAddress, choose_address, find_address, gateways_from_here
from h9s.machine_parts.settings import MachineSettings

LOOPBACK = HostAddress("127.0.0.1", "lo")
DOCKER = HostAddress("172.17.0.1", "docker0", is_bridge=True)
LAN = HostAddress("10.0.0.5", "eth0")
STORAGE = HostAddress("10.9.0.5", "eth1")
VIP = "10.0.0.240"


@pytest.mark.parametrize(
    ("addresses", "chosen"),
    [
        ([LOOPBACK, STORAGE, HostAddress("10.0.0.5", "eth0", is_default=True)], "10.0.0.5"),
        ([LOOPBACK, DOCKER, LAN], "10.0.0.5"),
        (
            [HostAddress(VIP, "eth0", is_default=True), HostAddress("10.0.0.5", "eth0", is_default=True)],
            "10.0.0.5",
        ),
        ([HostAddress("192.168.7.2", "br0", is_bridge=True, is_default=True), LAN], "192.168.7.2"),
        ([LOOPBACK, HostAddress("169.254.3.4", "eth1"), LAN], "10.0.0.5"),
    ],
)
def test_the_obvious_address_is_taken(addresses, chosen):
    assert choose_address(addresses, vip=VIP) == chosen


def test_a_choice_is_left_to_the_user():
    with pytest.raises(UsageError, match=r"one of 10.0.0.5 \(eth0\), 10.9.0.5 \(eth1\) with --address"):
        choose_address([LOOPBACK, LAN, STORAGE, DOCKER], vip="")
    with pytest.raises(UsageError, match="no address that others could reach"):
        choose_address([LOOPBACK, DOCKER], vip="")
    with pytest.raises(UsageError, match=r"10.0.0.5 is this machine's own address"):
        choose_address([LOOPBACK, LAN, DOCKER], vip="10.0.0.5")


def test_a_configured_address_counts():
    assert find_address(MachineSettings(node_name="m1", address="10.1.2.3")) == "10.1.2.3"


@pytest.mark.parametrize(
    ("servers", "join", "more"),
    [
        (["203.0.113.1:7400"], ["203.0.113.1:7403"], {("203.0.113.1", 7404)}),
        (["10.0.0.1:7400"], ["10.0.0.1:7403"], set()),
        # A server that was replaced since.
        (["10.0.0.9:7400"], ["h1:7403"], set()),
    ],
)
def test_gateways_are_also_reached_through_their_nat(servers, join, more):
    listed = {("10.0.0.1", 7404), ("10.0.0.2", 7404)}
    assert gateways_from_here(listed, servers=servers, join=join) == listed | more
