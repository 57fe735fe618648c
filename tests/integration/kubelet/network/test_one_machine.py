"""Pods of one machine: they talk, through whatever is done to the machine."""

import asyncio
import errno
import os
import socket
from ipaddress import IPv4Address, IPv4Interface, IPv4Network

import pytest

from h9s.kubelet.network import addresses
from h9s.kubelet.network.host_network import ConnectedSandbox, HostNetwork
from h9s.kubelet.network.nftables_rules import HostPort
from h9s.kubelet.network.peer_routes import NodeRange, Peer
from h9s.kubelet.network.pod_network import PodNetworkError
from h9s.network.links import LinkError
from h9s.network.namespaces import run_inside
from tests.integration.kubelet.network.conftest import NewNode
from tests.integration.kubelet.network.hosts import Host
from tests.integration.kubelet.network.nodes import CLUSTER, RANGES
from tests.waiting import TIMEOUT_SECONDS, block_until, expiring, until_in_thread

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")

BRIDGE = addresses.bridge_name(CLUSTER)
BOTH_KINDS = [pytest.param(socket.SOCK_DGRAM, id="udp"), pytest.param(socket.SOCK_STREAM, id="tcp")]


async def test_pods_reach_each_other_and_the_machine_reaches_them(host: Host, new_node: NewNode) -> None:
    node = await new_node(host, 1).start()
    (a, a_address), (b, b_address) = await node.connect(), await node.connect()
    assert a.ask(b_address) == a_address
    assert b.ask(a_address, kind=socket.SOCK_STREAM) == b_address
    assert host.ask(a_address) == "10.244.1.1"


async def test_two_howbelets_of_a_machine_share_a_bridge(host: Host, new_node: NewNode) -> None:
    first, second = new_node(host, 1), new_node(host, 2)
    await asyncio.gather(first.start(second.peer), second.start(first.peer))
    (a, a_address), (b, b_address) = await first.connect(), await second.connect()
    assert a.ask(b_address) == a_address
    assert b.ask(a_address) == b_address
    assert [one["ifname"] for one in host.json("link", "show", "type", "bridge")] == [BRIDGE]
    assert host.routes() == {}


async def test_an_address_is_free_again_after_its_sandbox_has_gone(host: Host, new_node: NewNode) -> None:
    node = await new_node(host, 1).start()
    asker, _ = await node.connect()
    sandbox, address = await node.connect()
    assert asker.ask(address)
    sandbox.end()
    node.network.disconnect(sandbox.id)
    again = host.sandbox()
    await node.network.connect(again.id, again.process_id, IPv4Interface(f"{address}/24"))
    again.serve()
    assert asker.ask(address)


async def test_a_sandbox_that_is_killed_by_others_gives_its_address_back(
    host: Host, new_node: NewNode
) -> None:
    node = await new_node(host, 1).start()
    sandbox, address = await node.connect()
    other = host.sandbox()
    wanted = IPv4Interface(f"{address}/24")
    with pytest.raises(PodNetworkError, match="in use by another pod"):
        await node.network.connect(other.id, other.process_id, wanted)
    sandbox.end()
    await node.network.connect(other.id, other.process_id, wanted)
    assert host.is_ignored(address)
    other.serve()
    assert host.ask(address)


async def test_a_restarted_howbelet_takes_up_what_is_there(host: Host, new_node: NewNode) -> None:
    node = await new_node(host, 1).start()
    (a, _), (b, address) = await node.connect(), await node.connect()
    index = socket_index(host, address)
    await node.stop()
    assert a.ask(address)
    node = new_node(host, 1)
    await node.network.connect(b.id, b.process_id, IPv4Interface(f"{address}/24"))
    await node.start()
    assert a.ask(address)
    assert socket_index(host, address) == index


