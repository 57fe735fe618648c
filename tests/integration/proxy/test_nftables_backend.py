from __future__ import annotations

import asyncio
import os
import socket
import threading
import time
from collections import Counter
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from ipaddress import IPv4Address
from typing import Any

import pytest

from cluster.slowness import scaled
from h9s._pb import services_pb2
from h9s.api.stacks.stack_labels import ALL_PORTS, STACK_LABEL
from h9s.clock import SystemClock
from h9s.network.conntrack import TCP, Conntrack
from h9s.proxy.nftables.backend import NftablesBackend, clean_up
from h9s.proxy.nftables.conntrack_cleanup import delete_unanswered
from h9s.proxy.state import ProxyState
from h9s.virtual_ip.interface import KernelInterface
from tests.builders.services import notice
from tests.integration.proxy.hosts import (
    NODE_ADDRESS,
    OUTSIDE_ADDRESS,
    SERVICE_RANGE,
    Machine,
    ask,
    connect,
    crowds,
    datagrams,
    endpoint_slice,
    network,
    own_node,
    pod_address,
    service,
)
from tests.waiting import block_until, expiring

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")

TABLE = "h9s-services-test"
WEB = ("10.96.1.1", 80)


class Proxy:
    """A backend in the machine's namespace, told what the API's objects are."""

    def __init__(self, machine: Machine, run: Callable[[Coroutine[Any, Any, Any]], Any]) -> None:
        self._run = run
        self.machine = machine
        self.state = ProxyState(["n1"], SystemClock())
        self.backend = self._make()
        self._known: dict[str, Any] = {}
        self.state.node_changed(None, own_node())
        self.state.network_changed(None, network())

    def _make(self) -> NftablesBackend:
        async def make() -> NftablesBackend:
            backend = NftablesBackend(TABLE)
            self._task = asyncio.create_task(backend.run())
            return backend

        made: NftablesBackend = self._run(make())
        return made

    def set(self, *objects: services_pb2.Service | services_pb2.EndpointSlice) -> None:
        for obj in objects:
            old = self._known.get(obj.metadata.name)
            self._known[obj.metadata.name] = obj
            if isinstance(obj, services_pb2.Service):
                self.state.service_changed(old, obj)
            else:
                self.state.slice_changed(old, obj)
        self._run(self.backend.apply(self.state.take_changes()))

    def remove(self, endpoints: services_pb2.EndpointSlice) -> None:
        """Delete a slice, with the next call of `set`."""
        self.state.slice_changed(self._known.pop(endpoints.metadata.name), None)

    def restart(self) -> None:
        """As a new process would: nothing is known any more but what the API says."""
        self.stop()
        self.backend = self._make()
        self.state = ProxyState(["n1"], SystemClock())
        self.state.node_changed(None, own_node())
        self.state.network_changed(None, network())
        objects, self._known = list(self._known.values()), {}
        self.set(*objects)

    def stop(self) -> None:
        async def stop() -> None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)
            await self.backend.close()

        self._run(stop())


@pytest.fixture
def machine() -> Iterator[Machine]:
    made = Machine()
    try:
        for number in range(len(made.pods)):
            made.serve(number)
        yield made
    finally:
        made.close()


@pytest.fixture
def proxy(machine: Machine) -> Iterator[Proxy]:
    with machine.host.loop() as run:
        made = Proxy(machine, run)
        yield made
        made.stop()


def answering(namespace, address: str, port: int, times: int = 40) -> set[int]:
    return {ask(namespace, address, port)[0] for _ in range(times)}


def test_a_cluster_ip_reaches_every_endpoint_from_pods_the_machine_and_outside(proxy, machine):
    proxy.set(service(type="ClusterIP"), endpoint_slice([0, 1]))
    for namespace in (machine.pods[2], machine.host, machine.external):
        assert answering(namespace, *WEB) == {0, 1}


def test_endpoints_get_equal_shares(proxy, machine):
    proxy.set(service(type="ClusterIP"), endpoint_slice([0, 1]))
    shares = Counter(ask(machine.pods[2], *WEB)[0] for _ in range(200))
    assert min(shares.values()) > 60


def test_endpoints_see_the_addresses_of_pods(proxy, machine):
    proxy.set(service(type="ClusterIP"), endpoint_slice([0]))
    assert ask(machine.pods[2], *WEB) == (0, pod_address(2))


