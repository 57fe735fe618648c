"""Sandboxes that the howbelet connects, on an engine in memory."""

from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from h9s.kubelet.docker import labels
from h9s.kubelet.network.nftables_rules import EVERY_ADDRESS, HostPort
from h9s.kubelet.runtime.configs import PortMapping, SandboxConfig
from h9s.kubelet.runtime.interface import SandboxError
from tests.unit.kubelet.docker_world import POD, FakeNetwork, Node

SANDBOX = SandboxConfig(POD, 0, "web")
PORTS = (PortMapping(80, 8080, "", "TCP"), PortMapping(53, 5353, "127.0.0.1", "UDP"))


@pytest.fixture
def network():
    return FakeNetwork()


@pytest.fixture
async def node(network):
    node = Node(network)
    await node.runtime.prepare()
    return node


async def seen(node):
    (box,) = (await node.runtime.observe(POD.uid)).sandboxes
    return box


async def test_a_sandbox_begins_without_a_network_and_is_connected_before_anything_runs_in_it(node, network):
    box = await node.runtime.create_sandbox(SANDBOX)
    config = node.engine.there[box].config
    assert config["HostConfig"]["NetworkMode"] == "none"
    assert config["NetworkDisabled"]
    assert network.connected[box][0].ip == IPv4Address("10.244.1.2")
    assert (await seen(node)).address == "10.244.1.2"


async def test_ports_of_the_machine_lead_to_the_pod_without_the_engine(node, network):
    box = await node.runtime.create_sandbox(replace(SANDBOX, ports=PORTS))
    assert not node.engine.there[box].config["HostConfig"]["PortBindings"]
    pod = IPv4Address("10.244.1.2")
    expected = (
        HostPort(EVERY_ADDRESS, "tcp", 8080, pod, 80),
        HostPort(IPv4Address("127.0.0.1"), "udp", 5353, pod, 53),
    )
    assert network.connected[box][1] == expected
    network.connected.clear()
    node.runtime = node.new_runtime()
    await node.runtime.prepare()
    assert network.connected[box][1] == expected


async def test_a_sandbox_that_cannot_be_connected_is_removed(node, network):
    network.problem = "port 8080/tcp of the machine is in use"
    with pytest.raises(SandboxError, match="8080/tcp of the machine is in use"):
        await node.runtime.create_sandbox(SANDBOX)
    assert node.engine.there == {}
    # However often it is tried again, a node's range is not used up by that.
    assert network.reserved == set()


async def test_a_restarted_howbelet_connects_sandboxes_and_reports_failed_ones_as_not_ready(node, network):
    box = await node.runtime.create_sandbox(SANDBOX)
    network.connected.clear()
    node.runtime = node.new_runtime()
    await node.runtime.prepare()
    assert box in network.connected
    assert (await seen(node)).ready
    network.problem = "address 10.244.1.2 is another pod's"
    node.runtime = node.new_runtime()
    await node.runtime.prepare()
    assert not (await seen(node)).ready


async def test_a_sandbox_that_is_removed_is_disconnected(node, network):
    box = await node.runtime.create_sandbox(SANDBOX)
    await node.runtime.remove_sandbox(box)
    assert network.connected == {}


async def test_pods_that_the_engine_has_connected_are_left_as_they_are(node, network):
    node.network = None
    node.runtime = node.new_runtime()
    await node.runtime.prepare()
    await node.runtime.create_sandbox(SANDBOX)
    node.network = network
    node.runtime = node.new_runtime()
    await node.runtime.prepare()
    box = await seen(node)
    assert (box.ready, box.address) == (True, "10.0.0.2")
    assert network.connected == {}


async def test_pods_in_the_machines_network_are_not_connected(node, network):
    box = await node.runtime.create_sandbox(replace(SANDBOX, host_network=True))
    assert labels.ADDRESS not in node.engine.there[box].config["Labels"]
    assert network.connected == {}


async def test_an_invalid_host_ip_is_refused(node):
    with pytest.raises(SandboxError, match="hostIP"):
        await node.runtime.create_sandbox(
            replace(SANDBOX, ports=(PortMapping(80, 80, "2001:db8::1", "TCP"),))
        )
