"""The probes of two nodes, on networks with real problems."""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import AsyncIterator, Iterator
from ipaddress import IPv4Interface, IPv4Network
from unittest.mock import AsyncMock, Mock

import dns.message
import dns.rrset
import pytest

from cluster.slowness import scaled
from h9s._pb import core_pb2, meta_pb2
from h9s._pb.api_pb2 import NetworkPath
from h9s.client.informer import Collection
from h9s.clock import SystemClock
from h9s.kubelet.containers.etc_files import ClusterNames
from h9s.kubelet.network import path_meter
from h9s.kubelet.network.path_meter import PathMeter
from h9s.kubelet.network.path_probe import PathProbe, ProbeTiming
from h9s.kubelet.network.pod_network import PodNetworkError
from h9s.network.namespaces import run_inside
from tests.integration.kubelet.network.conftest import NewNode
from tests.integration.kubelet.network.hosts import Host, cable, hosts
from tests.integration.kubelet.network.nodes import Node
from tests.waiting import expiring, until_in_thread

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")

FAST = ProbeTiming(interval=0.05, retry=0.05, answer=0.4, timeout=expiring(0.5))
DNS = "10.96.0.10"


class Probes:
    """Runs probes, and stands for the apiservers: keeps the Node objects with their conditions."""

    def __init__(self) -> None:
        self.nodes = Collection(core_pb2.Node)
        self.names = ClusterNames()
        self.told: dict[str, list[meta_pb2.Condition]] = {}
        self.tasks: dict[str, asyncio.Task[None]] = {}
        self.meters: dict[str, PathMeter] = {}
        #: How often the probes have begun a round.
        self.rounds = 0
        self.is_cut_off = False

    def add(self, node: Node, *conditions: meta_pb2.Condition, ready: str = "True") -> None:
        stored = core_pb2.Node(
            metadata=meta_pb2.ObjectMeta(name=node.name), spec=core_pb2.NodeSpec(pod_cidr=str(node.pods))
        )
        stored.status.conditions.extend([meta_pb2.Condition(type="Ready", status=ready), *conditions])
        self.nodes.apply(("", node.name), stored)

    def start(self, *nodes: Node, timing: ProbeTiming = FAST) -> None:
        for node in nodes:
            self._start(node, timing)

    def _start(self, node: Node, timing: ProbeTiming) -> None:
        def store() -> None:
            self.told.setdefault(node.name, []).extend(probe.conditions())
            self.add(node, *probe.conditions())

        def names() -> ClusterNames:
            self.rounds += 1
            return self.names

        self.add(node)
        client = Mock(clock=SystemClock(), heartbeat_streams=AsyncMock())
        self.meters[node.name] = PathMeter(client, self.nodes, node_name=node.name)
        probe = PathProbe(
            node.network,
            self.nodes,
            node_name=node.name,
            names=names,
            on_change=store,
            is_cut_off=lambda: self.is_cut_off,
            clock=SystemClock(),
            meter=self.meters[node.name],
            timing=timing,
        )
        self.tasks[node.name] = asyncio.create_task(probe.run())

    async def says(self, node: Node, reason: str) -> meta_pb2.Condition:
        await until_in_thread(lambda: node.name in self.told and self.told[node.name][-1].reason == reason)
        return self.told[node.name][-1]

    async def go_on(self, rounds: int) -> None:
        goal = self.rounds + rounds
        await until_in_thread(lambda: self.rounds >= goal)


@pytest.fixture
async def probes(new_node: NewNode) -> AsyncIterator[Probes]:
    """They end before the nodes."""
    running = Probes()
    yield running
    for task in running.tasks.values():
        task.cancel()
    ends = await asyncio.gather(*running.tasks.values(), return_exceptions=True)
    assert all(isinstance(end, asyncio.CancelledError) for end in ends), ends


@pytest.fixture
def three() -> Iterator[list[Host]]:
    with hosts("a", "b", "router") as made:
        yield made


async def linked(three: list[Host], new_node: NewNode) -> tuple[Node, Node]:
    cable(three[0], three[1], a_address="192.0.2.1/24", b_address="192.0.2.2/24")
    first, second = new_node(three[0], 1, address="192.0.2.1"), new_node(three[1], 2, address="192.0.2.2")
    await asyncio.gather(first.start(second.peer), second.start(first.peer))
    return first, second


