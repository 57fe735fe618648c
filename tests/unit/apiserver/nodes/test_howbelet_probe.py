import asyncio
import socket
import time
from unittest.mock import Mock

import pytest

from h9s._pb import core_pb2
from h9s.api.nodes.node_addresses import WIREGUARD_KEY
from h9s.apiserver.nodes.howbelet_channels import HowbeletChannels, HowbeletProbe
from h9s.apiserver.nodes.node_health import ProbeResult
from h9s.pki import Credential
from tests.unit.client.virtual import virtual

HEALTHY, REFUSED, NO_ANSWER = ProbeResult.HEALTHY, ProbeResult.REFUSED, ProbeResult.NO_ANSWER


@pytest.mark.parametrize(
    ("has_tunnel", "through_tunnel", "at_own_address", "result"),
    [
        (True, NO_ANSWER, REFUSED, NO_ANSWER),
        (True, NO_ANSWER, ProbeResult.SLOW, NO_ANSWER),
        (True, REFUSED, NO_ANSWER, REFUSED),
        (True, REFUSED, HEALTHY, HEALTHY),
        (False, NO_ANSWER, REFUSED, REFUSED),
    ],
)
async def test_a_refusal_counts_only_on_the_way_that_surely_leads_to_the_node(
    monkeypatch, has_tunnel, through_tunnel, at_own_address, result
):
    async def answer(address):
        return {"10.244.2.1:7460": through_tunnel, "192.168.1.2:7460": at_own_address}[address]

    node = core_pb2.Node(spec=core_pb2.NodeSpec(pod_cidr="10.244.2.0/24"))
    node.metadata.annotations[WIREGUARD_KEY] = "key"
    node.status.addresses.add(type="InternalIP", address="192.168.1.2")
    node.status.daemon_endpoints.kubelet_endpoint.port = 7460
    channels = HowbeletChannels(ca=b"", credential=Credential(b"", b""))
    probe = HowbeletProbe(channels, has_tunnel=lambda: has_tunnel)
    monkeypatch.setattr(probe, "_probe_at", answer)
    assert await probe.probe(node) is result


@pytest.mark.parametrize(("address", "result"), [("192.0.2.1", ProbeResult.SLOW), ("127.0.0.1", NO_ANSWER)])
@virtual
async def test_a_connection_without_a_handshake_shows_that_another_machine_is_up(
    monkeypatch, address, result
):
    async def accept(host, port):
        return None, Mock(get_extra_info=lambda _: (host, port))

    node = core_pb2.Node()
    node.status.addresses.add(type="InternalIP", address=address)
    node.status.daemon_endpoints.kubelet_endpoint.port = 7460
    channels = HowbeletChannels(ca=b"", credential=Credential(b"", b""))
    monkeypatch.setattr(asyncio, "open_connection", accept)
    monkeypatch.setattr(channels, "try_connecting", lambda *_: asyncio.Event().wait())
    assert await HowbeletProbe(channels, has_tunnel=lambda: False).probe(node) is result


async def test_a_pause_of_the_prober_is_no_silence_of_the_machine():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        node = core_pb2.Node()
        node.status.addresses.add(type="InternalIP", address="127.0.0.1")
        node.status.daemon_endpoints.kubelet_endpoint.port = closed.getsockname()[1]
        probe = HowbeletProbe(HowbeletChannels(ca=b"", credential=Credential(b"", b"")))
        probing = asyncio.create_task(probe.probe(node))
        for _ in range(2):
            await asyncio.sleep(0)
        time.sleep(1.1)  # noqa: ASYNC251  the event loop is to stand still for longer than the timeout
        assert await probing is REFUSED
