from unittest.mock import AsyncMock

import pytest

from h9s.clock import SystemClock
from h9s.errors import RefusedError, TimeoutExpiredError
from h9s.machine import systemd
from h9s.machine.identity import SERVER, MachineIdentity
from h9s.machine.installation import Installation
from h9s.machine.uninstall import Uninstallation
from h9s.machine_parts.kubeconfigs.user_context import UserContext
from h9s.machine_parts.layout import Layout
from h9s.programs.progress import NoProgress
from tests.unit.local_cluster.kubeconfigs import ADDRESS, ADMIN, THEIRS


def test_the_shutdown_service_stops_only_without_its_command(tmp_path, monkeypatch):
    called = []
    monkeypatch.setattr(systemd, "systemctl", lambda *words: called.append(words))
    for name in (systemd.SERVICE, systemd.SHUTDOWN_SERVICE):
        (tmp_path / name).touch()
    systemd.uninstall(tmp_path)
    assert list(tmp_path.iterdir()) == []
    assert [words[0] for words in called] == ["disable", "stop", "daemon-reload", "stop", "reset-failed"]
    assert called[-2] == ("stop", "h9s-shutdown.service*")


@pytest.mark.parametrize("others", [THEIRS, None], ids=["with other entries", "without"])
def test_only_other_entries_of_the_servers_kubeconfig_stay(tmp_path, monkeypatch, others):
    monkeypatch.setattr(systemd, "uninstall", lambda: None)
    for step in ("_remove_replica", "_delete_node"):
        monkeypatch.setattr(Uninstallation, step, AsyncMock(return_value="done"))
    layout = Layout(tmp_path / "etc", tmp_path / "state", tmp_path / "run")
    layout.etc.mkdir()
    layout.token.touch()
    if others:
        layout.kubeconfig.write_text(others)
    UserContext(layout.etc).write_own(layout.kubeconfig, ADMIN, ADDRESS, name="h9s")
    installation = Installation(tmp_path / "opt", tmp_path / "bin")
    uninstallation = Uninstallation(
        layout, installation=installation, progress=NoProgress(), clock=SystemClock()
    )
    uninstallation.run(MachineIdentity(SERVER, "one", "cluster"), force=False)
    assert sorted(tmp_path.rglob("*")) == ([layout.etc, layout.kubeconfig] if others else [])
    assert others is None or layout.kubeconfig.read_text() == others


def test_a_stopped_server_says_why_it_cannot_leave(tmp_path, monkeypatch):
    client = AsyncMock()
    client.__aenter__.return_value.cluster_status.side_effect = TimeoutExpiredError("no answer")
    client.__aexit__.return_value = False
    monkeypatch.setattr(Uninstallation, "_open_client", lambda _: client)
    uninstallation = Uninstallation(
        Layout(tmp_path / "etc", tmp_path / "state", tmp_path / "run"),
        installation=Installation(tmp_path / "opt", tmp_path / "bin"),
        progress=NoProgress(),
        clock=SystemClock(),
    )
    with pytest.raises(RefusedError, match=r"nothing was removed: .* h9s is not running here .*--force"):
        uninstallation.run(MachineIdentity(SERVER, "one", "cluster"), force=False)
