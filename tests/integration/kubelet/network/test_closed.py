"""What a neighbour without h9s reaches, and what a pod with raw sockets does."""

import asyncio
import os
import socket
import struct
from collections.abc import Iterator
from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network

import pytest

from cluster.slowness import scaled
from h9s.kubelet.network import addresses
from h9s.kubelet.network.peer_routes import Peer
from h9s.network.namespaces import run_inside
from tests.integration.kubelet.network.hosts import ECHO_PORT, Echo, Host, cable, hosts
from tests.integration.kubelet.network.nodes import CLUSTER, RANGES
from tests.waiting import until_in_thread

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")

TCP = socket.SOCK_STREAM
FAR = Peer("n3", IPv4Address("198.51.100.1"), IPv4Network("10.244.3.0/24"))
NEIGHBOUR = Peer("n2", IPv4Address("192.0.2.2"), IPv4Network("10.244.2.0/24"))


@pytest.fixture
def link() -> Iterator[tuple[Host, Host]]:
    """A machine, and a neighbour that routes everything to it, even its loopback range."""
    with hosts("a", "neighbour") as (machine, neighbour):
        cable(machine, neighbour, a_address="192.0.2.1/24", b_address="192.0.2.2/24")
        neighbour.run("sysctl", "-qw", "net.ipv4.conf.all.route_localnet=1")
        neighbour.run("ip", "address", "del", "127.0.0.1/8", "dev", "lo")
        neighbour.run("ip", "route", "add", "default", "via", "192.0.2.1")
        yield machine, neighbour


async def all_ignored(host, *targets):
    return await asyncio.gather(*(asyncio.to_thread(host.is_ignored, *target) for target in targets))


async def test_a_neighbour_reaches_only_what_is_published_unless_it_is_trusted_or_a_node(link, new_node):
    machine, neighbour = link
    node = await new_node(machine, 1).start()
    _, pod = await node.connect(("", "udp", 5000), ("127.0.0.1", "udp", 5432))
    # As the DNS has it.
    machine.run("ip", "address", "add", "10.96.0.10/32", "dev", "lo")
    dns = run_inside(machine.path, lambda: socket.socket(type=socket.SOCK_DGRAM))
    with dns:
        dns.bind(("10.96.0.10", 53))
        dns.setblocking(False)
        loopback = [("127.0.0.1", 5432), ("127.0.0.1", 5000), ("192.0.2.1", 5432)]
        assert neighbour.ask("192.0.2.1", 5000) == "192.0.2.2"
        assert machine.ask("127.0.0.1", 5432)
        assert all(await all_ignored(neighbour, (pod,), ("10.244.1.1", 5000), ("10.96.0.10", 53), *loopback))
        with pytest.raises(BlockingIOError):
            dns.recv(1)

        node.configure(trusted=(IPv4Network("0.0.0.0/0"),))
        await until_in_thread(lambda: neighbour.ask(pod))
        assert all(await all_ignored(neighbour, ("10.96.0.10", 53), *loopback))
        assert dns.recv(1) == b"?"
    node.configure(trusted=(IPv4Network("192.0.2.128/25"),))
    await until_in_thread(lambda: neighbour.is_ignored(pod))
    node.configure(NEIGHBOUR)
    await until_in_thread(lambda: neighbour.ask(pod, kind=TCP))


async def test_a_node_may_send_from_each_of_its_addresses_but_with_an_overlay_not_as_a_pod(link, new_node):
    machine, neighbour = link
    machine.run("ip", "route", "add", "default", "via", "192.0.2.2")
    virtual, second, forged = "192.0.2.100", "192.0.2.101", "10.244.2.7"
    peer = replace(NEIGHBOUR, external_address=IPv4Address(virtual), sources=(IPv4Address(second),))
    node = await new_node(machine, 1).start(peer)
    listener, target = await listening_pod(node)
    for source in (virtual, second, forged):
        neighbour.run("ip", "address", "add", f"{source}/32", "dev", "lo")

    def first_of(*sources):
        for source in sources:
            with run_inside(neighbour.path, lambda: socket.socket(type=socket.SOCK_DGRAM)) as sender:
                sender.bind((source, 0))
                sender.sendto(source.encode(), (target, ECHO_PORT))
        return listener.recv(100).decode()

    with listener:
        assert [first_of(virtual), first_of(second), first_of(forged)] == [virtual, second, forged]
        node.configure(peer, transport="vxlan", trusted=(IPv4Network("0.0.0.0/0"),))
        await until_in_thread(lambda: machine.has_link(addresses.overlay_name(CLUSTER)))
        assert first_of(forged, virtual) == virtual


async def test_a_range_that_contains_the_machines_address_locks_nobody_out(link, new_node):
    machine, neighbour = link
    machine.run("ip", "address", "add", "10.96.7.1/24", "dev", "eth0")
    await new_node(machine, 1).start()
    login = Echo(machine.path)
    try:
        assert neighbour.ask("10.96.7.1", kind=TCP) == "192.0.2.2"
    finally:
        login.end()


