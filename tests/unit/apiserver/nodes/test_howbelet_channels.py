"""Where a howbelet serves, and whether it answers there."""

from __future__ import annotations

import pytest

from h9s._pb import core_pb2
from h9s.api.nodes.node_addresses import address_of, unreachable
from h9s.apiserver.nodes.howbelet_channels import HowbeletChannels, HowbeletProbe
from h9s.apiserver.nodes.node_health import ProbeResult
from h9s.errors import UnavailableError
from h9s.pki import Credential
from tests.builders.nodes import node


@pytest.mark.parametrize(
    ("address", "port"), [("", 1), ("a..b", 1), ("x" * 64, 1), ("127.0.0.1", 70_000), ("127.0.0.1", -1)]
)
async def test_an_address_that_cannot_be_one_answers_nothing(address: str, port: int) -> None:
    found = core_pb2.Node()
    found.status.addresses.add(type="InternalIP", address=address)
    found.status.daemon_endpoints.kubelet_endpoint.port = port
    channels = HowbeletChannels(ca=b"", credential=Credential(certificate=b"", key=b""))
    assert await HowbeletProbe(channels).probe(found) is ProbeResult.NO_ANSWER


class TestAddresses:
    def test_it_is_what_the_node_reports(self):
        found = node()
        found.status.addresses.add(type="Hostname", address="machine")
        found.status.addresses.add(type="InternalIP", address="10.0.0.5")
        found.status.daemon_endpoints.kubelet_endpoint.port = 7460
        assert address_of(found) == "10.0.0.5:7460"
        found.status.addresses[1].address = "fd00::5"
        assert address_of(found) == "[fd00::5]:7460"

    def test_a_node_that_reports_none_is_unavailable(self):
        with pytest.raises(UnavailableError, match="'n1' has not reported"):
            address_of(node())

    def test_an_unreachable_one_is_named(self):
        error = unreachable(node(), "10.0.0.5:7460", "connection refused")
        for part in ("n1", "10.0.0.5:7460", "connection refused", "not ready"):
            assert part in error.message
