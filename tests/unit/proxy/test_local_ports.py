"""No service takes a port away from a program of the machine."""

from __future__ import annotations

import asyncio
import socket
from contextlib import suppress
from dataclasses import replace

import pytest

from h9s.proxy.local_ports import LocalPortFilter, has_listener, is_port_in_use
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
from tests.unit.client.virtual import virtual
from tests.unit.proxy.support import FakeBackend

WEB = ("default", "web")
OWN, OTHER, POOL, CLUSTER = "192.0.2.1", "192.0.2.2", "198.51.100.7", "10.96.0.9"
MACHINE = Machine(node_addresses=frozenset({OWN}), other_node_addresses=frozenset({OTHER}))


def frontend(address, port, *, kind=AddressKind.LOAD_BALANCER, protocol="TCP"):
    route = EndpointGroup(False, (EndpointAddress("10.244.0.5", 8080),))
    return Frontend(kind, FrontendKey(address, protocol, port), "", route, route)


def rules(*frontends):
    return ServiceRules(frontends=frontends)


class HostWithListeners:
    """A host on which other programs already listen on some ports."""

    def __init__(self, *listening):
        self.listening = set(listening)
        self.inner = FakeBackend()
        self.told: list[tuple[tuple[str, str], str, int]] = []
        self.backend = LocalPortFilter(
            self.inner,
            reserved={7400},
            on_conflict=lambda service, key: self.told.append((service, key.address, key.port)),
            is_taken=lambda key: (key.address, key.port) in self.listening,
        )

    async def apply(self, *frontends, machine=None):
        await self.backend.apply(Changes({WEB: rules(*frontends)}, machine))
        return self.led()

    def led(self):
        return {(each.key.address, each.key.port) for each in self.inner.rules[WEB].frontends}


@virtual
async def test_a_port_in_use_is_not_forwarded_and_is_reported_once():
    world = HostWithListeners((OWN, 22))
    asked = [frontend(OWN, 22), frontend(OWN, 80), frontend(CLUSTER, 22, kind=AddressKind.CLUSTER_IP)]
    assert await world.apply(*asked, machine=MACHINE) == {(OWN, 80), (CLUSTER, 22)}
    await world.apply(*asked)
    assert world.told == [(WEB, OWN, 22)]


@virtual
async def test_the_apiservers_ports_are_never_forwarded_at_node_addresses():
    world = HostWithListeners()
    led = await world.apply(frontend(OWN, 7400), frontend(POOL, 7400), machine=MACHINE)
    assert led == {(POOL, 7400)}
    assert world.told == [(WEB, OWN, 7400)]


@virtual
async def test_addresses_of_other_nodes_are_left_to_their_proxies():
    world = HostWithListeners()
    assert await world.apply(frontend(OWN, 80), frontend(OTHER, 80), machine=MACHINE) == {(OWN, 80)}
    assert world.told == []
    await world.backend.apply(Changes({}, Machine(node_addresses=frozenset({OTHER}))))
    assert world.led() == {(OWN, 80), (OTHER, 80)}


@virtual
async def test_an_address_from_a_pool_belongs_to_its_service():
    world = HostWithListeners((POOL, 80), (OWN, 80))
    machine = replace(MACHINE, load_balancer_pools=("198.51.100.0/28",))
    assert await world.apply(frontend(POOL, 80), frontend(OWN, 80), machine=machine) == {(POOL, 80)}


@virtual
async def test_new_and_closed_listeners_are_detected():
    world = HostWithListeners()
    assert await world.apply(frontend(OWN, 80), machine=MACHINE) == {(OWN, 80)}
    looking = asyncio.create_task(world.backend.run())
    world.listening.add((OWN, 80))
    await asyncio.sleep(3)
    assert world.led() == set()
    world.inner.failures = 1
    world.listening.clear()
    await asyncio.sleep(5)
    assert world.led() == {(OWN, 80)}
    # What failed was tried again.
    assert world.inner.failures == 0
    assert world.inner.applied[-1] == {WEB}
    await world.backend.apply(Changes({WEB: NO_RULES}))
    assert world.inner.rules[WEB] == NO_RULES
    looking.cancel()
    with suppress(asyncio.CancelledError):
        await looking


@pytest.mark.parametrize(("protocol", "kind"), [("TCP", socket.SOCK_STREAM), ("UDP", socket.SOCK_DGRAM)])
@pytest.mark.parametrize("where", ["127.0.0.1", "0.0.0.0"])
def test_a_listener_is_detected(protocol, kind, where):
    with socket.socket(socket.AF_INET, kind) as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        listener.bind((where, 0))
        if kind is socket.SOCK_STREAM:
            listener.listen()
        key = FrontendKey("127.0.0.1", protocol, listener.getsockname()[1])
        assert is_port_in_use(key)
    assert not is_port_in_use(key)
    assert not is_port_in_use(FrontendKey("192.0.2.77", protocol, 80))
    assert not is_port_in_use(FrontendKey("127.0.0.1", "SCTP", 80))


def test_connections_are_not_read_to_find_a_listener():
    def listed():
        yield "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid"
        yield "   0: 0100007F:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0"
        yield "   1: 0100007F:0050 0100007F:D431 01 00000000:00000000 00:00000000 00000000     0"
        raise AssertionError("there may be very many")

    assert has_listener(listed(), FrontendKey("127.0.0.1", "TCP", 8080))
    assert not has_listener(listed(), FrontendKey("127.0.0.1", "TCP", 80))


def test_the_source_port_of_a_connection_is_not_in_use():
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname()) as client,
    ):
        assert not is_port_in_use(FrontendKey("127.0.0.1", "TCP", client.getsockname()[1]))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.connect(("127.0.0.1", 9))
        assert not is_port_in_use(FrontendKey("127.0.0.1", "UDP", client.getsockname()[1]))


@pytest.mark.parametrize("host", ["", "::ffff:127.0.0.1"])
def test_a_dual_stack_listener_is_detected(host):
    with socket.create_server((host, 0), family=socket.AF_INET6, dualstack_ipv6=True) as listener:
        assert is_port_in_use(FrontendKey("127.0.0.1", "TCP", listener.getsockname()[1]))