async def test_the_administrators_rules_in_docker_user_hold(link, new_node):
    machine, neighbour = link
    old = f"-I DOCKER-USER -d {RANGES.pods} -m comment --comment {addresses.comment(CLUSTER)} -j ACCEPT"
    own = "-A DOCKER-USER -i eth0 -p udp -j DROP"
    for rule in ("-P FORWARD DROP", "-N DOCKER-USER", "-A FORWARD -j DOCKER-USER", own, old):
        machine.run("iptables", *rule.split())
    node = await new_node(machine, 1).start()
    await node.connect(("", "udp", 5000), ("", "tcp", 5000))
    assert neighbour.ask("192.0.2.1", 5000, kind=TCP)
    assert neighbour.is_ignored("192.0.2.1", 5000)


def frame(*, to: str, sender: str, source: str, destination: str, text: bytes) -> bytes:
    """An Ethernet frame with a UDP packet to ECHO_PORT."""
    udp = struct.pack("!HHHH", 4000, ECHO_PORT, 8 + len(text), 0) + text
    ends = IPv4Address(source).packed + IPv4Address(destination).packed
    header = struct.pack("!BBHHHBBH", 0x45, 0, 20 + len(udp), 0, 0, 64, socket.IPPROTO_UDP, 0) + ends
    checksum = 0xFFFF - sum(struct.unpack("!10H", header)) % 0xFFFF
    header = header[:10] + struct.pack("!H", checksum) + header[12:]
    return bytes.fromhex((to + sender).replace(":", "")) + b"\x08\x00" + header + udp


async def listening_pod(node):
    """A socket in a new pod, and that pod's address."""
    address, sandbox = await node.network.reserve_address(), node.host.sandbox()
    await node.network.connect(sandbox.id, sandbox.process_id, address)
    listener = run_inside(sandbox.path, lambda: socket.socket(type=socket.SOCK_DGRAM))
    listener.bind(("", ECHO_PORT))
    listener.settimeout(scaled(20))
    return listener, str(address.ip)


async def test_the_overlay_takes_packets_only_from_nodes(link, new_node):
    machine, neighbour = link
    node = await new_node(machine, 1).start(FAR)
    (listener, target), (pod, _) = await listening_pod(node), await node.connect()
    neighbour.run("ip", "address", "add", f"{FAR.address}/32", "dev", "lo")
    machine.run("ip", "route", "add", "default", "via", "192.0.2.2")
    own, far = (addresses.hardware_address(each) for each in (node.address, FAR.address))
    header = struct.pack("!II", 1 << 27, RANGES.overlay_number << 8)
    for path, source, text in (
        (neighbour.path, "192.0.2.2", b"neighbour"),
        (pod.path, "", b"pod"),
        (neighbour.path, str(FAR.address), b"node"),
    ):
        with run_inside(path, lambda: socket.socket(type=socket.SOCK_DGRAM)) as sender:
            sender.bind((source, 0))
            inner = frame(to=own, sender=far, source="10.244.3.2", destination=target, text=text)
            sender.sendto(header + inner, ("192.0.2.1", 8472))
    with listener:
        assert listener.recv(100) == b"node"


async def test_a_pod_with_raw_sockets_sends_only_through_the_gateway_and_only_as_itself(host, new_node):
    filtering = "/proc/sys/net/bridge/bridge-nf-call-iptables"
    host.run("sh", "-c", f"! [ -e {filtering} ] || echo 0 > {filtering}")
    node = await new_node(host, 1).start()
    (listener, target), (pod, own) = await listening_pod(node), await node.connect()
    other = "10.244.1.99"
    mine, theirs, others = (addresses.hardware_address(IPv4Address(each)) for each in (own, target, other))
    gateway = addresses.bridge_hardware_address(CLUSTER)
    with listener, run_inside(pod.path, lambda: socket.socket(socket.AF_PACKET, socket.SOCK_RAW)) as raw:
        run_inside(pod.path, lambda: raw.bind(("eth0", 0)))
        for to, sender, source, text in (
            (theirs, mine, own, b"past the gateway"),
            ("ff:ff:ff:ff:ff:ff", mine, own, b"to all"),
            (gateway, mine, other, b"another's address"),
            (gateway, others, own, b"another's hardware address"),
            (gateway, mine, own, b"as itself"),
        ):
            raw.send(frame(to=to, sender=sender, source=source, destination=target, text=text))
        assert listener.recv(100) == b"as itself"
    # The machine still finds a pod that it has forgotten, and the guard returns when it is removed.
    host.run("ip", "neigh", "flush", "all")
    assert host.ask(own)
    table = ("table", "bridge", addresses.table_name(CLUSTER, node.name))
    host.run("nft", "delete", *table)
    await until_in_thread(lambda: " ".join(table) in host.run("nft", "list", "tables"))
