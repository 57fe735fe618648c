"""Pods see the addresses of outside clients, with the rules of howbelets and proxies together."""

import asyncio
import os
import socket
import threading
from contextlib import AsyncExitStack, closing, suppress

import pytest

from h9s._pb import core_pb2, network_pb2
from h9s.api.network.client_addresses import OPTIONAL_FEATURE
from h9s.api.stacks.stack_labels import CLIENT_ADDRESS, CLIENT_ADDRESS_OPTIONAL, KEEP
from h9s.clock import SystemClock
from h9s.network import wireguard
from h9s.network.namespaces import run_inside
from h9s.proxy.local_ports import LocalPortFilter
from h9s.proxy.nftables import client_chains
from h9s.proxy.nftables.backend import NftablesBackend, clean_up
from h9s.proxy.state import ProxyState
from tests.integration.kubelet.network.hosts import ECHO_PORT, cable, hosts, wire
from tests.integration.kubelet.network.nodes import RANGES
from tests.unit.proxy.support import endpoint, endpoint_slice, service
from tests.waiting import TIMEOUT_SECONDS, until, until_in_thread

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")
needs_wireguard = pytest.mark.skipif(
    os.environ.get("CI") != "true" and bool(wireguard.unavailable_reason()), reason="needs WireGuard"
)

TCP, UDP = socket.SOCK_STREAM, socket.SOCK_DGRAM
TABLE = "h9s-services-test"
DEVICE = client_chains.device_name(TABLE)
CLIENT, VIRTUAL = "203.0.113.7", "192.0.2.240"
#: The third machine is behind the router.
ADDRESSES = ("192.0.2.1", "192.0.2.2", "198.51.100.3")
#: A port of the Service and of its pod, where the tests themselves listen.
DATA_PORT = 9000


class Proxy:
    """A machine's proxy, with an event loop in its network namespace."""

    def __init__(self, node):
        self.state, self.warnings = ProxyState([node.name], SystemClock()), []
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever)
        run_inside(node.host.path, self._thread.start)
        self._run(self._start())

    def _run(self, work):
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(TIMEOUT_SECONDS)

    async def _start(self):
        backend = NftablesBackend(TABLE, lambda _, text: self.warnings.append(text))
        self._backend = LocalPortFilter(backend, reserved=(), on_conflict=print)
        self._task = asyncio.create_task(self._backend.run())

    async def _stop(self):
        self._task.cancel()
        with suppress(asyncio.CancelledError):
            await self._task
        await self._backend.close()

    def apply(self):
        self._run(self._backend.apply(self.state.take_changes()))

    def close(self):
        if not self._loop.is_closed():
            self._run(self._stop())
            self._loop.call_soon_threadsafe(self._loop.stop)
            self._thread.join()
            self._loop.close()


class Site:
    """Three machines, a router, and a client beyond it."""

    def __init__(self, client, router, nodes, proxies):
        self.client, self.router, self.nodes, self.proxies = client, router, nodes, proxies

    def publish(self, node, address, *, keep=True, optional=False, **spec):
        """Publish the pod with this address."""
        published = service(type="LoadBalancer", **spec)
        endpoints = endpoint_slice(endpoint(address, node.name))
        del published.spec.ports[:]
        for protocol in ("TCP", "UDP"):
            for port, target in ((80, ECHO_PORT), (DATA_PORT, DATA_PORT)):
                name = f"{protocol.lower()}-{port}"
                published.spec.ports.add(name=name, protocol=protocol, port=port, node_port=30000 + port)
                endpoints.ports.add(name=name, protocol=protocol, port=target)
        for each in (*ADDRESSES, VIRTUAL):
            published.status.load_balancer.ingress.add(ip=each)
        network = network_pb2.ClusterNetwork(spec=network_pb2.ClusterNetworkSpec(transport=node.transport))
        network.spec.pod_cidr, network.spec.service_cidr = str(RANGES.pods), str(RANGES.services)
        published.metadata.annotations[CLIENT_ADDRESS] = KEEP if keep and not optional else ""
        published.metadata.annotations[CLIENT_ADDRESS_OPTIONAL] = str(optional).lower()
        for proxy in self.proxies:
            proxy.state.network_changed(None, network)
            for each in self.nodes:
                proxy.state.node_changed(None, node_object(each))
            proxy.state.service_changed(published, published)
            proxy.state.slice_changed(None, endpoints)
            proxy.apply()

    def hold(self, node):
        """Send what is for the virtual address to this node."""
        self.router.run("ip", "route", "replace", VIRTUAL, "via", str(node.address))


