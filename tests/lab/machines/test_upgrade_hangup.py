"""`h9s upgrade --all` loses its connection, and a machine is then rolled back and rebooted."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from cluster.lab.bare.four_machines import form_cluster, provide_version
from cluster.lab.bare.installation import install_everywhere
from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.bare.lifecycle import temporary_bare_laboratory
from cluster.slowness import scaled
from h9s import __version__
from tests.lab.events.identity import advised
from tests.lab.machines.support import print_journals
from tests.lab.machines.upgrades import NEW_VERSION, install_release, running_versions
from tests.releases import LAST_RELEASE
from tests.waiting import block_until

pytestmark = pytest.mark.timeout(1200)

UPGRADE_SECONDS = scaled(300)


@pytest.fixture
def lab(request: pytest.FixtureRequest) -> Iterator[BareLaboratory]:
    failed = request.session.testsfailed
    with temporary_bare_laboratory(hosts=4) as lab:
        yield lab
        if request.session.testsfailed > failed:
            print_journals(lab)


def shell(lab: BareLaboratory, name: str, script: str) -> str:
    """Return the output and the errors of a script, without the line breaks of `why` and `doctor`."""
    said = lab.run(name, "sh", "-ec", f"exec 2>&1; {script}", timeout=UPGRADE_SECONDS)
    print(f"{name}# {script}\n{said}")
    assert "Traceback" not in said
    return " ".join(said.split())


def start_command(lab: BareLaboratory, unit: str, command: str, *, until: str) -> None:
    """Start a command on h1, and wait until it has printed a text."""
    shell(lab, "h1", f"touch /srv/{unit}; systemd-run -u {unit} sh -c 'exec {command} >/srv/{unit} 2>&1'")

    def has_printed() -> bool:
        is_running = "=active" in lab.run("h1", "systemctl", "show", "--property=ActiveState", unit)
        said = lab.run("h1", "cat", f"/srv/{unit}")
        assert is_running or until in said, said
        return until in said

    block_until(has_printed, seconds=UPGRADE_SECONDS)


def end_command(lab: BareLaboratory, unit: str, signal: str) -> str:
    """Send a signal to that command, and return all that it has printed."""
    shell(lab, "h1", f"systemctl kill --kill-whom=main --signal={signal} {unit}")
    block_until(lambda: "=active" not in lab.run("h1", "systemctl", "show", "--property=ActiveState", unit))
    return shell(lab, "h1", f"cat /srv/{unit}")


def stored_parts(lab: BareLaboratory) -> list[str]:
    names = lab.run("h1", "howbectl", "get", "configmaps", "-n", "h9s-system", "-o", "name").split()
    return [name for name in names if "h9s-upgrade" in name]


def roll_back_and_reboot(lab: BareLaboratory, name: str) -> None:
    """Return when the machine's controller, which would start an upgrade, has answered a Maintenance."""
    shell(lab, name, "h9s upgrade --back")
    lab.stop_host(name)
    lab.start_host(name)
    ask = f"howbectl cluster reboot --if-required --yes {name} || true"
    block_until(lambda: "no machine needs a reboot" in shell(lab, name, ask), seconds=UPGRADE_SECONDS)
    assert "upgrade" not in lab.run(name, "ps", "axww")


def test_the_cluster_finishes_an_upgrade_by_itself_and_a_reboot_keeps_a_rollback(lab: BareLaboratory):
    install_everywhere(lab)
    wheel = provide_version(lab.layout.wheels_dir, NEW_VERSION)
    form_cluster(lab)
    command = f"h9s upgrade --all --yes {wheel}"

    start_command(lab, "first", command, until="is installing")
    end_command(lab, "first", "HUP")
    start_command(lab, "second", command, until="waiting:")
    said = end_command(lab, "second", "INT")
    assert "Following upgrade-" in said
    assert "The cluster continues the upgrade" in said
    block_until(lambda: not stored_parts(lab), seconds=UPGRADE_SECONDS)
    assert running_versions(lab) == [NEW_VERSION] * 4
    assert "Succeeded: upgraded" in shell(lab, "h3", advised(said, "h9s upgrade --status"))
    assert len(json.loads(lab.run("h1", "howbectl", "get", "maintenances", "-o", "json"))["items"]) == 1

    roll_back_and_reboot(lab, "h2")
    assert running_versions(lab) == [NEW_VERSION, __version__, NEW_VERSION, NEW_VERSION]

    advice = rf"run `(h9s upgrade --all {NEW_VERSION})` on (h[13])"
    assert re.search(advice, shell(lab, "h1", "howbectl why -A || true"))
    (finish, server), *_ = re.findall(advice, shell(lab, "h2", "h9s doctor || true"))
    shell(lab, server, finish)
    assert running_versions(lab) == [NEW_VERSION] * 4


def test_the_order_of_a_killed_command_of_the_previous_version_does_not_undo_a_rollback(
    lab: BareLaboratory, tmp_path: Path
):
    install_release(lab, LAST_RELEASE, tmp_path)
    wheel = provide_version(lab.layout.wheels_dir, NEW_VERSION)
    form_cluster(lab)

    start_command(lab, "old", f"h9s upgrade --all --yes {wheel}", until="its upgrade to finish")
    end_command(lab, "old", "HUP")
    first = shell(lab, "h1", "howbectl get configmap -n h9s-system h9s-upgrade -o jsonpath={.data.machine}")
    answers = "howbectl get events -n h9s-system -o jsonpath={.items[*].reason}"
    block_until(lambda: "Upgraded" in lab.run("h1", *answers.split()), seconds=UPGRADE_SECONDS)
    assert running_versions(lab).count(NEW_VERSION) == 1

    roll_back_and_reboot(lab, first)
    assert (running_versions(lab), stored_parts(lab)) == ([LAST_RELEASE.version] * 4, [])

    # The command of this version also upgrades machines that know no Maintenance for that.
    shell(lab, "h1", f"/opt/h9s/{NEW_VERSION}/bin/h9s upgrade --all --yes {NEW_VERSION}")
    assert (running_versions(lab), stored_parts(lab)) == ([NEW_VERSION] * 4, [])
