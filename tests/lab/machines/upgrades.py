"""Installs a release on bare hosts, and tells which version they run."""

from __future__ import annotations

from pathlib import Path

from cluster.lab.bare.installation import install
from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.bare.wheels import provide_wheels
from cluster.lab.lifecycle import lock_laboratories
from tests.releases import LAST_RELEASE, Release, release_of, unpack_release

#: A checkout keeps the number of the last release, so the hosts get it under other numbers.
NEW_VERSION, BROKEN_VERSION = "99.0", "99.1"


def install_release(lab: BareLaboratory, release: Release, scratch: Path) -> None:
    """Install a release, from the project's history, on all hosts."""
    unpack_release(release.commit, scratch)
    if release == release_of("0.2.0"):
        # It now and then empties the list of servers of one that joins, which ends `--install` before there
        # is anything to upgrade. It gets the one condition that mends this.
        updater = scratch / "h9s/machine/controller/admin_config.py"
        before, after = updater.read_text().split("if status.leader_id:")
        updater.write_text(f"{before}if status.leader_id and members:{after}")
    with lock_laboratories():
        wheel = provide_wheels(lab.layout, source=scratch, folder="released")
    install(lab, lab.topology.hosts, wheel)


def provide_last_release(lab: BareLaboratory, scratch: Path) -> str:
    """Give the hosts the wheel of the last release, and return its path there."""
    scratch.mkdir()
    unpack_release(LAST_RELEASE.commit, scratch)
    with lock_laboratories():
        return provide_wheels(lab.layout, source=scratch, folder="last-release")


def running_versions(lab: BareLaboratory) -> list[str]:
    """Return the version of the supervisor on each host."""
    script = "import json; print(json.load(open('/run/h9s/supervisor.json'))['version'])"
    return [lab.run(name, "python3", "-c", script).strip() for name in lab.topology.hosts]
