"""howbectl and kubectl get a cluster of `h9s setup`, and keep their other clusters."""

from __future__ import annotations

from dataclasses import replace

import pytest
import yaml

from h9s import pki
from h9s.cli.contexts import load_config
from h9s.config import ClientConfig
from h9s.errors import UsageError
from h9s.local_cluster.settings import load_settings
from h9s.machine.setup.this_computer import Access, ThisComputer


def access_to(name):
    ca = pki.create_ca(name)
    own = pki.issue(ca, common_name="admin", organization=pki.ROLE_ADMIN)
    config = ClientConfig((f"{name}:7400",), ca.certificate, own.certificate, own.key)
    return Access(name, config, f"{name}:7404", (f"root@{name}",))


@pytest.fixture
def computer(tmp_path, monkeypatch):
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "kubeconfig"))
    return ThisComputer(tmp_path / ".h9s/howbectl.yaml", tmp_path / "server.yaml")


def test_each_cluster_gets_a_context(computer, tmp_path):
    local, first, second = map(access_to, ("local", "first", "second"))
    local.config.save(computer.user_config)
    assert computer.known_servers() == []
    for access in (first, second):
        assert len(list(computer.configure(access))) == 2
        assert load_config(computer.user_config, None).ca == access.config.ca
        assert computer.known_servers() == list(access.servers)
    servers = {name: load_config(computer.user_config, name).servers for name in ("default", "h9s", "h9s-2")}
    assert servers == {"default": ("local:7400",), "h9s": ("first:7400",), "h9s-2": ("second:7400",)}
    assert yaml.safe_load((tmp_path / "kubeconfig").read_text())["current-context"] == "h9s-2"

    # A later run neither switches back nor forgets a server that it does not name.
    grown = replace(first, config=replace(first.config, servers=("new:7400",)), servers=("root@new",))
    assert list(computer.configure(grown)) == []
    assert load_config(computer.user_config, None).ca == second.config.ca
    assert load_config(computer.user_config, "h9s").servers == ("first:7400", "new:7400")


def test_a_server_keeps_the_files_that_h9s_renews(computer, tmp_path):
    access = access_to("own")
    access.config.save(computer.server_config)
    assert list(computer.configure(access)) == []
    assert not computer.user_config.exists()
    assert computer.known_servers() == ["root@own"]


def test_a_damaged_kubeconfig_is_a_warning(computer, tmp_path):
    (tmp_path / "kubeconfig").write_text("[")
    assert list(computer.configure(access_to("first")))[1].startswith("warning: kubectl got no context")
    assert (tmp_path / "kubeconfig").read_text() == "["


def test_a_local_cluster_shares_the_folder_but_never_replaces_the_configuration(computer):
    access, folder = access_to("first"), computer.user_config.parent
    list(computer.configure(access))
    with pytest.raises(UsageError, match="--state-dir"):
        load_settings(folder)
    # This is what `h9s down --wipe` does if the local cluster was there first.
    computer.user_config.unlink()
    assert load_settings(folder) is None
    assert len(list(computer.configure(access))) == 1
    assert load_config(computer.user_config, None).ca == access.config.ca