def test_the_dns_address_is_never_used_as_a_source_address(proxy, machine):
    proxy.set(service(type="ClusterIP"), endpoint_slice([0]))
    machine.host.run("ip", "address", "add", "10.96.0.10/32", "dev", "lo")
    # As it is where the node's address comes later than the proxy.
    machine.host.run("ip", "route", "replace", SERVICE_RANGE, "dev", "lo", "proto", "105", "scope", "link")
    assert ask(machine.host, *WEB)[1] != "10.96.0.10"


def test_the_route_to_services_returns_and_is_never_from_a_virtual_address(proxy, machine):
    virtual = own_node()
    virtual.status.addresses.add(type="ExternalIP", address="10.0.0.240")
    proxy.state.node_changed(own_node(), virtual)
    proxy.set(service(type="ClusterIP"))
    machine.host.run("ip", "route", "delete", SERVICE_RANGE)
    block_until(lambda: f"src {NODE_ADDRESS}" in machine.host.run("ip", "route", "show", SERVICE_RANGE))


def test_a_pod_reaches_itself_through_its_service(proxy, machine):
    proxy.set(service(type="ClusterIP"), endpoint_slice([0]))
    assert ask(machine.pods[0], *WEB)[0] == 0


@pytest.mark.parametrize(
    "target", [("10.96.1.1", 80), ("10.96.1.1", 81), ("10.96.77.77", 80), (NODE_ADDRESS, 30080)]
)
def test_without_endpoints_connections_are_refused_at_once(proxy, machine, target):
    proxy.set(service(type="NodePort", external_traffic_policy="Cluster"), endpoint_slice([]))
    for namespace in (machine.pods[2], machine.host, machine.external):
        with pytest.raises(ConnectionRefusedError):
            connect(namespace, *target)


def test_connections_are_refused_exactly_while_there_is_no_endpoint(proxy, machine):
    proxy.set(service(type="ClusterIP"), endpoint_slice([]))
    proxy.set(endpoint_slice([1]))
    assert ask(machine.pods[2], *WEB)[0] == 1
    proxy.set(endpoint_slice([]))
    with pytest.raises(ConnectionRefusedError):
        connect(machine.pods[2], *WEB)


def test_the_dns_address_is_not_forwarded(proxy, machine):
    machine.host.run("ip", "address", "add", "10.96.0.10/32", "dev", "lo")
    proxy.set(service("kube-dns", "10.96.0.10", type="ClusterIP"))
    assert "10.96.0.10" not in machine.host.run("nft", "list", "table", "ip", TABLE)


def test_a_node_port_masquerades_external_clients(proxy, machine):
    proxy.set(service(type="NodePort", external_traffic_policy="Cluster"), endpoint_slice([0, 1]))
    assert answering(machine.external, NODE_ADDRESS, 30080) == {0, 1}
    assert answering(machine.host, NODE_ADDRESS, 30080) == {0, 1}
    assert answering(machine.pods[2], NODE_ADDRESS, 30080) == {0, 1}
    assert ask(machine.external, NODE_ADDRESS, 30080)[1] != OUTSIDE_ADDRESS


def test_published_ports_answer_at_a_virtual_address_that_comes_later(proxy, machine):
    shared = own_node()
    shared.status.addresses.add(type="ExternalIP", address="192.168.50.240")
    proxy.state.node_changed(own_node(), shared)
    balanced = service(type="LoadBalancer")
    balanced.status.load_balancer.ingress.add(ip="192.168.50.240", ip_mode="VIP")
    proxy.set(balanced, endpoint_slice([0]))
    interface = KernelInterface(machine.external.name, clock=SystemClock())
    machine.host.call(lambda: interface.hold([IPv4Address("192.168.50.240")], seconds=60))
    for port in (80, 30080):
        assert ask(machine.external, "192.168.50.240", port) == (0, "10.244.1.1")


def test_a_local_external_policy_keeps_the_clients_address_and_uses_local_endpoints(proxy, machine):
    spec = {"type": "NodePort", "external_traffic_policy": "Local"}
    proxy.set(service(**spec), endpoint_slice([0, 1], elsewhere=[1]))
    assert ask(machine.external, NODE_ADDRESS, 30080) == (0, OUTSIDE_ADDRESS)
    assert answering(machine.external, NODE_ADDRESS, 30080) == {0}
    for inside in (machine.pods[2], machine.host):
        assert answering(inside, NODE_ADDRESS, 30080) == {0, 1}


