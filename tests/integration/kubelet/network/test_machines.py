"""Pods of several machines: on one link, and with a router in between."""

import asyncio
import os
import socket
from collections.abc import Iterator
from typing import TypeAlias

import pytest

from h9s.kubelet.network import addresses
from tests.integration.kubelet.network.conftest import NewNode
from tests.integration.kubelet.network.hosts import Echo, Host, cable, hosts, sent_bytes
from tests.integration.kubelet.network.nodes import CLUSTER, both
from tests.waiting import until_in_thread

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")

OVERLAY = addresses.overlay_name(CLUSTER)
FORGET_MACHINES = (
    f"bridge fdb show dev {OVERLAY} | while read entry; do bridge fdb del $entry dev {OVERLAY}; done"
)
Pair: TypeAlias = tuple[Host, Host]


@pytest.fixture
def linked() -> Iterator[Pair]:
    with hosts("a", "b") as (a, b):
        cable(a, b, a_address="192.0.2.1/24", b_address="192.0.2.2/24")
        yield a, b


@pytest.fixture
def apart() -> Iterator[Pair]:
    with hosts("a", "router", "b") as (a, router, b):
        cable(a, router, a_address="192.0.2.1/24", b_address="192.0.2.254/24")
        cable(b, router, a_address="198.51.100.1/24", b_address="198.51.100.254/24", device="eth1")
        router.run("sysctl", "-qw", "net.ipv4.ip_forward=1")
        a.run("ip", "route", "add", "default", "via", "192.0.2.254")
        b.run("ip", "route", "add", "default", "via", "198.51.100.254")
        yield a, b


async def test_pods_of_machines_on_one_link_reach_each_other_by_their_addresses(
    linked: Pair, new_node: NewNode
) -> None:
    first, second = new_node(linked[0], 1, address="192.0.2.1"), new_node(linked[1], 2, address="192.0.2.2")
    await both(first, second)
    (a, a_address), (b, b_address) = await first.connect(), await second.connect()
    for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM):
        assert a.ask(b_address, kind=kind) == a_address
        assert b.ask(a_address, kind=kind) == b_address
    assert linked[0].ask(b_address) == "192.0.2.1"
    assert linked[0].routes() == {"10.244.2.0/24": "192.0.2.2"}
    assert not linked[0].has_link(OVERLAY)


async def test_pods_of_machines_with_a_router_between_reach_each_other_through_the_overlay(
    apart: Pair, new_node: NewNode
) -> None:
    first = new_node(apart[0], 1, address="192.0.2.1")
    second = new_node(apart[1], 2, address="198.51.100.1")
    await both(first, second)
    (a, a_address), (b, b_address) = await first.connect(), await second.connect()
    for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM):
        assert a.ask(b_address, kind=kind) == a_address
        assert b.ask(a_address, kind=kind) == b_address
    # What the machine itself sends comes back the same way.
    assert apart[0].ask(b_address) == "10.244.1.1"


async def test_a_second_howbelet_of_a_machine_is_reached_through_the_same_overlay(
    apart: Pair, new_node: NewNode
) -> None:
    near = [new_node(apart[0], number, address="192.0.2.1") for number in (1, 2)]
    far = new_node(apart[1], 3, address="198.51.100.1")
    peers = [node.peer for node in (*near, far)]
    await asyncio.gather(
        *(node.start(*(peer for peer in peers if peer.name != node.name)) for node in (*near, far))
    )
    (asker, asker_address), pods = await far.connect(), [await node.connect() for node in near]
    for pod, address in pods:
        assert asker.ask(address) == asker_address
        assert pod.ask(asker_address) == address


async def test_a_howbelet_with_another_address_than_its_machines_overlay_says_so_and_disturbs_nobody(
    apart: Pair, new_node: NewNode
) -> None:
    apart[0].run("ip", "address", "add", "192.0.2.11/24", "dev", "eth0")
    first, far = new_node(apart[0], 1), new_node(apart[1], 3, address="198.51.100.1")
    other = new_node(apart[0], 2, address="192.0.2.11")
    await first.start(other.peer, far.peer)
    await far.start(first.peer, other.peer)
    (pod, _), (_, far_address) = await first.connect(), await far.connect()
    other.begin(first.peer, far.peer)
    await until_in_thread(lambda: "node n1, which has another address, 192.0.2.1" in other.network.problem)
    assert pod.ask(far_address)
    assert set(apart[0].routes()) == {"10.244.3.0/24"}
    await first.stop()
    other.network.set_peers([far.peer])
    await other.network.wait_until_ready(60)
    assert other.network.problem == ""


async def test_what_pods_send_out_of_the_cluster_has_the_machines_address(
    linked: Pair, new_node: NewNode
) -> None:
    node = await new_node(linked[0], 1, address="192.0.2.1").start()
    pod, _ = await node.connect()
    outside = Echo(linked[1].path)
    try:
        assert pod.ask("192.0.2.2") == "192.0.2.1"
    finally:
        outside.end()


