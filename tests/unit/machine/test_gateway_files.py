"""A server gets the files for its gateway and for kubectl at any start, and keeps them current."""

import random
from base64 import b64encode
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from h9s import pki
from h9s._pb import network_pb2
from h9s.apiserver.settings import new_network
from h9s.client import Client
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.machine.controller.gateway_updater import GatewayUpdater
from h9s.machine.gateway_files import GatewayFiles
from h9s.machine.joining.server import found
from h9s.machine.joining.server_update import update_server
from h9s.machine.joining.tokens import JoinTokens
from h9s.machine_parts.certificates import hosts_of
from h9s.machine_parts.layout import GATEWAY, Layout
from h9s.machine_parts.settings import MachineSettings
from h9s.testing.fake_api import FakeApi

SETTINGS = MachineSettings(node_name="m1", address="192.0.2.1")
CLOCK = SystemClock()


@pytest.fixture
def users_file(tmp_path, monkeypatch):
    path = tmp_path / "config"
    path.write_text("current-context: work\n")
    monkeypatch.setenv("KUBECONFIG", str(path))
    return path


@pytest.fixture
async def files(tmp_path, users_file):
    """Of a server that has never had a gateway."""
    layout = Layout(etc=tmp_path / "etc", state=tmp_path / "state", run=tmp_path / "run")
    await found(SETTINGS, layout, JoinTokens(), clock=CLOCK, rng=random.Random(1))
    return GatewayFiles(SETTINGS, layout)


def certificate(files):
    return ClientConfig.load(files.layout.client_config(GATEWAY)).certificate


async def test_the_certificate_follows_the_machines_addresses(files):
    update_server(SETTINGS, files.layout, SETTINGS.address, clock=CLOCK)
    assert pki.Identity.of_certificate(certificate(files)) == pki.Identity("m1.gateway", pki.ROLE_GATEWAY)
    assert hosts_of(certificate(files)) == {
        *("m1", "192.0.2.1", "10.96.0.1", "localhost", "127.0.0.1", "::1", "kubernetes"),
        *("kubernetes.default", "kubernetes.default.svc", "kubernetes.default.svc.cluster.local"),
    }
    update_server(replace(SETTINGS, vip="192.0.2.9"), files.layout, "192.0.2.2", clock=CLOCK)
    assert hosts_of(certificate(files)) >= {"192.0.2.2", "192.0.2.9"}


async def test_the_clusters_network_and_a_new_certificate_reach_the_files(files, users_file, caplog):
    files.add_context(None, is_new=True)
    admin = ClientConfig.load(files.layout.admin_config)
    api = FakeApi()
    client = Client(
        replace(admin, servers=api.servers, path=None), transport=api, clock=CLOCK, rng=random.Random(1)
    )
    spec = network_pb2.ClusterNetworkSpec(service_cidr="10.7.0.0/16", cluster_domain="shop")
    await client.create(new_network(spec, source=Path()))
    updater = GatewayUpdater(client, files, address=SETTINGS.address)
    await updater.update()
    made = certificate(files)
    assert hosts_of(made) >= {"10.7.0.1", "kubernetes.default.svc.shop"}
    update_server(SETTINGS, files.layout, SETTINGS.address, clock=CLOCK)
    assert hosts_of(certificate(files)) >= hosts_of(made)

    replace(admin, certificate=b"renewed").save(files.layout.admin_config)
    whole = users_file.read_text()
    users_file.write_text("[")
    await updater.update()
    await updater.update()
    assert caplog.text.count(f"cannot use {users_file}") == 1
    users_file.write_text(whole)
    await updater.update()
    for path in (users_file, files.layout.kubeconfig):
        assert b64encode(b"renewed") in path.read_bytes()


@pytest.mark.parametrize(("is_new", "current"), [(True, "h9s"), (False, "work")])
async def test_the_context_is_added_once_and_an_upgrade_does_not_switch_to_it(
    files, users_file, is_new, current
):
    assert f"context h9s is in {users_file}" in files.add_context(None, is_new=is_new)
    assert yaml.safe_load(users_file.read_text())["current-context"] == current
    users_file.unlink()
    assert files.add_context(None, is_new=False) == ""
    assert not users_file.exists()


async def test_no_kubeconfig_holds_until_the_user_asks(files, users_file):
    assert str(files.layout.kubeconfig) in files.add_context(False, is_new=True)
    files.add_context(None, is_new=False)
    assert users_file.read_text() == "current-context: work\n"
    files.add_context(True, is_new=False)
    assert "current-context: h9s\n" in users_file.read_text()


async def test_a_damaged_kubeconfig_does_not_keep_a_server_from_starting(files, users_file):
    users_file.write_text("[")
    assert files.add_context(None, is_new=True).startswith(f"no context was added: cannot use {users_file}")
