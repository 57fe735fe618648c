"""What `h9s upgrade` asks before it changes anything, and how it follows an upgrade of all machines."""

import asyncio
import hashlib
from unittest.mock import AsyncMock, MagicMock

import pytest
from click.testing import CliRunner

from h9s._pb.maintenance_pb2 import Maintenance
from h9s._pb.plans_pb2 import PlanResponse
from h9s.errors import UnavailableError
from h9s.machine.commands import upgrade
from h9s.machine.upgrade import all_machines, previous_release


@pytest.fixture(autouse=True)
def _no_other_upgrade(monkeypatch):
    monkeypatch.setattr(all_machines, "upgrade_in_progress", AsyncMock(return_value=None))
    monkeypatch.setattr(previous_release, "withdraw_order", AsyncMock(return_value=True))


def fake_machine():
    """Return a MachineUpgrade whose client is its attribute `cluster`."""
    machine = MagicMock(machine="m1", cluster=AsyncMock())
    machine.ask = lambda work: asyncio.run(work(machine.cluster))
    return machine


def plan_with(severity):
    plan = PlanResponse()
    plan.losses.add(nodes=["m1"]).findings.add(severity=severity, message="db suffers")
    return plan


@pytest.mark.parametrize(
    ("answer", "arguments", "said", "upgrades"),
    [
        (plan_with("Outage"), [], "If m1 does not come back", False),
        (plan_with("Outage"), ["--yes"], "db suffers", True),
        (plan_with("Outage"), ["--back"], "", True),
        (plan_with("Degraded"), [], "db suffers", True),
        (UnavailableError("no leader"), [], "no plan for the loss of a machine: no leader", True),
    ],
)
def test_a_person_is_asked_if_something_would_stop(monkeypatch, answer, arguments, said, upgrades):
    machine = fake_machine()
    machine.install.return_value = machine.installed.return_value = machine.previous.return_value = "99.0"
    machine.cluster.plan.side_effect = [answer]
    monkeypatch.setattr(upgrade, "load_upgrade", lambda: machine)
    monkeypatch.setattr("h9s.programs.command_line._is_at_terminal", lambda: True)
    assert said in CliRunner().invoke(upgrade.command, arguments, input="n\n").stderr
    assert machine.switch.called == upgrades


@pytest.mark.parametrize("arguments", [["0.3.0"], ["--all", "0.3.0"]])
def test_no_machine_goes_back_further_than_the_previous_release(monkeypatch, arguments):
    machine = fake_machine()
    machine.cluster.plan.return_value = PlanResponse()
    machine.install.return_value = "0.3.0"
    monkeypatch.setattr(upgrade, "load_upgrade", lambda: machine)
    assert "too old to run beside this version" in str(
        CliRunner().invoke(upgrade.command, arguments).exception
    )
    assert not machine.switch.called


@pytest.fixture
def in_progress(monkeypatch, tmp_path):
    """A server whose cluster is being upgraded to the wheel ./new.whl. It returns the server."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "new.whl").write_bytes(b"new")
    (tmp_path / "other.whl").write_bytes(b"other")
    request = Maintenance()
    request.metadata.name, request.status.phase = "upgrade-1", "Running"
    wheel = request.spec.wheel
    wheel.file, wheel.version, wheel.sha256 = "new.whl", "2.0", hashlib.sha256(b"new").hexdigest()
    ended = Maintenance()
    ended.status.phase, ended.status.message = "Succeeded", "upgraded m1"
    monkeypatch.setattr(all_machines, "upgrade_in_progress", AsyncMock(return_value=request))
    monkeypatch.setattr(all_machines, "watch_upgrade", AsyncMock(return_value=ended))
    machine = fake_machine()
    monkeypatch.setattr(upgrade, "load_upgrade", lambda: machine)
    return machine


@pytest.mark.parametrize("arguments", [["new.whl"], ["2.0"], []])
def test_the_same_command_follows_the_upgrade_in_progress(in_progress, arguments):
    result = CliRunner().invoke(upgrade.command, ["--all", *arguments])
    assert (result.exit_code, result.stdout) == (0, "Succeeded: upgraded m1\n")
    assert not in_progress.install.called


@pytest.mark.parametrize("arguments", [["other.whl"], ["2.1"], ["--back"]])
def test_another_version_is_refused_during_an_upgrade(in_progress, arguments):
    result = CliRunner().invoke(upgrade.command, ["--all", *arguments])
    assert "upgrade-1 is already upgrading all machines to new.whl" in str(result.exception)
    assert not in_progress.install.called


@pytest.mark.usefixtures("in_progress")
def test_ctrl_c_says_that_the_upgrade_goes_on_and_how_to_cancel_it(monkeypatch):
    monkeypatch.setattr(all_machines, "watch_upgrade", AsyncMock(side_effect=KeyboardInterrupt))
    said = CliRunner().invoke(upgrade.command, ["--all"]).stderr
    assert "The cluster continues the upgrade" in said
    assert "`h9s upgrade --cancel` stops it" in said


@pytest.mark.parametrize("arguments", [["--status", "--cancel"], ["--cancel", "2.0"], ["--status", "--back"]])
def test_status_and_cancel_take_no_version(arguments):
    assert "cannot be combined" in CliRunner().invoke(upgrade.command, arguments).stderr
