from __future__ import annotations

import asyncio
import os
import random
import socket
import sys
import threading
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from cluster.slowness import scaled
from h9s.clock import SystemClock
from h9s.monitoring.metrics import REGISTRY
from h9s.proxy.service_rules import (
    NO_RULES,
    AddressKind,
    Changes,
    EndpointAddress,
    EndpointGroup,
    Frontend,
    FrontendKey,
    Machine,
    ServiceRules,
)
from h9s.proxy.userspace.backend import UserspaceBackend
from h9s.testing.namespaces import NetworkNamespace
from tests.waiting import TIMEOUT_SECONDS, expiring, until

WEB = ("default", "web")
#: Of this test process alone.
NETWORK = f"127.{200 + os.getpid() % 50}.{os.getpid() // 50 % 250}"
ADDRESS = f"{NETWORK}.1"
MACHINE = Machine(node_addresses=frozenset({f"{NETWORK}.2"}), service_range="127.0.0.0/8")
PORT = 7080


class Pods:
    """Endpoints that answer with their number."""

    def __init__(self) -> None:
        self._servers: list[asyncio.Server] = []
        self._transports: list[asyncio.DatagramTransport] = []

    async def start(self, number: int) -> EndpointAddress:
        async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            total = 0
            while data := await reader.read(1 << 16):
                total += len(data)
                if data.endswith(b"?"):
                    writer.write(str(number).encode())
            writer.write(f" {total}".encode())
            writer.close()

        class Datagrams(asyncio.DatagramProtocol):
            def connection_made(self, transport: Any) -> None:
                self.transport = transport

            def datagram_received(self, data: bytes, addr: Any) -> None:
                self.transport.sendto(str(number).encode(), addr)

        target = self.target(number)
        self._servers.append(await asyncio.start_server(answer, *target))
        loop = asyncio.get_running_loop()
        transport, _ = await loop.create_datagram_endpoint(Datagrams, local_addr=target)
        self._transports.append(transport)
        return target

    @staticmethod
    def target(number: int) -> EndpointAddress:
        return EndpointAddress(f"{NETWORK}.{100 + number}", 8080)

    def close(self) -> None:
        for server in self._servers:
            server.close()
        for transport in self._transports:
            transport.close()


@pytest.fixture
async def pods() -> AsyncIterator[Pods]:
    made = Pods()
    for number in range(3):
        await made.start(number)
    yield made
    made.close()


@pytest.fixture
async def backend() -> AsyncIterator[UserspaceBackend]:
    made = UserspaceBackend(clock=SystemClock(), rng=random.Random(1))
    task = asyncio.create_task(made.run())
    await made.apply(Changes({}, MACHINE))
    yield made
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
    await made.close()


def rules(
    *numbers: int,
    protocol: str = "TCP",
    affinity: int = 0,
    kind: AddressKind = AddressKind.CLUSTER_IP,
    **more: Any,
):
    route = EndpointGroup(False, tuple(Pods.target(number) for number in numbers))
    key = FrontendKey("" if kind is AddressKind.NODE_PORT else ADDRESS, protocol, PORT)
    return ServiceRules((Frontend(kind, key, "http", route, route, affinity, **more),))


def changed(found: ServiceRules) -> Changes:
    return Changes({WEB: found})


async def test_data_before_an_immediate_close_arrives(backend, pods):
    await backend.apply(changed(rules(0)))

    async def send() -> None:
        reader, writer = await asyncio.open_connection(ADDRESS, PORT)
        writer.write(b"x" * 1000)
        writer.write_eof()
        assert await reader.read() == b" 1000"
        writer.close()

    async with asyncio.timeout(TIMEOUT_SECONDS):
        await asyncio.gather(*(send() for _ in range(100)))


def failed_connects() -> float:
    return REGISTRY.get_sample_value("h9s_proxy_userspace_failed_connects_total") or 0


async def test_a_held_connection_waits_until_the_replacement_listens(backend, pods):
    await backend.apply(changed(rules(holds_connections=True)))
    reader, writer = await asyncio.open_connection(ADDRESS, PORT)
    writer.write(b"?")
    failed_before = failed_connects()
    await backend.apply(changed(rules(7, holds_connections=True)))
    await until(lambda: failed_connects() > failed_before)
    await pods.start(7)
    async with asyncio.timeout(TIMEOUT_SECONDS):
        assert await reader.read(1) == b"7"
    writer.close()


