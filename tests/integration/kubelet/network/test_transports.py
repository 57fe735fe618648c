"""VXLAN and WireGuard as the cluster's transport: what is on the wire, NAT, new keys, and changing over."""

import asyncio
import os
import socket
from collections.abc import Iterator
from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from cluster.slowness import scaled
from h9s.kubelet.network import addresses, tunnel_peers
from h9s.kubelet.network.tunnel_keys import new_key
from h9s.network import wireguard
from h9s.network.links import Links
from h9s.network.namespaces import run_inside
from tests.integration.kubelet.network.hosts import ECHO_PORT, Echo, Host, cable, hosts, sent_bytes, wire
from tests.integration.kubelet.network.nodes import CLUSTER, both
from tests.waiting import until_in_thread

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root"),
    pytest.mark.skipif(
        os.environ.get("CI") != "true" and bool(wireguard.unavailable_reason()), reason="needs WireGuard"
    ),
]

TCP = socket.SOCK_STREAM
#: As howbe-proxy leads a cluster IP to an endpoint.
SERVICE = """table ip services {{
  chain prerouting {{ type nat hook prerouting priority -101; ip daddr {0} dnat to {1}; }}
  chain output {{ type nat hook output priority -101; ip daddr {0} dnat to {1}; }}
}}"""


def add_service(host, address, endpoint):
    host.run("nft", "-f", "-", text=SERVICE.format(address, endpoint))
    host.run("ip", "route", "replace", address, "dev", "lo", "src", "192.0.2.1")


def mtu(sandbox):
    return run_inside(sandbox.path, lambda: _mtu_towards("10.244.0.9"))


def _mtu_towards(address):
    with socket.socket(type=socket.SOCK_DGRAM) as one:
        one.connect((address, 9))
        return one.getsockopt(socket.IPPROTO_IP, 14)


async def test_the_transport_changes_under_running_pods_and_nothing_else_is_on_the_wire(new_node):
    with hosts("a", "b") as (one, two):
        cable(one, two, a_address="192.0.2.1/24", b_address="192.0.2.2/24")
        before = one.state()
        first, second = new_node(one, 1), new_node(two, 2, address="192.0.2.2")
        await both(first, second)
        (a, a_address), (b, b_address) = await first.connect(), await second.connect()
        add_services(one, b_address)
        on_host = Echo(two.path)
        with (
            run_inside(b.path, lambda: socket.create_server(("", 9001))) as listener,
            run_inside(
                a.path, lambda: socket.create_connection((b_address, 9001), timeout=scaled(30))
            ) as client,
            listener.accept()[0] as server,
        ):
            server.settimeout(scaled(30))
            for transport, size, port in (("vxlan", 1450, 8472), ("wireguard", 1420, 8473)):
                first.transport = second.transport = transport
                first.configure(second.peer)
                second.configure(first.peer)
                await until_in_thread(lambda: mtu(a) == mtu(b) == size and a.ask(b_address))  # noqa: B023
                check_only_the_tunnel_is_on_the_wire(one, a, a_address, b, b_address, transport, port)
                await check_an_open_connection_survives(client, server)
        assert one.ask("192.0.2.2") == "192.0.2.1", "the machine's own traffic stays outside"

        await check_a_new_key_works_once_the_peer_knows_it(first, second, a, b_address)
        again = await check_nothing_is_sent_in_the_clear_until_the_tunnel_returns(
            new_node, one, first, second, a, b, b_address
        )

        on_host.end()
        await check_cleaning_up_leaves_the_machine_as_it_was(one, before, second, again)


def add_services(one, b_address):
    add_service(one, "10.96.0.20", b_address)
    add_service(one, "10.96.0.21", "192.0.2.2")


def check_only_the_tunnel_is_on_the_wire(one, a, a_address, b, b_address, transport, port):
    with wire(one, "eth0") as seen:
        assert b.ask(a_address, kind=TCP) == b_address
        assert a.ask("10.96.0.20", kind=TCP) == a_address
        assert one.ask("10.96.0.20", kind=TCP) == one.ask(b_address) == "10.244.1.1"
        if transport == "wireguard":
            assert a.ask("192.0.2.2", kind=TCP) == a.ask("10.96.0.21", kind=TCP) == a_address
            assert one.ask("10.96.0.21", kind=TCP) == "10.244.1.1"
    assert seen == {("192.0.2.1", "192.0.2.2", port), ("192.0.2.2", "192.0.2.1", port)}


async def check_an_open_connection_survives(client, server):
    # The connection from before the change carries full packets.
    client.sendall(bytes(30_000))
    with server.makefile("rb") as received:
        assert await asyncio.to_thread(received.read, 30_000) == bytes(30_000)


async def check_a_new_key_works_once_the_peer_knows_it(first, second, a, b_address):
    first.private_key = new_key()
    first.configure(second.peer)
    await until_in_thread(lambda: a.is_ignored(b_address))
    second.configure(first.peer)
    await until_in_thread(lambda: a.ask(b_address))


async def check_nothing_is_sent_in_the_clear_until_the_tunnel_returns(
    new_node, one, first, second, a, b, b_address
):
    # While its tunnel is missing, a machine sends nothing in the clear. Then the tunnel returns.
    await first.stop()
    one.run("ip", "link", "del", addresses.tunnel_name(CLUSTER, first.name))
    one.run("ip", "route", "add", "default", "via", "192.0.2.2")
    with wire(one, "eth0") as seen:
        assert all(
            await asyncio.gather(*(asyncio.to_thread(a.is_ignored, to) for to in (b_address, "192.0.2.2")))
        )
    assert {port for _, _, port in seen} <= {8473}
    again = new_node(one, 1, transport="wireguard")
    again.private_key = first.private_key
    await again.start(second.peer)
    assert await asyncio.to_thread(sent_bytes, a, b, b_address) == 1 << 20
    return again


