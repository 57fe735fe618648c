from __future__ import annotations

from collections.abc import Hashable
from itertools import combinations_with_replacement
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from h9s.machine.controller.firewall_updater import FirewallUpdater
from h9s.machine.firewall.firewall import Applied, Firewall, FirewallError
from h9s.machine.firewall.firewalld import Firewalld
from h9s.machine.firewall.needs import Machine, Needs, Opening
from h9s.machine.firewall.ufw import Ufw
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import MachineSettings

ONE, OTHER = Needs(forwarded="10.1.0.0/16"), Needs(forwarded="10.2.0.0/16")


class RecordingFirewall:
    """A firewall that notes what it gets, and a clock."""

    name = "ufw"

    def __init__(self, folder: Path, real: Firewall | None = None) -> None:
        self.now = 0.0
        self.state: Hashable | None = None
        self.problem = ""
        self.applied: list[Needs] = []
        client: Any = SimpleNamespace(clock=SimpleNamespace(monotonic=lambda: self.now))
        firewall: Any = real or self
        machine = Machine("h1", True, MachineSettings(node_name="h1"))
        self.updater = FirewallUpdater(
            client, Layout(run=folder), machine=lambda: machine, installed=lambda: [firewall]
        )

    def stamp(self) -> Hashable | None:
        return self.state

    async def apply(self, needs: Needs) -> Applied:
        self.applied.append(needs)
        if self.problem:
            raise FirewallError(self.problem)
        return Applied(needs)


async def test_a_firewall_is_asked_only_when_it_is_on_and_something_has_changed(tmp_path: Path) -> None:
    world = RecordingFirewall(tmp_path)
    for state, needs in ((None, ONE), (1, ONE), (1, ONE), (1, OTHER), (1, OTHER), (2, OTHER)):
        world.state = state
        await world.updater.update(needs)
    assert world.applied == [ONE, OTHER, OTHER]


async def test_a_failure_is_logged_once_and_tried_again_later(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    world = RecordingFirewall(tmp_path)
    world.state, world.problem = 1, "it is broken"
    for world.now in (0, 1, 11):
        await world.updater.update(ONE)
    assert len(world.applied) == 2
    assert caplog.messages == ["ufw may block the cluster: it is broken"]


WITHOUT_RULE = "h9s-forward\nh9s-input\n  rich rules:\n"
WITH_RULE = f'{WITHOUT_RULE}\trule port port="7400" protocol="tcp" accept'
#: What each listing shows: at first, and after each of the administrator's commands from the manual.
RESTRICTING = {
    "show added": [
        "ufw allow 7400/tcp comment 'h9s'",
        "ufw allow 7400/tcp comment 'h9s'\nufw allow from 198.51.100.0/24 to any port 7400 proto tcp",
        *2 * ["ufw allow from 198.51.100.0/24 to any port 7400 proto tcp"],
    ],
    "--permanent --list-all-zones": ["work", *3 * ["work\n  sources: 198.51.100.0/24\n  ports: 7400/tcp"]],
    "--permanent --list-all-policies": [WITH_RULE, WITH_RULE, WITHOUT_RULE, WITHOUT_RULE],
    "--list-all-policies": [WITH_RULE, WITH_RULE, WITH_RULE, WITHOUT_RULE],
}


@pytest.mark.parametrize("kind", [Ufw, Firewalld])
@pytest.mark.parametrize("moments", list(combinations_with_replacement(range(4), 3)), ids=str)
async def test_a_port_that_is_restricted_during_an_update_is_never_opened_again(tmp_path, kind, moments):
    """`moments` says after how many listings each of the administrator's three commands runs."""
    listings, changes = 0, []

    async def run(words):
        nonlocal listings
        line = " ".join(words[1:])
        if line not in RESTRICTING:
            changes.append(line)
            return ""
        listings += 1
        return RESTRICTING[line][sum(moment < listings for moment in moments)]

    firewall = kind(run)
    world = RecordingFirewall(tmp_path, firewall)
    firewall.stamp = world.stamp
    for world.state in range(4):
        await world.updater.update(Needs((Opening("APIs", "tcp", (7400,)),), members=("192.0.2.2",)))
    added = [each for each in changes if "--remove" not in each]
    assert added
    assert [each for each in added if "192.0.2.2" not in each] == []