async def test_a_held_connection_is_closed_when_no_replacement_is_expected(backend):
    await backend.apply(changed(rules(holds_connections=True)))
    reader, writer = await asyncio.open_connection(ADDRESS, PORT)
    await backend.apply(changed(rules()))
    async with asyncio.timeout(TIMEOUT_SECONDS):
        with suppress(ConnectionResetError):
            assert await reader.read() == b""
    writer.close()


async def test_an_endpoint_may_send_first(backend):
    """As mail servers, databases and ssh do; theirs may be there before the connection is ours to use."""
    listener = socket.create_server((f"{NETWORK}.161", 8080), backlog=1000)

    def greet() -> None:
        while True:
            try:
                connection, _ = listener.accept()
            except OSError:
                return
            with connection:
                connection.sendall(b"welcome")

    threading.Thread(target=greet, daemon=True).start()
    route = EndpointGroup(False, (EndpointAddress(f"{NETWORK}.161", 8080),))
    key = FrontendKey(ADDRESS, "TCP", PORT)
    await backend.apply(changed(ServiceRules((Frontend(AddressKind.CLUSTER_IP, key, "", route, route),))))

    async def greeted() -> bytes:
        reader, writer = await asyncio.open_connection(ADDRESS, PORT)
        said = await reader.read()
        writer.close()
        return said

    async with asyncio.timeout(TIMEOUT_SECONDS):
        assert set(await asyncio.gather(*(greeted() for _ in range(300)))) == {b"welcome"}
    listener.shutdown(socket.SHUT_RDWR)
    listener.close()


async def test_every_connection_ends_without_an_unexpected_error(backend):
    """Each side sends, ends, stops reading, closes or breaks off, in an order of chance."""
    rng, errors = random.Random(7), []
    loop = asyncio.get_running_loop()
    loop.set_exception_handler(lambda _, context: errors.append(context))

    async def behave(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError, RuntimeError):
            for _ in range(rng.randrange(1, 6)):
                match rng.randrange(6):
                    case 0 | 1:
                        writer.write(b"x" * rng.choice([1, 1000, 1 << 20]))
                        await asyncio.sleep(0)
                    case 2:
                        async with asyncio.timeout(expiring(0.01)):
                            await reader.read(rng.choice([1, 1 << 16]))
                    case 3:
                        writer.write_eof()
                    case 4:
                        writer.transport.abort()
                    case 5:
                        await asyncio.sleep(0.005)
        writer.close()

    target = EndpointAddress(f"{NETWORK}.160", 8080)
    server = await asyncio.start_server(behave, *target)
    route = EndpointGroup(False, (target,))
    key = FrontendKey(ADDRESS, "TCP", PORT)
    await backend.apply(changed(ServiceRules((Frontend(AddressKind.CLUSTER_IP, key, "", route, route),))))
    for _ in range(20):
        pairs = await asyncio.gather(*(asyncio.open_connection(ADDRESS, PORT) for _ in range(20)))
        await asyncio.gather(*(behave(*pair) for pair in pairs))
    listener = backend._listeners[key]

    async def is_idle() -> bool:
        return bool(listener.is_idle)

    await until(is_idle)
    server.close()
    assert errors == []


async def ask(address: str = ADDRESS) -> str:
    reader, writer = await asyncio.open_connection(address, PORT)
    writer.write(b"?")
    answer = await reader.read(100)
    writer.close()
    await writer.wait_closed()
    return answer.decode()


async def answering(times: int = 30, address: str = ADDRESS) -> set[str]:
    return {await ask(address) for _ in range(times)}


async def test_connections_reach_every_endpoint(backend, pods):
    await backend.apply(changed(rules(0, 1, 2)))
    shares = Counter([await ask() for _ in range(150)])
    assert set(shares) == {"0", "1", "2"}
    assert min(shares.values()) > 20


async def test_a_service_without_endpoints_refuses(backend, pods):
    await backend.apply(changed(rules()))
    with pytest.raises(ConnectionRefusedError):
        await ask()
    await backend.apply(changed(rules(1)))
    assert await ask() == "1"
    await backend.apply(changed(NO_RULES))
    with pytest.raises(ConnectionRefusedError):
        await ask()