def node_object(node):
    made = core_pb2.Node()
    made.metadata.name, made.spec.pod_cidr = node.name, str(node.pods)
    made.status.addresses.add(type="InternalIP", address=str(node.address))
    made.status.conditions.add(type="NetworkUnavailable", status="False")
    made.status.declared_features.append(OPTIONAL_FEATURE)
    return made


@pytest.fixture
async def site(request, new_node):
    async with AsyncExitStack() as stack:
        client, router, *machines = stack.enter_context(hosts("client", "router", "a", "b", "c"))
        router.run("ip", "link", "add", "lan", "up", "type", "bridge")
        router.run("ip", "address", "add", "192.0.2.254/24", "dev", "lan")
        for number, (host, address) in enumerate(zip((*machines, client), (*ADDRESSES, CLIENT), strict=True)):
            gateway, device = f"{address.rpartition('.')[0]}.254", f"eth{number}"
            cable(host, router, a_address=f"{address}/24", b_address=f"{gateway}/24", device=device)
            if number < 2:
                router.run("ip", "address", "flush", f"{device}-peer")
                router.run("ip", "link", "set", f"{device}-peer", "master", "lan")
            host.run("ip", "route", "add", "default", "via", gateway)
            host.run("sysctl", "net.ipv4.conf.all.rp_filter=1", "net.ipv4.conf.default.rp_filter=1")
            host.run("iptables", "-P", "FORWARD", "DROP")
        router.run("sysctl", "net.ipv4.ip_forward=1", "net.ipv4.conf.all.rp_filter=1")
        transport = getattr(request, "param", "direct")
        nodes = [
            new_node(host, number, address=address, transport=transport)
            for host, number, address in zip(machines, (0, 128, 255), ADDRESSES, strict=True)
        ]
        for node in nodes:
            stack.push_async_callback(node.stop)
            await node.start(*(other.peer for other in nodes if other is not node))
        yield Site(client, router, nodes, [stack.enter_context(closing(Proxy(node))) for node in nodes])


def opened(place, kind, port=0, address=""):
    made = run_inside(place.path, lambda: socket.socket(type=kind))
    made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    made.settimeout(TIMEOUT_SECONDS)
    made.bind((address, port))
    return made


async def exchange_much(client, pod, address):
    data = os.urandom(3_000_000)
    with opened(pod, TCP, DATA_PORT) as listener, opened(client, TCP) as near:
        listener.listen()
        near.connect((address, DATA_PORT))
        with listener.accept()[0] as far:
            far.settimeout(TIMEOUT_SECONDS)
            for sender, receiver in ((near, far), (far, near)):
                with receiver.makefile("rb") as stream:
                    _, received = await asyncio.gather(
                        asyncio.to_thread(sender.sendall, data), asyncio.to_thread(stream.read, len(data))
                    )
                assert received == data
    with opened(pod, UDP, DATA_PORT) as far, opened(client, UDP) as near:
        for size in (1392, 20_000):
            near.sendto(data[:size], (address, DATA_PORT))
            far.sendto(*far.recvfrom(size))
            assert near.recvfrom(size) == (data[:size], (address, DATA_PORT))


@pytest.mark.parametrize(
    "site", ["direct", "vxlan", pytest.param("wireguard", marks=needs_wireguard)], indirect=True
)
async def test_a_pod_on_any_node_sees_the_client_at_every_address(site):
    pods = [await node.connect() for node in site.nodes]
    insiders = [*(pod for pod, _ in pods), *(node.host for node in site.nodes)]
    for node, (pod, pod_address) in zip(site.nodes, pods, strict=True):
        site.publish(node, pod_address, session_affinity="ClientIP" if node is site.nodes[1] else "None")
        for entry, address in zip(site.nodes, ADDRESSES, strict=True):
            site.hold(entry)
            for place in ((address, 80), (address, 30080), (VIRTUAL, 80)):
                for kind in (TCP, UDP):
                    assert site.client.ask(*place, kind=kind) == CLIENT, (node.name, place, kind)
                    for number, insider in enumerate(insiders):
                        assert insider.ask(*place, kind=kind), (node.name, place, kind, number)
            await exchange_much(site.client, pod, address)
    assert not any(proxy.warnings for proxy in site.proxies)


async def test_a_port_of_a_stack_shows_the_client_and_answers_its_own_pod_and_the_nodes(site):
    pod, pod_address = await site.nodes[1].connect()
    neighbour, _ = await site.nodes[0].connect()
    site.publish(site.nodes[1], pod_address, optional=True)
    for address in ADDRESSES:
        for kind in (TCP, UDP):
            assert site.client.ask(address, 80, kind=kind) == CLIENT, (address, kind)
            for insider in (pod, neighbour, *(node.host for node in site.nodes)):
                assert insider.ask(address, 80, kind=kind), (address, kind)
    assert not any(proxy.warnings for proxy in site.proxies)


