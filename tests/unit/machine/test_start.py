"""`h9s server --install` and `h9s agent --install`, without a systemd."""

import asyncio
import os
from unittest.mock import AsyncMock

import pytest

from h9s._pb.machine_pb2 import MachineConfiguration
from h9s.client.cluster.control_plane import load_members, store_members
from h9s.client.machines.join_tokens import JoinTokens
from h9s.config import ClientConfig
from h9s.diagnosis.verdict import fault
from h9s.errors import RefusedError, TimeoutExpiredError, UsageError
from h9s.kubelet.replication import support
from h9s.machine import default_storage, start, systemd
from h9s.machine.identity import SERVER, WORKER, MachineIdentity
from h9s.machine.service import StartRequest
from h9s.machine.supervisor.state import SupervisorState
from h9s.machine_parts.layout import HOWBELET, Layout
from h9s.machine_parts.settings import load_settings

TOKEN = "a token that workers have"


@pytest.fixture
def layout(tmp_path, monkeypatch):
    """A machine on which nothing is wrong and no server answers."""
    layout = Layout(etc=tmp_path / "etc", state=tmp_path / "state", run=tmp_path / "run")
    monkeypatch.setattr(start, "Layout", lambda: layout)
    monkeypatch.setattr("os.geteuid", lambda: 0)
    monkeypatch.setattr(start, "_ANSWER_SECONDS", 0.01)
    monkeypatch.setattr(StartRequest, "prepare", lambda _: JoinTokens(worker=TOKEN))
    monkeypatch.setattr(StartRequest, "set_up", lambda *_: asyncio.Event().wait())
    monkeypatch.setattr(systemd, "is_installed", lambda: False)
    return layout


def options(**changes):
    return MachineConfiguration(join=["10.0.0.1"], runtime="process", node_name="m1", **changes)


def test_the_service_goes_on_where_no_server_answered(layout, monkeypatch, capsys):
    installed = []
    monkeypatch.setattr(systemd, "install", lambda *, program, command: installed.append(command))
    start.start(WORKER, options(token_file="-"), install=True)
    assert installed == ["agent"]
    assert "no server responds yet at 10.0.0.1:7403" in capsys.readouterr().out
    token_file = load_settings(layout.configuration, MachineConfiguration()).token_file
    assert token_file == str(layout.token)
    assert layout.token.read_text() == f"{TOKEN}\n"
    assert layout.token.stat().st_mode & 0o777 == 0o600


def test_other_options_of_a_running_machine_need_a_restart(layout, monkeypatch, capsys):
    async def ready(*_, **__):
        return []

    MachineIdentity(role=WORKER, node_name="m1", cluster_id="h9s-1").save(layout.identity)
    monkeypatch.setattr(systemd, "install", lambda *, program, command: None)
    monkeypatch.setattr(start, "await_ready", ready)
    monkeypatch.setattr(start, "open_firewalls", ready)
    start.start(WORKER, options(), install=True)
    assert "`systemctl restart h9s` to apply it" in capsys.readouterr().out
    start.start(WORKER, options(), install=True)
    assert capsys.readouterr().out == "m1 is ready\n"


def test_a_change_that_may_mend_the_node_does_not_wait_for_it(layout, monkeypatch, capsys):
    async def ready(*_, awaits_node):
        assert not awaits_node
        return [fault("IngressControllerReady is False", "look")]

    MachineIdentity(role=WORKER, node_name="m1", cluster_id="h9s-1").save(layout.identity)
    layout.run.mkdir()
    SupervisorState("0.2.0", os.getpid(), 0.0, ()).save(layout.supervisor_state)
    monkeypatch.setattr(systemd, "install", lambda *, program, command: None)
    monkeypatch.setattr(start, "await_ready", ready)
    monkeypatch.setattr(start, "open_firewalls", lambda *_: asyncio.sleep(0, []))
    start.start(WORKER, options(ingress=False), install=True)
    said = capsys.readouterr()
    assert said.out.endswith("`systemctl restart h9s` to apply it\n")
    assert "warning: IngressControllerReady is False" in said.err


def failing(error):
    async def fail(*_, **__):
        raise error

    return fail


