"""What `h9s upgrade` asks before it changes anything."""

from unittest.mock import MagicMock

import pytest
from click.testing import CliRunner

from h9s._pb.plans_pb2 import PlanResponse
from h9s.errors import UnavailableError
from h9s.machine.commands import upgrade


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
    machine = MagicMock(machine="m1")
    machine.install.return_value = machine.installed.return_value = machine.previous.return_value = "99.0"
    machine.client().__aenter__.return_value.plan.side_effect = [answer]
    monkeypatch.setattr(upgrade, "load_upgrade", lambda: machine)
    monkeypatch.setattr("h9s.programs.command_line._is_at_terminal", lambda: True)
    assert said in CliRunner().invoke(upgrade.command, arguments, input="n\n").stderr
    assert machine.switch.called == upgrades


@pytest.mark.parametrize("arguments", [["0.3.0"], ["--all", "0.3.0"]])
def test_no_machine_goes_back_further_than_the_previous_release(monkeypatch, arguments):
    machine = MagicMock(machine="m1")
    machine.client().__aenter__.return_value.plan.return_value = PlanResponse()
    machine.install.return_value = "0.3.0"
    monkeypatch.setattr(upgrade, "load_upgrade", lambda: machine)
    assert "too old to run beside this version" in str(
        CliRunner().invoke(upgrade.command, arguments).exception
    )
    assert not machine.switch.called