def drop(host: Host, hook: str, packets: str, *, verdict: str = "drop") -> None:
    chain = f"chain c {{ type filter hook {hook} priority -400; {packets} {verdict}; }}"
    host.run("nft", "-f", "-", text=f"table ip fault {{\n{chain}\n}}\n")


def mend(host: Host) -> None:
    host.run("nft", "delete", "table", "ip", "fault")


async def test_each_problem_of_direct_routes_has_its_cause_and_ends_with_it(
    three: list[Host], new_node: NewNode, probes: Probes
) -> None:
    first, second = await linked(three, new_node)
    probes.start(first, second)
    await probes.says(first, "PathsWork")

    drop(second.host, "forward", "ct state new ip saddr 10.244.1.0/24")
    condition = await probes.says(first, "ForwardingBlocked")
    assert (condition.status, "n2" in condition.message) == ("False", True)
    mend(second.host)
    await probes.says(first, "PathsWork")

    drop(first.host, "forward", "ct state new", verdict="reject with icmp type admin-prohibited")
    await probes.says(first, "ForwardingBlocked")
    mend(first.host)
    await probes.says(first, "PathsWork")

    drop(second.host, "prerouting", 'iifname "eth0-peer" ip saddr != 192.0.2.0/24')
    for node in (first, second):
        assert "transport: vxlan" in (await probes.says(node, "DirectRoutesBlocked")).message
    mend(second.host)
    await probes.says(first, "PathsWork")

    drop(second.host, "prerouting", 'iifname "eth0-peer" ip length > 1337')
    assert "packets of 1337 bytes pass" in (await probes.says(first, "LargePacketsLost")).message


async def test_a_path_that_opens_after_the_first_packet_needs_no_second_round(
    three: list[Host], new_node: NewNode, probes: Probes
) -> None:
    first, second = await linked(three, new_node)
    probes.start(second)
    await probes.says(second, "PathsWork")
    drop(second.host, "prerouting", "ip saddr 10.244.1.0/24 udp dport 7460 counter")
    probes.start(first, timing=ProbeTiming(answer=3600))
    await until_in_thread(lambda: "packets 0 " not in second.host.run("nft", "list", "table", "ip", "fault"))
    mend(second.host)
    await probes.says(first, "PathsWork")


async def test_a_closed_port_of_the_overlay_is_named(
    three: list[Host], new_node: NewNode, probes: Probes
) -> None:
    a, b, router = three
    cable(a, router, a_address="192.0.2.1/24", b_address="192.0.2.254/24")
    cable(b, router, a_address="198.51.100.1/24", b_address="198.51.100.254/24", device="eth1")
    router.run("sysctl", "-qw", "net.ipv4.ip_forward=1")
    a.run("ip", "route", "add", "default", "via", "192.0.2.254")
    b.run("ip", "route", "add", "default", "via", "198.51.100.254")
    first, second = new_node(a, 1, address="192.0.2.1"), new_node(b, 2, address="198.51.100.1")
    await asyncio.gather(first.start(second.peer), second.start(first.peer))
    drop(router, "forward", "udp dport 8472")
    probes.start(first, second)
    assert "UDP port 8472" in (await probes.says(first, "VXLANBlocked")).message
    mend(router)
    await probes.says(first, "PathsWork")


async def test_a_missing_dns_server_is_told_from_a_firewall(
    host: Host, new_node: NewNode, probes: Probes
) -> None:
    node = await new_node(host, 1).start()
    probes.names = ClusterNames(server=DNS)
    probes.start(node)
    await probes.says(node, "DNSNotServed")

    def answer() -> None:
        question, sender = server.recvfrom(512)
        response = dns.message.make_response(dns.message.from_wire(question))
        response.answer.append(dns.rrset.from_text(response.question[0].name, 5, "IN", "TXT", "1.1.0"))
        server.sendto(response.to_wire(), sender)

    host.run("ip", "address", "add", f"{DNS}/32", "dev", "lo")
    with run_inside(host.path, lambda: socket.socket(socket.AF_INET, socket.SOCK_DGRAM)) as server:
        server.bind((DNS, 53))
        asyncio.get_running_loop().add_reader(server, answer)
        try:
            await probes.says(node, "PathsWork")
            drop(host, "input", 'iifname != "lo" udp dport 53')
            await probes.says(node, "DNSBlocked")
        finally:
            asyncio.get_running_loop().remove_reader(server)