@needs_wireguard
@pytest.mark.parametrize("site", ["wireguard"], indirect=True)
async def test_wireguard_encrypts_the_way_to_the_pod_and_back(site):
    far = site.nodes[2]
    site.publish(far, (await far.connect())[1])
    with wire(far.host, "eth2") as seen:
        assert site.client.ask(ADDRESSES[0], 80, kind=TCP) == CLIENT
    assert {port for _, _, port in seen} == {wireguard.PORT}


async def test_a_flow_follows_the_virtual_address_to_a_machine_without_a_route_to_the_client(site):
    first, second, third = site.nodes
    site.publish(second, (await second.connect())[1])
    second.host.run("ip", "route", "add", "unreachable", CLIENT)
    # So does firewalld in a zone that masquerades.
    rules = "table ip own { chain out { type nat hook postrouting priority 110; ip saddr %s masquerade; }; }"
    with opened(site.client, UDP) as flow:
        for node in site.nodes:
            node.host.run("nft", rules % CLIENT)
        for number, holder in ((0, first), (2, third)):
            site.hold(holder)
            flow.sendto(b"?", (VIRTUAL, 80))
            assert flow.recvfrom(100) == (CLIENT.encode(), (VIRTUAL, 80))
            site.router.run("ip", "link", "set", f"eth{number}-peer", "down")


async def test_pods_stay_closed_to_neighbours_and_only_nodes_use_the_tunnel(site):
    first, second, _ = site.nodes
    (pod, address), (other_pod, _) = await second.connect(), await first.connect()
    site.publish(second, address)
    site.router.run("ip", "route", "add", str(RANGES.pods), "via", ADDRESSES[1])
    assert site.router.is_ignored(address)
    near, far = first.pods[1], second.pods[1]
    header = b"\x08\0\0\0" + (client_chains.tunnel_number(str(RANGES.pods)) << 8).to_bytes(4)
    frame = bytes.fromhex("".join(map(client_chains.hardware_address, (far, near))).replace(":", "") + "0800")
    for sender, to in ((site.router, ADDRESSES[1]), (pod, far), (other_pod, far), (first.host, far)):
        with opened(sender, UDP, address=str(near) if sender is first.host else "") as one:
            one.sendto(header + frame + bytes(200 if sender is first.host else 1000), (str(to), 8472))

    def received():
        return second.host.json("-s", "link", "show", DEVICE)[0]["stats64"]["rx"]

    await until_in_thread(lambda: received()["packets"])
    assert received()["packets"] == 1
    assert received()["bytes"] < 1000


async def test_the_tunnel_is_restored_and_exists_only_while_a_service_needs_it(site):
    first, second, _ = site.nodes
    host, (_, address) = first.host, await second.connect()

    def state():
        routes = host.run("ip", "-4", "route", "show", "table", "all")
        return (
            host.has_link(DEVICE),
            host.run("ip", "rule"),
            routes,
            DEVICE in host.run("nft", "list ruleset"),
        )

    untouched = state()
    site.publish(second, address, keep=False)
    assert site.client.ask(ADDRESSES[0], 80) == ADDRESSES[0]
    plain = state()
    assert plain[:2] == untouched[:2]
    site.publish(second, address)
    for damage in (f"ip link del {DEVICE}", "ip rule del fwmark 0x68000000", f"nft delete table {TABLE}"):
        host.run(*damage.split())
        assert site.client.ask(ADDRESSES[0], 80) == CLIENT
    site.publish(second, address, keep=False)
    assert state() == plain
    site.publish(second, address)
    site.proxies[0].close()
    assert site.client.ask(ADDRESSES[0], 80) == CLIENT
    run_inside(host.path, lambda: clean_up(TABLE))
    assert state() == untouched


@pytest.mark.parametrize("site", ["vxlan"], indirect=True)
async def test_without_its_tunnel_a_machine_forwards_nobody_and_says_why(site, monkeypatch):
    monkeypatch.setattr("h9s.proxy.nftables.backend._RETRY_SECONDS", 0.2)
    first, second, _ = site.nodes
    number = client_chains.tunnel_number(str(RANGES.pods))
    first.host.run(*f"ip link add other type vxlan id {number} dstport 8472".split())
    site.publish(second, (await second.connect())[1])
    await until(lambda: site.proxies[0].warnings)
    assert "another device has the VXLAN id" in site.proxies[0].warnings[0]
    assert site.client.is_ignored(ADDRESSES[0], 80)
    first.host.run("ip", "link", "del", "other")
    assert site.client.ask(ADDRESSES[0], 80) == CLIENT
