"""What a new machine says of itself, and how others join."""

from dataclasses import replace

import pytest

from h9s.apiserver.rpc.join_token_file import format_tokens
from h9s.client.machines.join_tokens import JoinTokens
from h9s.errors import UsageError
from h9s.ingress.acme.settings import AcmeSettings
from h9s.machine.identity import SERVER, WORKER, MachineIdentity
from h9s.machine.join_commands import introduction, join_commands
from h9s.machine_parts.layout import Layout, Ports
from h9s.machine_parts.settings import MachineSettings

TOKENS = JoinTokens(server="the servers' own token", worker="a token that workers have")
SETTINGS = MachineSettings(node_name="m1", address="10.0.0.1", vip="10.0.0.9")


@pytest.fixture
def layout(tmp_path):
    layout = Layout(etc=tmp_path / "etc", state=tmp_path / "state", run=tmp_path / "run")
    layout.server.mkdir(parents=True)
    layout.join_tokens.write_bytes(format_tokens(TOKENS))
    return layout


def test_each_role_has_a_command_with_its_token(layout):
    server, worker = join_commands(SETTINGS, layout, has_defaults=True).splitlines()
    assert server.strip() == (
        """echo 'the servers'"'"' own token' | """
        "h9s server --install --join 10.0.0.1 --token-file -"
    )
    assert worker.strip() == (
        "echo 'a token that workers have' | h9s agent --install --join 10.0.0.1 --token-file -"
    )


def test_a_cluster_without_defaults_needs_all_options_again(layout):
    settings = replace(SETTINGS, ingress=True, access_log=False, acme=AcmeSettings("o'neil@example.com"))
    server, worker = join_commands(settings, layout, has_defaults=False).splitlines()
    assert server.endswith(
        """--vip 10.0.0.9 --ingress --no-access-log --acme-email 'o'"'"'neil@example.com'"""
    )
    assert worker.endswith("--token-file -")


def test_other_ports_are_named(layout):
    settings = MachineSettings(node_name="m1", address="10.0.0.1", ports=Ports(8400))
    assert "--join 10.0.0.1:8403 --base-port 8400" in join_commands(settings, layout, has_defaults=True)


def test_workers_know_no_tokens(layout):
    layout.join_tokens.unlink()
    with pytest.raises(UsageError, match="only servers"):
        join_commands(SETTINGS, layout, has_defaults=True)


def test_a_log_gets_no_tokens(layout):
    server = MachineIdentity(role=SERVER, node_name="m1", cluster_id="h9s-1")
    shown = introduction(server, SETTINGS, layout, shows_tokens=True)
    logged = introduction(server, SETTINGS, layout, shows_tokens=False)
    assert all("`howbectl web`" in text for text in (shown, logged))
    assert TOKENS.worker in shown
    assert "token" not in logged
    assert logged.startswith("m1 is a server of cluster h9s-1")
    worker = MachineIdentity(role=WORKER, node_name="m2", cluster_id="h9s-1")
    assert introduction(worker, SETTINGS, layout, shows_tokens=True) == "m2 is a worker of cluster h9s-1"