async def test_an_endpoint_that_refuses_connections_is_skipped(backend, pods):
    await backend.apply(changed(rules(0, 7, 8)))
    assert await answering() == {"0"}


async def test_open_connections_survive_the_removal_of_the_endpoint_and_the_service(backend, pods):
    await backend.apply(changed(rules(0)))
    reader, writer = await asyncio.open_connection(ADDRESS, PORT)
    writer.write(b"?")
    assert await reader.read(1) == b"0"
    await backend.apply(changed(rules(1)))
    assert await answering(5) == {"1"}
    await backend.apply(changed(NO_RULES))
    writer.write(b"?")
    assert await reader.read(1) == b"0"
    writer.close()


def probes(column: int, end: tuple[str, int]) -> set[str]:
    """Which timers run for open connections with an end, as the kernel lists them; 02: keepalive."""
    text = f"{int.from_bytes(socket.inet_aton(end[0]), sys.byteorder):08X}:{end[1]:04X}"
    listed = [line.split() for line in Path("/proc/net/tcp").read_text(encoding="ascii").splitlines()]
    return {words[5][:2] for words in listed if words[column] == text and words[3] == "01"}


async def test_dead_peers_are_detected_on_both_sides(backend, pods):
    await backend.apply(changed(rules(0)))
    reader, writer = await asyncio.open_connection(ADDRESS, PORT)
    writer.write(b"?")
    assert await reader.read(1) == b"0"
    async with asyncio.timeout(scaled(5)):
        # Until what was sent last is acknowledged, that has the timer.
        while not probes(1, (ADDRESS, PORT)) == probes(2, Pods.target(0)) == {"02"}:
            await asyncio.sleep(0.01)
    writer.close()


async def test_a_half_closed_connection_still_gets_answers(backend, pods):
    await backend.apply(changed(rules(0)))
    reader, writer = await asyncio.open_connection(ADDRESS, PORT)
    size = 8 << 20
    writer.write(b"x" * size)
    await writer.drain()
    writer.write_eof()
    assert await reader.read() == f" {size}".encode()
    writer.close()