def test_a_local_external_policy_without_local_endpoints_drops_external_packets_only(proxy, machine):
    spec = {"type": "NodePort", "external_traffic_policy": "Local"}
    proxy.set(service(**spec), endpoint_slice([1], elsewhere=[1]))
    with pytest.raises(TimeoutError):
        connect(machine.external, NODE_ADDRESS, 30080, timeout=expiring(0.3))
    assert ask(machine.host, NODE_ADDRESS, 30080)[0] == 1


def test_a_local_internal_policy_uses_only_local_endpoints(proxy, machine):
    proxy.set(
        service(type="ClusterIP", internal_traffic_policy="Local"), endpoint_slice([0, 1], elsewhere=[1])
    )
    assert answering(machine.pods[2], *WEB) == {0}


def test_external_ips_and_load_balancer_addresses_are_forwarded(proxy, machine):
    balanced = service(type="LoadBalancer", external_ips=["203.0.113.1"], external_traffic_policy="Cluster")
    balanced.status.load_balancer.ingress.add(ip="203.0.113.2")
    proxy.set(balanced, endpoint_slice([0]))
    for address in ("203.0.113.1", "203.0.113.2"):
        assert ask(machine.external, address, 80)[0] == 0
        assert ask(machine.pods[2], address, 80)[0] == 0


def test_source_ranges_restrict_a_load_balancers_address(proxy, machine):
    balanced = service(type="LoadBalancer", external_traffic_policy="Cluster")
    balanced.status.load_balancer.ingress.add(ip="203.0.113.2")
    balanced.spec.load_balancer_source_ranges.extend(["198.51.100.0/24", "198.51.100.7/32"])
    proxy.set(balanced, endpoint_slice([0]))
    with pytest.raises(TimeoutError):
        connect(machine.external, "203.0.113.2", 80, timeout=expiring(0.3))
    changed = services_pb2.Service.FromString(balanced.SerializeToString())
    changed.spec.load_balancer_source_ranges.append(f"{OUTSIDE_ADDRESS}/32")
    proxy.set(changed)
    assert ask(machine.external, "203.0.113.2", 80)[0] == 0


def more_than(found: list[int], count: int) -> bool:
    return len(found) > count


def affine() -> services_pb2.Service:
    made = service(type="NodePort", session_affinity="ClientIP", external_traffic_policy="Cluster")
    made.spec.session_affinity_config.client_ip.timeout_seconds = 100
    return made


def test_session_affinity_lasts_until_the_endpoint_is_removed(proxy, machine):
    proxy.set(affine(), endpoint_slice([0, 1, 2]))
    clients = [(machine.pods[2], *WEB), (machine.host, *WEB), (machine.external, NODE_ADDRESS, 30080)]
    first = [answering(*client, times=20) for client in clients]
    assert [len(found) for found in first] == [1, 1, 1]
    gone = next(iter(first[0]))
    remaining = {0, 1, 2} - {gone}
    proxy.set(endpoint_slice(remaining))
    second = [answering(*client, times=20) for client in clients]
    assert all(len(found) == 1 and found <= remaining for found in second)
    assert all(now == before for now, before in zip(second, first, strict=True) if before != {gone})


def test_affinity_survives_a_restart_of_the_proxy(proxy, machine):
    proxy.set(affine(), endpoint_slice([0, 1, 2]))
    clients = [(machine.pods[2], *WEB), (machine.host, *WEB), (machine.external, NODE_ADDRESS, 30080)]
    before = [answering(*client, times=3) for client in clients]
    proxy.restart()
    assert [answering(*client, times=20) for client in clients] == before


def test_open_connections_survive_the_removal_of_their_endpoint(proxy, machine):
    proxy.set(service(type="ClusterIP"), endpoint_slice([0]))
    connection = connect(machine.pods[2], *WEB)
    assert connection.ask()[0] == 0
    proxy.set(endpoint_slice([1]))
    assert connection.ask()[0] == 0
    assert answering(machine.pods[2], *WEB) == {1}
    connection.close()