@pytest.fixture
def member(layout, monkeypatch):
    MachineIdentity(role=WORKER, node_name="m1", cluster_id="h9s-1").save(layout.identity)
    monkeypatch.setattr(systemd, "install", lambda *, program, command: None)
    monkeypatch.setattr(start, "open_firewalls", lambda *_: asyncio.sleep(0, ["ufw must allow:"]))


def test_a_node_that_does_not_get_ready_is_told_what_its_firewall_needs(member, monkeypatch, capsys):
    monkeypatch.setattr(start, "await_ready", failing(TimeoutExpiredError("no DNS")))
    with pytest.raises(TimeoutExpiredError, match="no DNS"):
        start.start(WORKER, options(), install=True)
    assert capsys.readouterr().out.endswith("ufw must allow:\n")


def test_an_error_at_the_firewall_does_not_hide_why_the_node_is_not_ready(member, monkeypatch, capsys):
    monkeypatch.setattr(start, "await_ready", failing(TimeoutExpiredError("no DNS")))
    monkeypatch.setattr(start, "open_firewalls", failing(UsageError("no credentials")))
    with pytest.raises(TimeoutExpiredError, match="no DNS"):
        start.start(WORKER, options(), install=True)
    assert "the firewall was not checked: no credentials" in capsys.readouterr().err


def test_an_interrupt_ends_the_installation_at_once(member, monkeypatch, capsys):
    monkeypatch.setattr(start, "await_ready", failing(KeyboardInterrupt()))
    with pytest.raises(KeyboardInterrupt):
        start.start(WORKER, options(), install=True)
    assert "ufw" not in capsys.readouterr().out


def test_a_server_has_one_address_for_the_outside(layout):
    with pytest.raises(UsageError, match="--vip or --external-address"):
        start.start(SERVER, options(vip="10.0.0.9", external_address="203.0.113.1"), install=True)


def test_replicated_as_the_default_needs_the_module_where_pods_run(layout, monkeypatch, capsys):
    monkeypatch.setattr(support, "problem", lambda: "install drbd-utils")
    with pytest.raises(RefusedError, match="install drbd-utils"):
        start.start(SERVER, options(default_storage="replicated"), install=True)
    assert not layout.configuration.exists()
    MachineIdentity(SERVER, "m1", "h9s-1").save(layout.identity)
    monkeypatch.setattr(systemd, "install", lambda *, program, command: None)
    monkeypatch.setattr(StartRequest, "add_context", lambda *_, **__: "")
    monkeypatch.setattr(start, "await_ready", AsyncMock(return_value=[]))
    monkeypatch.setattr(default_storage, "apply_now", applied := AsyncMock())
    start.start(SERVER, options(worker=False), install=True)
    capsys.readouterr()
    start.start(SERVER, options(default_storage="replicated"), install=True)
    applied.assert_awaited_once_with("replicated", layout)
    assert capsys.readouterr().out == "new claims get the class replicated\nm1 is ready\n"
    # The service starts in any case.
    monkeypatch.setattr(start, "run", lambda *_, **__: None)
    start.start(SERVER, options(worker=True), install=False)


def test_another_server_to_join_acts_at_once_and_the_known_ones_stay(layout, member, monkeypatch, capsys):
    path, restarts = layout.client_config(HOWBELET), list[object]()
    ClientConfig(("10.0.0.8:7400",), b"ca", b"certificate", b"key").save(path)
    store_members(ClientConfig.load(path), ["10.0.0.9:7400"])
    monkeypatch.setattr(systemd, "is_installed", lambda: True)
    monkeypatch.setattr(start, "_restart", restarts.append)
    monkeypatch.setattr(start, "await_ready", AsyncMock(return_value=[]))
    for _ in range(2):
        start.start(WORKER, options(), install=True)
        assert len(restarts) == 1
    assert "to apply it" not in capsys.readouterr().out
    assert ClientConfig.load(path).servers == ("10.0.0.1:7400", "10.0.0.8:7400")
    assert load_members(ClientConfig.load(path)) == ("10.0.0.1:7400", "10.0.0.9:7400")


@pytest.mark.parametrize(
    ("given", "message"),
    [({"node_name": "m2"}, "has joined as m1"), ({"address": "192.0.2.200"}, "does not have the address")],
)
def test_a_member_refuses_a_name_or_address_that_is_not_its_own(layout, member, given, message):
    with pytest.raises(UsageError, match=message):
        start.start(WORKER, MachineConfiguration(**given), install=True)
    assert not layout.configuration.exists()