async def test_a_node_that_is_gone_has_no_way_left_and_others_routes_are_not_touched(
    linked: Pair, new_node: NewNode
) -> None:
    host = linked[0]
    foreign = ["10.244.77.0/24", "10.99.0.0/16"]
    host.run("ip", "route", "add", foreign[0], "via", "192.0.2.2")
    host.run("ip", "route", "add", foreign[1], "via", "192.0.2.2", "proto", "104")
    first, second = new_node(host, 1), new_node(linked[1], 2, address="192.0.2.2")
    await first.start(second.peer)
    assert "10.244.2.0/24" in host.routes()
    first.network.set_peers(())
    await until_in_thread(lambda: "10.244.2.0/24" not in host.routes())
    kept = {one["dst"] for one in host.json("route")}
    assert kept.issuperset(foreign)


async def test_what_an_earlier_run_left_of_a_node_that_is_gone_goes(linked: Pair, new_node: NewNode) -> None:
    host = linked[0]
    host.run("ip", "route", "add", "10.244.9.0/24", "via", "192.0.2.2", "proto", "104")
    await new_node(host, 1).start()
    assert host.routes() == {}


async def test_the_overlay_goes_with_the_last_node_that_needs_it(apart: Pair, new_node: NewNode) -> None:
    first, second = new_node(apart[0], 1), new_node(apart[1], 2, address="198.51.100.1")
    await first.start(second.peer)
    assert apart[0].has_link(OVERLAY)
    first.network.set_peers(())
    await until_in_thread(lambda: not apart[0].has_link(OVERLAY))


async def test_a_node_that_has_moved_is_found_again(apart: Pair, new_node: NewNode) -> None:
    first = new_node(apart[0], 1)
    second = new_node(apart[1], 2, address="198.51.100.7")
    await first.start(second.peer)
    second.address = type(second.address)("198.51.100.1")
    first.network.set_peers([second.peer])
    await second.start(first.peer)
    a, _ = await first.connect()
    _, b_address = await second.connect()
    await until_in_thread(lambda: a.ask(b_address))
    entries = apart[0].run("bridge", "fdb", "show", "dev", OVERLAY)
    assert "198.51.100.7" not in entries


@pytest.mark.parametrize(
    "damage",
    [
        pytest.param(["ip", "route", "del", "10.244.2.0/24"], id="the route is removed"),
        pytest.param(["ip", "link", "del", OVERLAY], id="the overlay is removed"),
        pytest.param(["ip", "link", "set", OVERLAY, "down"], id="the overlay is set down"),
        pytest.param(["ip", "address", "flush", "dev", OVERLAY], id="its address is removed"),
        pytest.param(
            ["ip", "neigh", "flush", "nud", "permanent", "dev", OVERLAY], id="neighbours are removed"
        ),
        pytest.param(["sh", "-c", FORGET_MACHINES], id="machines are removed"),
    ],
)
async def test_a_way_that_is_removed_by_hand_comes_back(
    apart: Pair, new_node: NewNode, damage: list[str]
) -> None:
    first, second = new_node(apart[0], 1), new_node(apart[1], 2, address="198.51.100.1")
    await both(first, second)
    (a, _), (_, b_address) = await first.connect(), await second.connect()
    assert a.ask(b_address)
    apart[0].run(*damage)
    await until_in_thread(lambda: a.ask(b_address) and apart[0].ask(b_address))


@pytest.mark.parametrize("meanwhile", ["true", "ip address flush dev eth0"])
async def test_routes_return_with_their_link_and_wait_for_no_timer(
    linked: Pair, new_node: NewNode, monkeypatch: pytest.MonkeyPatch, meanwhile: str
) -> None:
    for timer in ("_LOOK_SECONDS", "_RETRY_SECONDS", "_DISTANCE_SECONDS"):
        monkeypatch.setattr(f"h9s.kubelet.network.pod_network.{timer}", 86_400)
    first, second = new_node(linked[0], 1), new_node(linked[1], 2, address="192.0.2.2")
    await both(first, second)
    (a, _), (_, b_address) = await first.connect(), await second.connect()
    linked[0].run("sh", "-ec", f"ip link set eth0 down; {meanwhile}")
    assert "via 192.0.2.2" not in linked[0].run("ip", "route")
    linked[0].run("sh", "-ec", "ip link set eth0 up; ip address replace 192.0.2.1/24 dev eth0")
    await until_in_thread(lambda: a.ask(b_address))


async def test_long_messages_pass_the_overlay(apart: Pair, new_node: NewNode) -> None:
    first, second = new_node(apart[0], 1), new_node(apart[1], 2, address="198.51.100.1")
    await both(first, second)
    (a, _), (b, b_address) = await first.connect(), await second.connect()
    assert await asyncio.to_thread(sent_bytes, a, b, b_address) == 1 << 20


async def test_cleanup_takes_the_ways_along(apart: Pair, new_node: NewNode) -> None:
    before = apart[0].state()
    first, second = new_node(apart[0], 1), new_node(apart[1], 2, address="198.51.100.1")
    await first.start(second.peer)
    assert apart[0].state() != before
    assert await first.clean_up()
    assert apart[0].state() == before
