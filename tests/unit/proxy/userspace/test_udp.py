"""What becomes of datagrams that the network does not take."""

from __future__ import annotations

import asyncio
import random
from typing import cast

from h9s.clock import SystemClock
from h9s.proxy.service_rules import AddressKind, EndpointGroup, Frontend, FrontendKey, Machine
from h9s.proxy.userspace.load_balancer import LoadBalancer
from h9s.proxy.userspace.udp import UdpListener

CLIENT = ("10.0.0.1", 5000)


class FakeTransport:
    def __init__(self) -> None:
        self.sent: list[bytes] = []

    def is_closing(self) -> bool:
        return False

    def sendto(self, data: bytes, address: tuple[str, int]) -> None:
        assert address == CLIENT
        self.sent.append(data)


def test_datagrams_are_dropped_while_the_socket_is_full():
    key, nowhere = FrontendKey("127.0.0.9", "UDP", 53), EndpointGroup(False, ())
    frontend = Frontend(AddressKind.CLUSTER_IP, key, "", nowhere, nowhere)
    clock = SystemClock()
    load_balancer = LoadBalancer(frontend, Machine(), clock=clock, rng=random.Random(1))
    listener, transport = UdpListener(key, load_balancer, clock=clock), FakeTransport()
    listener.connection_made(cast(asyncio.BaseTransport, transport))
    listener.answer(b"1", CLIENT)
    listener.pause_writing()
    listener.answer(b"2", CLIENT)
    listener.resume_writing()
    listener.answer(b"3", CLIENT)
    assert transport.sent == [b"1", b"3"]
