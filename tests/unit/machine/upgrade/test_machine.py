"""A machine's turn in an upgrade of all machines."""

from unittest.mock import AsyncMock, Mock

import pytest

from h9s._pb.cluster_pb2 import ClusterStatusResponse
from h9s.clock import SystemClock
from h9s.errors import RefusedError
from h9s.machine.upgrade import machine
from h9s.machine_parts.layout import Layout
from h9s.programs.progress import NoProgress


@pytest.fixture
def versions(monkeypatch):
    """The installed versions of a machine that runs 1.0, in a healthy cluster."""
    installed = Mock()
    installed.running.return_value, installed.remove_old.return_value = "1.0", []
    monkeypatch.setattr(machine, "InstalledVersions", Mock(return_value=installed))
    monkeypatch.setattr(machine, "check_majority", AsyncMock(return_value=(ClusterStatusResponse(), "")))
    monkeypatch.setattr("h9s.machine.upgrade.compatibility.ask", Mock())
    monkeypatch.setattr(machine.MachineUpgrade, "_restart", AsyncMock())
    return installed


async def take_turn(folder, require_lock):
    layout = Layout(state=folder, run=folder)
    upgrade = machine.MachineUpgrade(
        Mock(), Mock(), layout, installation=Mock(), progress=NoProgress(), clock=SystemClock()
    )
    await upgrade.take_turn(Mock(), "2.0", require_lock)


async def test_nothing_is_switched_once_the_lock_is_lost(versions, tmp_path):
    with pytest.raises(RefusedError, match="lost"):
        await take_turn(tmp_path, AsyncMock(side_effect=RefusedError("lost")))
    assert not versions.switch.called


async def test_a_machine_that_comes_back_with_the_old_version_does_not_count_as_upgraded(versions, tmp_path):
    with pytest.raises(RefusedError, match=r"switched to 1\.0 while it restarted with 2\.0"):
        await take_turn(tmp_path, AsyncMock())
    assert not versions.remove_old.called