async def test_old_and_lost_nodes_are_no_problem_and_nothing_is_written_meanwhile(
    three: list[Host], new_node: NewNode, probes: Probes
) -> None:
    first, second = await linked(three, new_node)
    drop(second.host, "prerouting", "")
    probes.add(second)
    probes.start(first)
    await probes.go_on(15)
    probes.add(second, meta_pb2.Condition(type="PodNetworkReady", status="True"), ready="Unknown")
    await probes.go_on(15)
    assert [each.reason for each in probes.told[first.name]] == ["Probing", "PathsWork"]


async def test_a_node_that_reaches_no_leader_does_not_blame_the_pod_network(
    three: list[Host], new_node: NewNode, probes: Probes
) -> None:
    first, second = await linked(three, new_node)
    drop(second.host, "prerouting", "")
    probes.add(second, meta_pb2.Condition(type="PodNetworkReady", status="True"))
    probes.is_cut_off = True
    probes.start(first)
    await probes.go_on(4)
    assert [each.reason for each in probes.told[first.name]] == ["Probing"]
    probes.is_cut_off = False
    await probes.says(first, "DirectRoutesBlocked")


async def test_a_node_whose_probe_is_gone_is_no_problem(
    three: list[Host], new_node: NewNode, probes: Probes
) -> None:
    """As after the return to an older version, which leaves the condition."""
    first, second = await linked(three, new_node)
    await second.connect()
    probes.add(second, meta_pb2.Condition(type="PodNetworkReady", status="True"))
    probes.start(first, timing=ProbeTiming(answer=scaled(20), timeout=expiring(0)))
    await probes.says(first, "PathsWork")
    assert [each.reason for each in probes.told[first.name]] == ["Probing", "PathsWork"]


async def test_the_probe_waits_for_a_pod_that_has_its_address_and_leaves_nothing(
    host: Host, new_node: NewNode, probes: Probes
) -> None:
    node = await new_node(host, 1).start()
    older = host.sandbox()
    await node.network.connect(older.id, older.process_id, IPv4Interface("10.244.1.254/24"))
    older.serve()
    probes.start(node)
    assert (await probes.says(node, "NoProbe")).status == "Unknown"
    assert host.ask("10.244.1.254") == "10.244.1.1"
    older.end()
    await probes.says(node, "PathsWork")
    probes.tasks[node.name].cancel()
    await until_in_thread(lambda: not host.has_link("h9p0af401fe"))


async def test_no_pod_gets_the_address_of_the_probe(host: Host, new_node: NewNode) -> None:
    node = new_node(host, 1)
    node.pods = IPv4Network("10.244.1.0/28")
    await node.start()
    given = [(await node.network.reserve_address()).ip.packed[-1] for _ in range(12)]
    assert given == list(range(2, 14))
    with pytest.raises(PodNetworkError, match="in use"):
        await node.network.reserve_address()


async def measured(probes: Probes, node: Node, state: int) -> None:
    gauges = probes.meters[node.name].gauges
    await until_in_thread(lambda: [each.state for each in list(gauges.values())] == [state])


async def test_the_meter_tells_loss_a_wrong_mtu_and_a_deaf_peer_apart_without_icmp(
    three: list[Host], new_node: NewNode, probes: Probes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(path_meter, "_TICK_SECONDS", 0.1)
    first, second = await linked(three, new_node)
    drop(first.host, "prerouting", "meta l4proto icmp")
    probes.start(first, second)
    await measured(probes, first, NetworkPath.GOOD)

    for rule, state in (
        ("numgen random mod 100 < 30", NetworkPath.LOSSY),
        ("meta length > 1400", NetworkPath.LARGE_LOST),
        ("", NetworkPath.DEAF),
    ):
        drop(second.host, "prerouting", f'iifname "eth0-peer" {rule}')
        await measured(probes, first, state)
        mend(second.host)
        await measured(probes, first, NetworkPath.GOOD)