async def check_cleaning_up_leaves_the_machine_as_it_was(one, before, second, again):
    for words in ("nft delete table ip services", "ip route del default", "ip route flush dev lo"):
        one.run(*words.split())
    assert await again.clean_up()
    assert await second.clean_up()
    one.run("ip", "neigh", "flush", "all")
    assert one.state() == before
    assert "8473" not in one.run("ip", "rule")


async def test_pods_reach_nodes_that_a_vpn_routes_also_after_an_upgrade(new_node):
    with hosts("a", "b") as (one, two):
        cable(one, two, a_address="192.0.2.1/24", b_address="192.0.2.2/24")
        for line in (
            # Tailscale looks up every packet in its own table, which has the other machines.
            "ip route add 192.0.2.2 dev eth0 table 52",
            "ip rule add priority 5270 table 52",
            # This is the rule of h9s 0.4.0.
            "ip rule add priority 8473 fwmark 0x2000/0x2000 table 8473",
        ):
            one.run(*line.split())
        first = new_node(one, 1, transport="wireguard")
        second = new_node(two, 2, address="192.0.2.2", transport="wireguard")
        await both(first, second)
        (a, a_address), (_, b_address) = await first.connect(), await second.connect()
        await until_in_thread(lambda: a.ask(b_address))
        on_host = Echo(two.path)
        try:
            with wire(one, "eth0") as seen:
                assert a.ask("192.0.2.2", kind=TCP) == a_address
        finally:
            on_host.end()
        assert {port for _, _, port in seen} == {8473}
        assert one.run("ip", "rule").count("lookup 8473") == 1
        assert await first.clean_up()
        assert "lookup 8473" not in one.run("ip", "rule")
        assert "lookup 52" in one.run("ip", "rule")


@pytest.fixture
def sites() -> Iterator[list[Host]]:
    """A server, and two workers with the same address, behind a NAT each that lets nothing in."""
    with hosts("server", "internet", "nat1", "one", "nat2", "two") as (server, internet, *homes):
        cable(server, internet, a_address="192.0.2.1/24", b_address="192.0.2.254/24")
        server.run("ip", "route", "add", "default", "via", "192.0.2.254")
        internet.run("sysctl", "-qw", "net.ipv4.ip_forward=1")
        for n, (nat, worker) in enumerate((homes[:2], homes[2:]), 1):
            outside, inside = f"203.0.113.{4 * n}", "198.51.100.4"
            provider, public = (f"{IPv4Address(outside) + offset}" for offset in (1, 2))
            router, private = (f"{IPv4Address(inside) + offset}" for offset in (1, 2))
            cable(nat, internet, a_address=f"{public}/30", b_address=f"{provider}/30", device=f"up{n}")
            cable(worker, nat, a_address=f"{private}/30", b_address=f"{router}/30")
            nat.run("ip", "route", "add", "default", "via", provider)
            worker.run("ip", "route", "add", "default", "via", router)
            nat.run("sysctl", "-qw", "net.ipv4.ip_forward=1")
            nat.run(
                "iptables", "-t", "nat", "-A", "POSTROUTING", "-o", f"up{n}", "-j", "MASQUERADE", "--random"
            )
        yield [server, homes[1], homes[3]]


async def test_workers_behind_nat_are_reached_and_reach_each_other_through_a_server(
    sites, new_node, monkeypatch
):
    monkeypatch.setattr(tunnel_peers, "_ATTEMPT_SECONDS", 1.0)
    places = zip(sites, ("192.0.2.1", "198.51.100.6", "198.51.100.6"), strict=True)
    nodes = [new_node(host, n, address=at, transport="wireguard") for n, (host, at) in enumerate(places, 1)]
    server, one, two = nodes
    relay = replace(server.peer, can_relay=True)
    await server.start(one.peer, two.peer)
    await asyncio.gather(one.start(relay, two.peer), two.start(relay, one.peer))
    (s, s_address), (a, a_address), (b, b_address) = [await node.connect() for node in nodes]
    one.configure(relay, two.peer, port=ECHO_PORT)
    howbelet = Echo(one.host.path)
    try:
        assert s.ask(a_address, kind=TCP) == s_address
        await until_in_thread(lambda: b.ask(a_address) == b_address and a.ask(b_address) == a_address)
        assert await asyncio.to_thread(sent_bytes, a, b, b_address) == 1 << 20
        askers = [node.host.ask("10.244.2.1", kind=TCP) for node in nodes]
        assert askers == ["10.244.1.1", str(one.address), "10.244.3.1"]
        # The server knows where the worker is only from its old key.
        one.private_key = new_key()
        server.configure(one.peer, two.peer)
        one.configure(relay, two.peer)
        await until_in_thread(lambda: tunnel(one).private_key == one.private_key and s.ask(a_address))
    finally:
        howbelet.end()
        for node in nodes:
            await node.clean_up()


def tunnel(node):
    def read():
        with Links() as links:
            link = links.link(addresses.tunnel_name(CLUSTER, node.name))
        assert link is not None
        return wireguard.device(link).read()

    return run_inside(node.host.path, read)
