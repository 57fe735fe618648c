"""Docker's resolver in a pod, with the rules of a real howbelet's network."""

import os
import socket

import pytest

from h9s.kubelet.network.docker_resolver import ADDRESS, forward_queries
from tests.integration.kubelet.network.hosts import Echo, run

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")

SERVER = "10.96.0.10"
TCP, UDP = socket.SOCK_STREAM, socket.SOCK_DGRAM


@pytest.fixture
async def node(host, new_node):
    """A node whose machine answers at port 53 of `SERVER` with the address of whoever asks."""
    host.run("ip", "address", "add", f"{SERVER}/32", "dev", "lo")
    server = Echo(host.path, SERVER, 53)
    yield await new_node(host, 1).start()
    server.end()


def in_sandbox(sandbox, command):
    run("nsenter", f"--net={sandbox.path}", *command.split())


async def new_pod(node):
    pod, address = await node.connect()
    in_sandbox(pod, "ip link set lo up")
    return pod, address


async def test_queries_reach_the_server_from_the_pods_address_also_without_a_howbelet(node):
    (pod, address), (other, _) = await new_pod(node), await new_pod(node)
    for _ in range(2):
        forward_queries(pod.path, SERVER)
    await node.stop()
    for kind in (UDP, TCP):
        assert pod.ask(ADDRESS, 53, kind=kind) == address
        assert other.is_ignored(ADDRESS, 53, kind=kind)


async def test_a_name_server_in_the_pod_keeps_its_other_addresses(node):
    pod, address = await new_pod(node)
    forward_queries(pod.path, SERVER)
    own = Echo(pod.path, "0.0.0.0", 53)
    try:
        for kind in (UDP, TCP):
            assert pod.ask("127.0.0.1", 53, kind=kind) == "127.0.0.1"
            assert pod.ask(ADDRESS, 53, kind=kind) == address
    finally:
        own.end()


async def test_what_listens_at_a_loopback_address_of_the_pod_stays_its_own(node):
    pod, _ = await new_pod(node)
    forward_queries(pod.path, SERVER)
    # The peer has a cable of its own to the pod, like the other end of a VPN.
    peer = node.host.sandbox()
    in_sandbox(pod, f"ip link add vpn up type veth peer name vpn netns {peer.process_id}")
    in_sandbox(pod, "ip address add 172.30.0.1/24 dev vpn")
    for command in (
        "ip address add 172.30.0.2/24 dev vpn",
        "ip link set vpn up",
        "sysctl net.ipv4.conf.all.route_localnet=1",
        "ip route add 127.0.0.0/8 via 172.30.0.1",
    ):
        in_sandbox(peer, command)
    assert peer.ask("172.30.0.1", kind=TCP) == "172.30.0.2"
    assert peer.is_ignored("127.0.0.1", kind=TCP)