async def test_a_kernel_that_refuses_for_a_moment_costs_a_running_pod_nothing(
    host: Host, new_node: NewNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = await new_node(host, 1).start()
    (a, _), (b, address) = await node.connect(), await node.connect()
    await node.stop()
    host.run("ip", "link", "del", addresses.pod_device(IPv4Address(address)))

    def refuse(_: HostNetwork, sandbox: ConnectedSandbox) -> int:
        raise LinkError(f"{sandbox.address.ip}: device or resource busy", errno.EBUSY)

    monkeypatch.setattr(HostNetwork, "connect", refuse)
    node = new_node(host, 1)
    await node.network.connect(b.id, b.process_id, IPv4Interface(f"{address}/24"))
    await node.start()
    await until_in_thread(lambda: a.ask(address))


def socket_index(host: Host, address: str) -> int:
    (link,) = host.json("link", "show", "dev", addresses.pod_device(IPv4Address(address)))
    return int(link["ifindex"])


async def test_half_a_cable_of_a_howbelet_that_was_killed_is_finished(host: Host, new_node: NewNode) -> None:
    node = await new_node(host, 1).start()
    (asker, _), reserved = await node.connect(), await node.network.reserve_address()
    sandbox = host.sandbox()
    host.run(
        *("ip", "link", "add", addresses.pod_device(reserved.ip), "type", "veth"),
        *("peer", "name", "eth0", "address", addresses.hardware_address(reserved.ip)),
        *("netns", str(sandbox.process_id)),
    )
    await node.network.connect(sandbox.id, sandbox.process_id, reserved)
    sandbox.serve()
    assert asker.ask(str(reserved.ip))


@pytest.mark.parametrize(
    "damage",
    [
        pytest.param(["ip", "link", "del", BRIDGE], id="the bridge is removed"),
        pytest.param(["ip", "link", "set", BRIDGE, "down"], id="the bridge is set down"),
        pytest.param(["ip", "address", "flush", "dev", BRIDGE], id="its address is removed"),
        pytest.param(["ip", "link", "del", "{cable}"], id="a cable is removed"),
        pytest.param(["ip", "link", "set", "{cable}", "down"], id="a cable is set down"),
        pytest.param(["nft", "flush", "ruleset"], id="all rules are removed"),
        pytest.param(["nft", "flush", "chain", "ip", "{table}", "host_ports"], id="rules are removed"),
        pytest.param(["iptables", "-F", "DOCKER-USER"], id="the engine's chain is emptied"),
    ],
)
async def test_what_is_removed_by_hand_comes_back(host: Host, new_node: NewNode, damage: list[str]) -> None:
    for rule in ("-N DOCKER-USER", "-P FORWARD DROP", "-A FORWARD -j DOCKER-USER"):
        host.run("iptables", *rule.split())
    node = await new_node(host, 1).start()
    (a, _), (_, b_address) = await node.connect(), await node.connect(("", "udp", 5000))
    names = {
        "cable": addresses.pod_device(IPv4Address(b_address)),
        "table": addresses.table_name(CLUSTER, node.name),
    }
    assert a.ask(b_address)
    host.run(*(word.format(**names) for word in damage))
    await until_in_thread(lambda: a.ask(b_address) and host.ask("127.0.0.1", 5000))


@pytest.mark.parametrize("kind", BOTH_KINDS)
@pytest.mark.parametrize("bridged_packets_are_filtered", ["0", "1"])
async def test_a_port_of_the_machine_leads_to_its_pod_from_everywhere(
    host: Host, new_node: NewNode, kind: int, bridged_packets_are_filtered: str
) -> None:
    filtering = "/proc/sys/net/bridge/bridge-nf-call-iptables"
    host.run("sh", "-c", f"! [ -e {filtering} ] || echo {bridged_packets_are_filtered} > {filtering}")
    host.run("ip", "address", "add", "192.0.2.1/32", "dev", "lo")
    node = await new_node(host, 1).start()
    name = "udp" if kind == socket.SOCK_DGRAM else "tcp"
    (asker, asker_address), (pod, _) = await node.connect(), await node.connect(("", name, 5000))
    assert asker.ask("192.0.2.1", 5000, kind=kind) == asker_address
    assert host.ask("192.0.2.1", 5000, kind=kind)
    assert host.ask("127.0.0.1", 5000, kind=kind)
    # To itself: it sees somebody else, or it would answer itself in vain.
    assert pod.ask("192.0.2.1", 5000, kind=kind)
    assert asker.is_ignored("192.0.2.1", 5001, kind=kind)


async def test_a_port_of_one_of_the_machines_addresses_is_that_ones_alone(
    host: Host, new_node: NewNode
) -> None:
    for address in ("192.0.2.1/32", "192.0.2.2/32"):
        host.run("ip", "address", "add", address, "dev", "lo")
    node = await new_node(host, 1).start()
    await node.connect(("192.0.2.1", "tcp", 5000))
    assert host.ask("192.0.2.1", 5000, kind=socket.SOCK_STREAM)
    assert host.is_ignored("192.0.2.2", 5000, kind=socket.SOCK_STREAM)


async def test_a_client_that_keeps_asking_finds_the_next_pod_of_the_port(
    host: Host, new_node: NewNode
) -> None:
    node = await new_node(host, 1).start()
    client = run_inside(host.path, lambda: socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
    with client:
        client.settimeout(expiring(0.5))
        client.bind(("127.0.0.1", 0))

        def answered() -> bool:
            client.sendto(b"?", ("127.0.0.1", 5000))
            try:
                return bool(client.recv(100))
            except OSError:
                return False

        assert not answered()
        first, _ = await node.connect(("", "udp", 5000))
        await until_in_thread(answered)
        first.end()
        node.network.disconnect(first.id)
        await node.connect(("", "udp", 5000))
        await until_in_thread(answered)


async def test_a_port_that_somebody_has_is_refused_and_a_pods_port_is_nobody_elses(
    host: Host, new_node: NewNode
) -> None:
    first, second = await new_node(host, 1).start(), await new_node(host, 2).start()
    pod, _ = await first.connect(("", "tcp", 5000))
    with pytest.raises(PodNetworkError, match="host port 5000/tcp is in use"):
        await second.connect(("", "udp", 5000), ("", "tcp", 5000))
    await second.connect(("", "udp", 5000))
    first.network.disconnect(pod.id)
    pod.end()
    await second.connect(("", "tcp", 5000))


async def test_who_gets_the_address_of_a_pod_that_has_ended_gets_its_port_of_the_machine_too(
    host: Host, new_node: NewNode
) -> None:
    first, second = await new_node(host, 1).start(), await new_node(host, 2).start()
    pod, address = await first.connect(("", "tcp", 5000))
    pod.end()
    next_pod = host.sandbox()
    port = HostPort(IPv4Address(0), "tcp", 5000, IPv4Address(address), 7777)
    await first.network.connect(next_pod.id, next_pod.process_id, IPv4Interface(f"{address}/24"), (port,))
    with pytest.raises(PodNetworkError, match="in use"):
        await second.connect(("", "tcp", 5000))
    first.network.disconnect(next_pod.id)
    next_pod.end()
    await second.connect(("", "tcp", 5000))


async def test_a_port_that_somebody_took_while_no_howbelet_ran_still_leads_to_the_pod(
    host: Host, new_node: NewNode
) -> None:
    node = await new_node(host, 1).start()
    pod, address = await node.connect(("", "tcp", 5000))
    await node.stop()
    with run_inside(host.path, lambda: socket.create_server(("", 5000))):
        node = new_node(host, 1)
        ports = (HostPort(IPv4Address(0), "tcp", 5000, IPv4Address(address), 7777),)
        await node.network.connect(pod.id, pod.process_id, IPv4Interface(f"{address}/24"), ports)
        await node.start()
        assert host.ask("127.0.0.1", 5000, kind=socket.SOCK_STREAM)


async def test_pods_do_not_reach_what_listens_on_the_machines_loopback_alone(
    host: Host, new_node: NewNode
) -> None:
    node = await new_node(host, 1).start()
    pod, _ = await node.connect()
    pod_route = ["ip", "route", "add", "127.9.9.9/32", "via", "10.244.1.1", "dev", "eth0", "onlink"]
    run_in = ["nsenter", f"--net={pod.path}"]
    host.run(*run_in, "sysctl", "-qw", "net.ipv4.conf.eth0.route_localnet=1")
    host.run(*run_in, *pod_route)
    table = addresses.table_name(CLUSTER, node.name)
    host.run("nft", "add", "rule", "ip", table, "loopback", "ip", "daddr", "127.9.9.9", "counter")
    pod.is_ignored("127.9.9.9")
    assert "counter packets 0" in host.run("nft", "list", "chain", "ip", table, "loopback")


async def test_a_sandbox_in_the_machines_own_network_is_refused(host: Host, new_node: NewNode) -> None:
    node = await new_node(host, 1).start()
    reserved = await node.network.reserve_address()
    with pytest.raises(PodNetworkError, match="own network"):
        await node.network.connect("x", os.getpid(), reserved)


async def test_when_all_addresses_are_in_use_a_pod_is_told(host: Host, new_node: NewNode) -> None:
    node = new_node(host, 1)
    node.pods = IPv4Network("10.244.1.0/29")
    await node.start()
    given = {(await node.network.reserve_address()).ip for _ in range(5)}
    assert len(given) == 5
    with pytest.raises(PodNetworkError, match="all addresses of this node's range"):
        await node.network.reserve_address()


async def test_another_range_is_for_new_pods_and_the_old_ones_stay_connected(
    host: Host, new_node: NewNode
) -> None:
    node = await new_node(host, 1).start()
    old, old_address = await node.connect()
    node.network.set_range(NodeRange(IPv4Network("10.244.9.0/24"), RANGES, node.address))

    async def has_new_range() -> bool:
        return (await node.network.reserve_address()).ip in IPv4Network("10.244.9.0/24")

    async with asyncio.timeout(TIMEOUT_SECONDS):
        while not await has_new_range():
            await asyncio.sleep(0.01)
    (new, _) = await node.connect()
    assert new.ask(old_address)
    assert gateways(host) == {"10.244.1.1", "10.244.9.1"}
    old.end()
    node.network.disconnect(old.id)
    await node.connect(("", "udp", 5000))
    # Whoever looks next takes the range that nobody uses any more off the bridge.
    node.network.set_peers([Peer("n2", IPv4Address("192.0.2.1"), IPv4Network("10.244.2.0/24"))])
    await asyncio.to_thread(block_until, lambda: gateways(host) == {"10.244.9.1"})


def gateways(host: Host) -> set[str]:
    (link,) = host.json("address", "show", "dev", BRIDGE)
    return {one["local"] for one in link["addr_info"]}


async def test_a_range_of_an_earlier_run_goes_unless_a_pod_or_another_node_of_the_machine_has_it(
    host: Host, new_node: NewNode
) -> None:
    former = [new_node(host, number, address="127.0.0.1") for number in (1, 2, 3)]
    for node in former:
        await node.start()
    pod, address = await former[2].connect()
    for node in (former[0], former[2]):
        await node.stop()
    fresh = new_node(host, 9)
    fresh.network.set_former_ranges(node.pods for node in former)
    await fresh.network.connect(pod.id, pod.process_id, IPv4Interface(f"{address}/24"))
    await fresh.start(former[1].peer)
    assert gateways(host) == {"10.244.2.1", "10.244.3.1", "10.244.9.1"}
    assert host.ask(address)


async def test_cleanup_leaves_the_machine_as_it_was(host: Host, new_node: NewNode) -> None:
    for rule in ("-N DOCKER-USER", "-A FORWARD -j DOCKER-USER", "-A DOCKER-USER -j RETURN"):
        host.run("iptables", *rule.split())
    before = host.state()
    first, second = await new_node(host, 1).start(), await new_node(host, 2).start()
    (a, _), (_, b_address) = await first.connect(("", "tcp", 5000)), await second.connect()
    assert host.state() != before
    assert not await first.clean_up()
    assert host.ask(b_address)
    assert a.is_ignored(b_address)
    assert await second.clean_up()
    assert host.state() == before
    assert await second.clean_up()


async def test_the_ports_of_a_pod_are_those_that_it_was_given(host: Host, new_node: NewNode) -> None:
    node = await new_node(host, 1).start()
    _, address = await node.connect(("", "udp", 5000))
    table = addresses.table_name(CLUSTER, node.name)
    port = HostPort(IPv4Address(0), "udp", 5000, IPv4Address(address), 7777)
    assert f"udp . {port.host_port} : {address} . 7777" in host.run(
        "nft", "list", "map", "ip", table, "ports"
    )
