"""The transport and the trusted networks: what a new cluster gets, and what is said of one that exists."""

import random
from dataclasses import replace

import pytest

from h9s._pb.core_pb2 import Node
from h9s._pb.machine_pb2 import MachineConfiguration
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.network_pb2 import ClusterNetworkSpec as Spec
from h9s.apiserver.settings import Settings
from h9s.clock import SystemClock
from h9s.errors import RefusedError, UsageError
from h9s.machine.checks.cluster_network import (
    first_transport,
    ignored_settings,
    openness_findings,
    stranded_nodes,
)
from h9s.machine.configuration_file import save_options
from h9s.machine.join_commands import introduction
from h9s.machine.joining.server import found
from h9s.machine.joining.tokens import JoinTokens
from h9s.machine.options import configuration_of
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import MachineSettings, load_settings
from h9s.network import wireguard

PRIVATE = MachineSettings(node_name="m1", address="10.0.0.1")
#: Only written into files.
PUBLIC = replace(PRIVATE, external_address="1.2.3.4")


@pytest.fixture
def layout(tmp_path):
    return Layout(etc=tmp_path / "etc", state=tmp_path / "state", run=tmp_path / "run")


def founding(settings, layout):
    return found(settings, layout, JoinTokens(), clock=SystemClock(), rng=random.Random(1))


@pytest.mark.parametrize(
    ("settings", "address", "transport"),
    [
        (PRIVATE, "192.168.1.11", "direct"),
        (PRIVATE, "100.64.0.1", "direct"),
        (PRIVATE, "1.2.3.4", "wireguard"),
        (PUBLIC, "10.0.0.1", "wireguard"),
        (replace(PUBLIC, network=Spec(transport="vxlan")), "1.2.3.4", "vxlan"),
    ],
)
def test_a_public_address_chooses_wireguard(settings, address, transport):
    assert first_transport(settings, address) == transport


async def test_a_public_founder_gets_wireguard_and_says_so(monkeypatch, layout):
    monkeypatch.setattr(wireguard, "unavailable_reason", str)
    identity = await founding(PUBLIC, layout)
    assert Settings.load(layout.apiserver_config).network.spec.transport == "wireguard"
    said = introduction(identity, PUBLIC, layout, shows_tokens=True)
    assert "WireGuard encrypts" in said
    assert "h9s agent --install --join 1.2.3.4 " in said
    assert "h9s server --install --join 10.0.0.1 " in said


async def test_without_wireguard_nothing_is_founded(monkeypatch, layout):
    monkeypatch.setattr(wireguard, "unavailable_reason", lambda: "install the package wireguard-go")
    with pytest.raises(RefusedError, match=r"address is public.*wireguard-go.*--transport vxlan"):
        await founding(PUBLIC, layout)
    assert not layout.state.exists()


@pytest.mark.parametrize(
    ("wanted", "cluster", "said"),
    [
        (Spec(), Spec(transport="wireguard", trusted_networks=["10.0.0.0/8"]), []),
        (Spec(transport="direct", trusted_networks=["0.0.0.0/0"]), Spec(), []),
        (Spec(transport="vxlan"), Spec(), ["the cluster's transport is direct, not vxlan"]),
        (
            Spec(trusted_networks=["10.0.0.0/8"]),
            Spec(transport="direct"),
            ["the cluster trusts no network, not 10.0.0.0/8"],
        ),
    ],
)
def test_settings_that_a_cluster_does_not_have_are_named(wanted, cluster, said):
    assert [finding.cause for finding in ignored_settings(wanted, cluster)] == said


@pytest.mark.parametrize(
    ("cluster", "is_open"),
    [
        (Spec(), True),
        (Spec(transport="direct", trusted_networks=["0.0.0.0/0"]), True),
        (Spec(transport="direct", trusted_networks=["10.0.0.0/8"]), False),
        (Spec(transport="direct"), False),
    ],
)
def test_a_cluster_that_trusts_everybody_gets_a_warning(cluster, is_open):
    findings = list(openness_findings(cluster))
    assert len(findings) == is_open
    assert all(one.is_warning and "howbectl edit clusternetwork cluster" in one.next_step for one in findings)


def test_options_leave_the_other_network_settings_in_the_file(tmp_path):
    path = tmp_path / "config.yaml"
    path.write_text("network: {podCIDR: 10.8.0.0/16, trustedNetworks: [10.1.0.0/16]}\n")
    options = configuration_of({"transport": "vxlan", "trusted_networks": ("10.2.0.0/16",)})
    wanted = Spec(pod_cidr="10.8.0.0/16", transport="vxlan", trusted_networks=["10.2.0.0/16"])
    assert load_settings(path, options).network == wanted
    assert save_options(path, options)
    assert not save_options(path, options)
    assert load_settings(path, MachineConfiguration()).network == wanted


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ({"trusted_networks": ("office",)}, "trustedNetworks"),
        ({"external_address": "2001:db8::1"}, "externalAddress"),
        ({"external_address": "127.0.0.1"}, "externalAddress: no other machine"),
    ],
)
def test_wrong_values_are_refused(tmp_path, options, said):
    with pytest.raises(UsageError, match=said):
        load_settings(tmp_path / "none", configuration_of(options))


@pytest.mark.parametrize(("transport", "named"), [("direct", []), ("vxlan", []), ("wireguard", ["plain"])])
def test_nodes_that_joined_without_the_transport_are_named(transport, named):
    features = {"plain": ["VXLANTransport"], "full": ["VXLANTransport", "WireGuardTransport"]}
    nodes = [Node(metadata=ObjectMeta(name=name)) for name in (*features, "processes")]
    for node, declared in zip(nodes, features.values(), strict=False):
        node.status.conditions.add(type="NetworkUnavailable", status="False")
        node.status.declared_features.extend(declared)
    assert [finding.cause.split()[1] for finding in stranded_nodes(nodes, transport)] == named
