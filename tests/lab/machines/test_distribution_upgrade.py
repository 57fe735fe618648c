"""apt upgrades a server from Debian 12 to 13, and so replaces Python 3.11 with 3.13."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.bare.lifecycle import temporary_bare_laboratory
from cluster.lab.bare.system import FULL_UPGRADE, OLDER_SUITE, SUITE, provide_upgrade
from cluster.lab.bare.wheels import provide_wheels
from cluster.lab.machines import pipe_through, run_here
from tests.conftest import ROOT
from tests.lab.events.python import advised, await_repaired, shell
from tests.lab.machines import notes
from tests.lab.machines.objects import wait_for
from tests.lab.machines.support import print_journals
from tests.releases import LAST_RELEASE
from tests.waiting import block_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

HOST = "h1"
APT = "DEBIAN_FRONTEND=noninteractive apt-get --yes -o Dpkg::Options::=--force-confold"
UPGRADE = f"""
sed -i s/{OLDER_SUITE}/{SUITE}/ /etc/apt/sources.list
cp -a /mnt/wheels/apt/lists /var/lib/apt; cp -a /mnt/wheels/apt/archives /var/cache/apt
{APT} --no-download {FULL_UPGRADE}
"""
WITNESS = {
    "terminationGracePeriodSeconds": 3,
    "volumes": [{"name": "srv", "hostPath": {"path": "/srv"}}],
    "containers": [
        {
            "name": "main",
            "image": notes.IMAGE,
            "command": ["sleep", "86400"],
            "lifecycle": {"preStop": {"exec": {"command": ["touch", "/srv/stopped"]}}},
            "volumeMounts": [{"name": "srv", "mountPath": "/srv"}],
        }
    ],
}


@pytest.fixture
def lab() -> Iterator[BareLaboratory]:
    packages = provide_upgrade()
    with temporary_bare_laboratory(hosts=1, suite=OLDER_SUITE) as lab:
        run_here(["cp", "--archive", str(packages), str(lab.layout.wheels_dir / "apt")])
        yield lab
        print_journals(lab)


def test_a_server_without_internet_comes_through_the_upgrade(lab: BareLaboratory, tmp_path: Path):
    run = partial(shell, lab, HOST)
    source = subprocess.check_output(["git", "archive", LAST_RELEASE.commit], cwd=ROOT)
    pipe_through(["tar", "--extract", f"--directory={tmp_path}"], source)
    released = provide_wheels(lab.layout, source=tmp_path, folder="released", suite=OLDER_SUITE)
    run(f"PYTHONPATH={released} python3 -m h9s.machine.installation; h9s server --install")
    run(f"h9s upgrade {provide_wheels(lab.layout)}; h9s repair --add setuptools {notes.LOAD_IMAGE}")
    witness = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "witness"}, "spec": WITNESS}
    lab.run(HOST, "howbectl", "apply", "-f", "-", text=f"{notes.MANIFESTS}---\n{json.dumps(witness)}")
    run(notes.WRITE)
    # From here on, pip finds nothing by itself.
    run("sed -i /find-links/d /etc/pip.conf")

    run(UPGRADE)
    assert run("cat /etc/debian_version").startswith("13")
    assert advised(await_repaired(lab, HOST)) == "h9s repair"
    wait_for(lab, HOST, "condition=Ready", "pod/witness")

    run(f"{APT} purge python3.11-minimal libpython3.11-minimal")
    for program in ("h9s doctor", "h9s status", "howbelet", "runuser -u nobody howbectl get pods"):
        said = run(f"! {program} 2>&1")
        assert "for Python 3.11, which this system has replaced with 3.13" in said
    assert "--find-links" in run(f"! {advised(said)} 2>&1")
    assert notes.await_answer(lab, HOST)

    run("rm -f /srv/stopped")
    lab.power_off(HOST)
    lab.start_host(HOST)
    run("test -e /srv/stopped")
    block_until(lambda: "will be retried in 15 s" in lab.journal(HOST, "--unit=h9s", "--boot"))
    run(f"{advised(said)} --find-links /mnt/wheels")
    assert re.search(r"ok +python +3\.13", await_repaired(lab, HOST))
    assert run("systemctl show -P NRestarts h9s") == "0\n"
    assert notes.await_answer(lab, HOST) == notes.WHOLE
    run("/opt/h9s/current/bin/python -c 'import setuptools'; runuser -u nobody -- howbectl --help")
