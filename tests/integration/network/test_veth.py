"""A cable between a bridge and another network namespace, as pyroute2 sees it."""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from ipaddress import IPv4Address

import pytest
from pyroute2 import IPRoute

from h9s.network.links import LinkError, Links
from h9s.testing.namespaces import NetworkNamespace
from tests.waiting import block_until

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can make network namespaces")

OUTER, INNER = "0a:01:02:03:04:05", "0a:01:02:03:04:06"


@pytest.fixture
def hosts() -> Iterator[tuple[NetworkNamespace, NetworkNamespace]]:
    pair = NetworkNamespace(f"h9s-cable-a-{os.getpid()}"), NetworkNamespace(f"h9s-cable-b-{os.getpid()}")
    yield pair
    for host in pair:
        host.close()


def lay(kernel: Links, there: int) -> int:
    bridge = kernel.link("bridge")
    assert bridge is not None
    kernel.add_veth(
        "cable", bridge=bridge.index, mtu=1400, namespace=there, inner_name="eth0", inner_address=INNER
    )
    return bridge.index


def test_a_veth_pair_is_running_once_both_ends_are_up(hosts):
    here, there = hosts

    def begin() -> None:
        with Links() as kernel, there.path.open("rb") as namespace:
            kernel.add_bridge("bridge", OUTER)
            bridge = lay(kernel, namespace.fileno())
            assert kernel.running_veth_index("cable") is None
            with pytest.raises(LinkError) as refused:
                lay(kernel, namespace.fileno())
            assert refused.value.number == errno.EEXIST
            end = kernel.link("cable")
            assert end is not None
            assert (end.kind, end.mtu, end.master, end.is_up) == ("veth", 1400, bridge, True)
            kernel.set_neighbour(bridge, IPv4Address("10.0.0.2"), INNER)
            assert kernel.neighbours(bridge) == {(IPv4Address("10.0.0.2"), INNER)}

    def take_up() -> None:
        with Links() as kernel:
            end = kernel.link("eth0")
            assert end is not None
            assert (end.mtu, end.hardware_address) == (1400, INNER)
            kernel.set_up(end.index)

    def end() -> None:
        with Links() as kernel, IPRoute() as route:
            kernel.set_up(route.link_lookup(ifname="bridge")[0])
            (index,) = route.link_lookup(ifname="cable")
            block_until(lambda: kernel.running_veth_index("cable") == index)
            (port,) = route.brport("dump", ifindex=index)
            assert port.get("IFLA_PROTINFO").get("IFLA_BRPORT_MODE") == 1

    here.call(begin)
    there.call(take_up)
    here.call(end)


def test_a_missing_veth_device_differs_from_one_that_is_not_running_yet(hosts):
    def look() -> int | None:
        with Links() as kernel:
            return kernel.running_veth_index("cable")

    assert hosts[0].call(look) == 0