def test_a_new_connection_to_a_lost_machine_goes_on_with_another_endpoint(proxy, machine):
    proxy.set(service(type="ClusterIP"), endpoint_slice([0]))
    silent = "add chain ip lost input { type filter hook input priority 0; policy drop; }"
    machine.pods[0].run("nft", f"add table ip lost; {silent}")
    with ThreadPoolExecutor(1) as client:
        answer = client.submit(ask, machine.pods[2], *WEB)
        # 02: the first packet was sent, and not answered.
        block_until(lambda: " 02 " in machine.pods[2].run("cat", "/proc/net/tcp"))
        proxy.set(endpoint_slice([1]))
        assert answer.result()[0] == 1


def stack_service(**spec) -> services_pb2.Service:
    made = service(selector={STACK_LABEL: "shop"}, **spec)
    made.metadata.annotations[ALL_PORTS] = "true"
    return made


def repeated_first_packets(namespace) -> int:
    """Return how many connections are not open yet although their first packet was sent again."""
    rows = [line.split() for line in namespace.run("cat", "/proc/net/tcp").splitlines()[1:]]
    return sum(row[3] == "02" and int(row[6], 16) > 0 for row in rows)


@pytest.mark.parametrize("keeps_address", [False, True])
def test_new_connections_wait_for_a_replacement_and_until_it_listens(proxy, machine, keeps_address):
    web, new = stack_service(type="NodePort", external_traffic_policy="Cluster"), endpoint_slice([1])
    if keeps_address:
        web.metadata.annotations["h9s.io/client-address-optional"] = "true"
    new.ports[0].port = 8081
    proxy.set(web, endpoint_slice([]), notice())
    unlisted = (WEB[0], 8081)
    calls = [
        (machine.pods[2], WEB),
        (machine.pods[2], unlisted),
        (machine.host, WEB),
        (machine.host, unlisted),
    ]
    calls.append((machine.external, (NODE_ADDRESS, 30080)))
    with ThreadPoolExecutor(len(calls)) as clients:
        answers = [clients.submit(ask, namespace, *target) for namespace, target in calls]
        namespaces = (machine.pods[2], machine.host, machine.external)
        block_until(lambda: sum(map(repeated_first_packets, namespaces)) == len(calls))
        proxy.remove(notice())
        proxy.set(new)
        block_until(lambda: sent_resets(machine.pods[1]) >= len(calls))
        machine.serve(1, port=8081)
        assert [each.result()[0] for each in answers] == [1] * len(calls)


def sent_resets(namespace) -> int:
    names, values = (line.split() for line in namespace.run("grep", "^Tcp:", "/proc/net/snmp").splitlines())
    return int(values[names.index("OutRsts")])


def test_a_connection_to_a_dead_pod_waits_for_its_replacement(proxy, machine):
    proxy.set(stack_service(type="ClusterIP"), endpoint_slice([0]))
    silent = "add chain ip lost input { type filter hook input priority 0; policy drop; }"
    machine.pods[0].run("nft", f"add table ip lost; {silent}")
    with ThreadPoolExecutor(2) as clients:
        answers = [clients.submit(ask, machine.pods[2], WEB[0], port) for port in (80, 8080)]
        block_until(lambda: repeated_first_packets(machine.pods[2]) == 2)
        proxy.set(endpoint_slice([]), notice())
        proxy.remove(notice())
        proxy.set(endpoint_slice([1]))
        assert [each.result()[0] for each in answers] == [1, 1]


def test_waiting_connections_are_refused_once_no_replacement_is_expected(proxy, machine):
    proxy.set(stack_service(type="ClusterIP"), endpoint_slice([]), notice())
    with ThreadPoolExecutor(2) as clients:
        answers = [clients.submit(ask, machine.pods[2], WEB[0], port) for port in (80, 8080)]
        block_until(lambda: repeated_first_packets(machine.pods[2]) == 2)
        proxy.remove(notice())
        proxy.set()
        assert [type(each.exception()) for each in answers] == [ConnectionRefusedError] * 2


def test_a_connection_that_is_answered_at_the_last_moment_keeps_its_endpoint(proxy, machine):
    proxy.set(service(type="ClusterIP"), endpoint_slice([0]))
    before = connect(machine.pods[2], *WEB)
    silent = "add chain ip lost input { type filter hook input priority 0; policy drop; }"
    machine.pods[0].run("nft", f"add table ip lost; {silent}")
    with closing(machine.host.call(Conntrack)) as conntrack, ThreadPoolExecutor(1) as client:
        unanswered = partial(conntrack.flows, TCP, 80, WEB[0], only_unanswered=True)
        connecting = client.submit(connect, machine.pods[2], *WEB)
        block_until(unanswered)
        (listed,) = unanswered()
        machine.pods[0].run("nft", "delete table ip lost")
        late = connecting.result()
        proxy.set(endpoint_slice([1]))
        delete_unanswered(conntrack, [listed, listed._replace(source_port=1)])
    assert [each.ask()[0] for each in (before, late)] == [0, 0]
    before.close()
    late.close()


