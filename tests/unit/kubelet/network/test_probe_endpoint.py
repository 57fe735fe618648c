"""The probe leaves no socket open."""

from __future__ import annotations

import asyncio
import threading
from ipaddress import IPv4Address, IPv4Network
from unittest.mock import Mock

from h9s.kubelet.network import probe_endpoint
from tests.waiting import until


async def test_a_socket_is_closed_if_the_probe_is_cancelled_while_it_is_created(monkeypatch):
    has_begun, may_end, created = threading.Event(), threading.Event(), Mock()

    def create(*_):
        has_begun.set()
        may_end.wait()
        return created

    monkeypatch.setattr("h9s.network.namespaces.enter_new", lambda: None)
    monkeypatch.setattr("socket.socket", create)
    endpoint = probe_endpoint.ProbeEndpoint(IPv4Address("10.0.0.1"), IPv4Network("10.0.0.0/16"), clock=Mock())
    opening = asyncio.create_task(endpoint.open())
    try:
        await until(has_begun.is_set)
        opening.cancel()
        await asyncio.wait([opening])
    finally:
        may_end.set()
        endpoint.close()
    await until(lambda: created.close.called)
