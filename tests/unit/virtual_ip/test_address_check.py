"""Which addresses can become virtual ones."""

from ipaddress import IPv4Interface

import pytest

from h9s.virtual_ip.address_check import subnet_error

OWN = [IPv4Interface("192.168.1.11/24"), IPv4Interface("192.168.1.240/32")]


@pytest.mark.parametrize("address", ["192.168.1.240", "192.168.1.12"])
def test_an_address_of_the_subnet_fits(address):
    assert subnet_error(address, OWN, interface="eth0") == ""


@pytest.mark.parametrize(
    ("address", "error"),
    [
        ("192.168.1.11", "this machine's own address"),
        ("192.168.2.240", "subnet of eth0 (192.168.1.0/24)"),
        ("192.168.1.255", "subnet of eth0"),
        ("fd00::1", "not an IPv4 address"),
    ],
)
def test_others_do_not(address, error):
    assert error in subnet_error(address, OWN, interface="eth0")


def test_an_address_that_a_provider_routes_may_be_in_any_subnet():
    own = [IPv4Interface("198.51.100.7/32"), IPv4Interface("10.0.0.2/24")]
    assert "is not an address for machines" in subnet_error("203.0.113.9", own, interface="eth0")
    assert subnet_error("203.0.113.9", own, interface="eth0", is_routed=True) == ""
    assert "own address" in subnet_error("10.0.0.2", own, interface="eth0", is_routed=True)