def test_udp_flows_move_when_their_endpoint_is_removed(proxy, machine):
    proxy.set(service(type="NodePort", external_traffic_policy="Cluster"), endpoint_slice([0]))
    sockets = [
        datagrams(machine.pods[2], "10.96.1.1", 53),
        datagrams(machine.host, "10.96.1.1", 53),
        datagrams(machine.external, NODE_ADDRESS, 30053),
    ]
    assert [sock.ask()[0] for sock in sockets] == [0, 0, 0]
    proxy.set(endpoint_slice([1]))
    assert [sock.ask()[0] for sock in sockets] == [1, 1, 1]
    for sock in sockets:
        sock.close()


def test_a_service_that_asks_for_it_forwards_ports_that_it_does_not_list(proxy, machine):
    all_ports = service(type="ClusterIP")
    all_ports.metadata.annotations["h9s.io/all-ports"] = "true"
    proxy.set(all_ports, endpoint_slice([0, 1]))
    for client in (machine.pods[0], machine.pods[2], machine.host):
        assert answering(client, "10.96.1.1", 8080) == {0, 1}

    proxy.set(endpoint_slice([0]))
    with closing(datagrams(machine.pods[2], "10.96.1.1", 8080)) as sock:
        assert sock.ask()[0] == 0
        starting = endpoint_slice([1])
        starting.endpoints[0].conditions.ready = False
        proxy.set(starting)
        assert sock.ask()[0] == 1

    for change in (endpoint_slice([]), service(type="ClusterIP"), endpoint_slice([0])):
        proxy.set(change)
        with pytest.raises(ConnectionRefusedError):
            ask(machine.pods[2], "10.96.1.1", 8080)
    assert proxy.backend.restores == 1


def test_stale_udp_flows_are_deleted_after_a_restart(proxy, machine):
    proxy.set(service(type="ClusterIP"), endpoint_slice([0]))
    sock = datagrams(machine.pods[2], "10.96.1.1", 53)
    assert sock.ask()[0] == 0
    proxy._known["web-1"] = endpoint_slice([1])
    proxy.restart()
    assert sock.ask()[0] == 1
    sock.close()


@pytest.mark.parametrize(
    "damage",
    [
        ["flush", "ruleset"],
        ["delete", "table", "ip", TABLE],
        ["flush", "chain", "ip", TABLE, "dnat-services"],
        ["flush", "map", "ip", TABLE, "services"],
    ],
)
def test_rules_that_others_delete_are_restored(proxy, machine, damage):
    proxy.set(service(type="ClusterIP"), endpoint_slice([0, 1]))
    machine.host.run("nft", *damage)
    block_until(lambda: proxy.backend.restores >= 2)
    assert answering(machine.pods[2], *WEB) == {0, 1}


def test_others_tables_are_left_alone(proxy, machine):
    machine.host.run(
        "nft", "-f", "-", text="table ip foreign {\nchain c {\ncounter\n}\nset s {\ntype ipv4_addr\n}\n}\n"
    )
    before = machine.host.run("nft", "list", "table", "ip", "foreign")
    proxy.set(service(type="ClusterIP"), endpoint_slice([0, 1]))
    machine.host.run("nft", "add", "element", "ip", "foreign", "s", "{ 1.2.3.4 }")
    machine.host.run("nft", "delete", "element", "ip", "foreign", "s", "{ 1.2.3.4 }")
    proxy.restart()
    assert proxy.backend.restores == 1
    machine.host.call(lambda: clean_up(TABLE))
    block_until(lambda: proxy.backend.restores >= 2)
    assert machine.host.run("nft", "list", "table", "ip", "foreign") == before


def test_clean_up_leaves_nothing(proxy, machine):
    proxy.set(service(type="ClusterIP"), endpoint_slice([0, 1]))
    proxy.stop()
    machine.host.call(lambda: clean_up(TABLE))
    assert machine.host.run("nft", "list", "ruleset") == ""
    assert "proto 105" not in machine.host.run("ip", "route")
    proxy.restart()


