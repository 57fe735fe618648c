"""`h9s state-snapshot` on machines that are servers, and on others."""

from __future__ import annotations

import pytest
from click.testing import CliRunner

from h9s.errors import UsageError
from h9s.machine.__main__ import cli
from h9s.machine.commands import state_snapshot
from h9s.machine.identity import MachineIdentity
from h9s.machine.state_snapshots.files import new_path
from h9s.machine_parts.layout import Layout


@pytest.fixture
def layout(tmp_path, monkeypatch):
    layout = Layout(etc=tmp_path / "etc", state=tmp_path / "state", run=tmp_path / "run")
    monkeypatch.setattr(state_snapshot, "Layout", lambda: layout)
    return layout


def run(*arguments, name="state-snapshot"):
    result = CliRunner().invoke(cli, [name, *arguments])
    if isinstance(result.exception, UsageError):
        raise result.exception
    assert result.exit_code == 0, result.output
    return result.output


@pytest.mark.parametrize("name", ["state-snapshot", "backup"])
def test_the_regular_snapshots_are_listed(layout, name):
    MachineIdentity(role="server", node_name="m1", cluster_id="c1").save(layout.identity)
    assert "has no state snapshots yet" in run("--list", name=name)
    for now in (0, 3600):
        new_path(layout.state_snapshots, now=now).write_bytes(b"b" * 2048)
    assert [line.split()[:3] for line in run("--list", name=name).splitlines()[1:]] == [
        ["1970-01-01", "01:00:00", "2KiB"],
        ["1970-01-01", "00:00:00", "2KiB"],
    ]


def test_only_servers_have_state_snapshots(layout):
    with pytest.raises(UsageError, match="run this command on a server"):
        run()
    MachineIdentity(role="worker", node_name="m1", cluster_id="c1").save(layout.identity)
    with pytest.raises(UsageError, match="run this command on a server"):
        run("--list")


def test_other_users_are_told_to_be_root(layout, monkeypatch):
    def refuse(path):
        raise PermissionError(13, "Permission denied", str(path))

    monkeypatch.setattr(MachineIdentity, "load", refuse)
    with pytest.raises(UsageError, match="run this command as root"):
        run("--list")