async def test_a_slow_receiver_slows_its_sender_down(backend, pods):
    taken = asyncio.Event()

    async def never_read(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await taken.wait()
        writer.close()

    target = EndpointAddress(f"{NETWORK}.150", 8080)
    server = await asyncio.start_server(never_read, *target, limit=1024)
    route = EndpointGroup(False, (target,))
    key = FrontendKey(ADDRESS, "TCP", PORT)
    await backend.apply(changed(ServiceRules((Frontend(AddressKind.CLUSTER_IP, key, "", route, route),))))
    _, writer = await asyncio.open_connection(ADDRESS, PORT)
    writer.write(b"x" * (64 << 20))
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(expiring(0.5)):
            await writer.drain()
    taken.set()
    writer.transport.abort()
    server.close()


async def test_session_affinity_lasts_until_the_endpoint_is_gone(backend, pods):
    await backend.apply(changed(rules(0, 1, 2, affinity=60)))
    (first,) = await answering()
    remaining = sorted({0, 1, 2} - {int(first)})
    await backend.apply(changed(rules(*remaining, affinity=60)))
    (second,) = await answering()
    assert int(second) in remaining


async def test_node_ports_answer_at_the_nodes_address(backend, pods):
    await backend.apply(changed(rules(0, kind=AddressKind.NODE_PORT)))
    assert await ask(f"{NETWORK}.2") == "0"
    await backend.apply(Changes({}, Machine(node_addresses=frozenset({f"{NETWORK}.3"}))))
    assert await ask(f"{NETWORK}.3") == "0"
    with pytest.raises(ConnectionRefusedError):
        await ask(f"{NETWORK}.2")


async def test_clients_outside_the_source_ranges_are_rejected(backend, pods):
    await backend.apply(changed(rules(0, source_ranges=("192.0.2.0/24",))))
    with pytest.raises(ConnectionResetError):
        await ask()
    await backend.apply(changed(rules(0, source_ranges=("192.0.2.0/24", "127.0.0.0/8"))))
    assert await ask() == "0"


async def test_a_port_in_use_is_taken_over_once_it_is_free(backend, pods):
    with socket.create_server((ADDRESS, PORT)):
        await backend.apply(changed(rules(0)))
    await until(lambda: succeeds(ask))


async def test_a_second_proxy_takes_over_when_the_first_stops(backend, pods):
    second = UserspaceBackend(clock=SystemClock(), rng=random.Random(2))
    task = asyncio.create_task(second.run())
    for each in (backend, second):
        await each.apply(changed(rules(0)))
    assert await ask() == "0"
    await backend.close()
    await until(lambda: succeeds(ask))
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
    await second.close()


async def test_a_node_port_and_an_external_address_may_collide(backend, pods):
    node = min(MACHINE.node_addresses)
    other = ("default", "other")
    by_port = rules(0, kind=AddressKind.NODE_PORT)
    route = EndpointGroup(False, (Pods.target(1),))
    by_address = ServiceRules(
        (Frontend(AddressKind.EXTERNAL_IP, FrontendKey(node, "TCP", PORT), "", route, route),)
    )
    await backend.apply(Changes({WEB: by_port, other: by_address}))
    assert await ask(node) == "1"
    await backend.apply(Changes({other: NO_RULES}))
    assert await ask(node) == "0"
    await backend.apply(Changes({other: by_address}))
    await backend.apply(Changes({WEB: NO_RULES}))
    assert await ask(node) == "1"
    await backend.apply(Changes({other: NO_RULES}))
    with pytest.raises(ConnectionRefusedError):
        await ask(node)


class Datagrams:
    def __init__(self) -> None:
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._socket.setblocking(False)
        self._socket.connect((ADDRESS, PORT))

    async def ask(self, *, seconds: float = TIMEOUT_SECONDS) -> str:
        loop = asyncio.get_running_loop()
        async with asyncio.timeout(seconds):
            await loop.sock_sendall(self._socket, b"?")
            return (await loop.sock_recv(self._socket, 100)).decode()

    def close(self) -> None:
        self._socket.close()


async def test_a_clients_datagrams_go_to_one_endpoint_until_it_is_removed(backend, pods):
    await backend.apply(changed(rules(0, 1, 2, protocol="UDP")))
    client, others = Datagrams(), [Datagrams() for _ in range(30)]
    (first,) = {await client.ask() for _ in range(10)}
    assert {await other.ask() for other in others} == {"0", "1", "2"}
    remaining = sorted({0, 1, 2} - {int(first)})
    await backend.apply(changed(rules(*remaining, protocol="UDP")))
    assert int(await client.ask()) in remaining
    for each in (client, *others):
        each.close()


async def test_datagrams_go_to_another_endpoint_if_one_does_not_listen(backend, pods):
    await backend.apply(changed(rules(0, 7, protocol="UDP")))
    clients = [Datagrams() for _ in range(10)]
    for client in clients:
        await until(partial(succeeds, partial(client.ask, seconds=expiring(0.3))))
        client.close()


async def test_addresses_outside_127_are_added_to_the_machine():
    if os.geteuid() != 0:
        pytest.skip("only root gives a machine addresses")
    namespace = NetworkNamespace(f"h9s-user-{os.getpid()}")

    async def scenario() -> None:
        backend = UserspaceBackend(clock=SystemClock(), rng=random.Random(1))
        server = await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 8080)
        route = EndpointGroup(False, (EndpointAddress("127.0.0.1", 8080),))
        frontends = tuple(
            Frontend(AddressKind.CLUSTER_IP, FrontendKey(address, "TCP", 80), "", route, route)
            for address in ("10.96.0.7", "192.168.0.9")
        )
        machine = Machine(other_node_addresses=frozenset({"192.168.0.9"}))
        await backend.apply(Changes({WEB: ServiceRules(frontends)}, machine))
        assert "10.96.0.7/32" in namespace.run("ip", "address")
        # Another node's address stays that node's.
        assert "192.168.0.9" not in namespace.run("ip", "address")
        _, writer = await asyncio.open_connection("10.96.0.7", 80)
        writer.close()
        await backend.apply(changed(NO_RULES))
        await until(lambda: gone(backend))
        await backend.close()
        server.close()

    async def gone(backend: UserspaceBackend) -> bool:
        await backend.apply(Changes({}))
        return "10.96.0.7" not in namespace.run("ip", "address")

    try:
        await asyncio.to_thread(namespace.call, lambda: asyncio.run(scenario()))
    finally:
        namespace.close()


async def succeeds(attempt: Callable[[], Awaitable[Any]]) -> bool:
    try:
        await attempt()
    except (OSError, TimeoutError):
        return False
    return True