def test_cleanup_disables_route_localnet_with_the_last_table(proxy, machine):
    def is_open() -> bool:
        return bool(machine.host.run("sysctl", "-n", "net.ipv4.conf.all.route_localnet").strip() == "1")

    other = "h9s-services-other"
    local = own_node()
    local.status.addresses[0].address = "127.0.0.1"
    proxy.state.node_changed(own_node(), local)
    proxy.set(service(type="ClusterIP"))
    assert is_open()
    proxy.stop()
    text = machine.host.run("nft", "list", "chain", "ip", TABLE, "guard-loopback").replace(TABLE, other)
    machine.host.run("nft", "-f", "-", text=text)
    machine.host.call(lambda: clean_up(TABLE))
    assert is_open()
    machine.host.call(lambda: clean_up(other))
    assert not is_open()
    proxy.restart()


def test_no_connection_fails_while_the_proxy_restarts_and_changes(proxy, machine):
    proxy.set(service(type="ClusterIP"), endpoint_slice([0, 1, 2]))
    done = threading.Event()
    failures: list[OSError] = []
    answers: list[int] = []

    def keep_asking() -> None:
        while not done.is_set():
            try:
                answers.append(ask(machine.pods[2], *WEB)[0])
            except OSError as error:
                failures.append(error)

    thread = threading.Thread(target=keep_asking)
    thread.start()
    connection = connect(machine.pods[2], *WEB)
    for number in range(15):
        proxy.set(endpoint_slice([number % 3, (number + 1) % 3]))
        proxy.restart()
        before = len(answers)
        block_until(partial(more_than, answers, before + 3))
        connection.ask()
    done.set()
    thread.join()
    connection.close()
    assert not failures


def test_many_concurrent_connections_succeed_while_endpoints_change(proxy, machine):
    proxy.set(service(type="ClusterIP"), endpoint_slice([0, 1, 2]))
    with crowds(machine.pods[2], *WEB, seconds=scaled(30)) as found:
        deadline = time.monotonic() + 3
        while time.monotonic() < deadline:
            for left_out in range(3):
                proxy.set(endpoint_slice({0, 1, 2} - {left_out}))
    assert found.keys() == {"answered"}


def test_pods_reach_endpoints_at_the_machines_loopback_address_where_its_node_is_at_one(proxy, machine):
    local = own_node()
    local.status.addresses[0].address = "127.0.0.1"
    proxy.state.node_changed(None, local)
    api = endpoint_slice([0])
    api.endpoints[0].addresses[0] = "127.0.0.1"
    with machine.host.call(lambda: socket.create_server(("127.0.0.1", 8080))):
        proxy.set(service(type="ClusterIP"), api)
        for namespace in (machine.pods[2], machine.host):
            connect(namespace, *WEB).close()


def test_node_ports_of_a_node_at_a_loopback_address_answer_the_machine_itself(proxy, machine):
    local = own_node()
    local.status.addresses[0].address = "127.0.0.1"
    proxy.state.node_changed(None, local)
    proxy.set(service(type="NodePort", external_traffic_policy="Cluster"), endpoint_slice([0, 1]))
    assert answering(machine.host, "127.0.0.1", 30080) == {0, 1}


def test_loopback_addresses_stay_unreachable_from_outside_where_node_ports_answer_at_one(proxy, machine):
    with machine.host.call(lambda: socket.create_server(("127.0.0.1", 9999))):
        for command in (
            ["ip", "address", "flush", "dev", "lo"],
            ["sysctl", "-qw", "net.ipv4.conf.all.route_localnet=1"],
            ["ip", "route", "add", "127.0.0.1/32", "via", NODE_ADDRESS, "src", OUTSIDE_ADDRESS],
        ):
            machine.external.run(*command)
        # Without the guard they can be reached as soon as the kernel is told to route them.
        machine.host.run("sysctl", "-qw", "net.ipv4.conf.all.route_localnet=1")
        connect(machine.external, "127.0.0.1", 9999).close()
        local = own_node()
        local.status.addresses[0].address = "127.0.0.1"
        proxy.state.node_changed(None, local)
        proxy.set(service(type="NodePort", external_traffic_policy="Cluster"), endpoint_slice([0, 1]))
        with pytest.raises(TimeoutError):
            connect(machine.external, "127.0.0.1", 9999, timeout=expiring(0.3))
