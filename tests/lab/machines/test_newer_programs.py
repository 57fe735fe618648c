"""The manual's three machines with the Docker, Python, HAProxy and restic of Debian's next release."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from functools import partial

import pytest

from cluster.lab.bare.four_machines import PORT, SERVERS, join_commands
from cluster.lab.bare.installation import install
from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.bare.lifecycle import temporary_bare_laboratory
from cluster.lab.bare.system import NEWER_SUITE
from tests.backup_targets import PASSWORD, quick_target
from tests.lab.events.python import await_repaired, replace_python, shell
from tests.lab.machines import notes
from tests.lab.machines.install_page import PAGE_ADDRESS, PAGE_IMAGE, commands_of_page
from tests.lab.machines.support import print_journals
from tests.waiting import block_until, expiring

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

REGISTRY = "h1:5000"
DAEMON = {"features": {"containerd-snapshotter": True}, "insecure-registries": [REGISTRY]}
NEW_STORE = (
    f"mkdir -p /etc/docker; echo '{json.dumps(DAEMON)}' >/etc/docker/daemon.json; systemctl restart docker"
)
PUBLISH = f"""
echo '{{version: 0.1, storage: {{filesystem: {{rootdirectory: /srv/images}}}}, http: {{addr: ":5000"}}}}' \
  >/srv/registry.yml
systemd-run --setenv=OTEL_TRACES_EXPORTER=none docker-registry serve /srv/registry.yml
docker load --input /srv/images.tar
curl --silent --retry 9 --retry-connrefused {REGISTRY}/v2/
docker tag nginx {REGISTRY}/{PAGE_IMAGE}; docker push {REGISTRY}/{PAGE_IMAGE}
docker rmi nginx {REGISTRY}/{PAGE_IMAGE}
"""


@pytest.fixture(scope="module")
def lab() -> Iterator[BareLaboratory]:
    with temporary_bare_laboratory(hosts=3, suite=NEWER_SUITE) as lab:
        try:
            # The new store begins empty.
            shell(lab, "h1", "docker save --output /srv/images.tar nginx busybox")
            for name in SERVERS:
                shell(lab, name, NEW_STORE)
            shell(lab, "h1", PUBLISH)
            install(lab, SERVERS)
            found, _, deploy, expose, _ = commands_of_page()
            found = found.replace(PAGE_ADDRESS, lab.topology.free_address)
            join, _ = join_commands(shell(lab, "h1", f"{found} --ingress"))
            for name in SERVERS[1:]:
                shell(lab, name, join)
            shell(lab, "h2", f"{deploy.replace(PAGE_IMAGE, f'{REGISTRY}/{PAGE_IMAGE}')}; {expose}")
            shell(lab, "h2", "howbectl create ingress web --rule='web.test/*=web:80'")
            yield lab
        finally:
            print_journals(lab)


def await_web(lab: BareLaboratory) -> None:
    """Wait for an answer at the virtual address, through the node port and through the Ingress."""
    for port in (PORT, 80):
        ask = f"curl -fs -m {expiring(2)} -H 'Host: web.test' {lab.topology.free_address}:{port} || true"
        block_until(partial(lab.neighbour.run, ["sh", "-c", ask]))


def test_the_programs_are_the_newer_ones(lab: BareLaboratory):
    oldest = {"dockerd -v": (28, 0), "python3 -V": (3, 14), "haproxy -v": (3, 2), "restic version": (0, 19)}
    for command, version in oldest.items():
        assert tuple(map(int, re.findall(r"\d+", shell(lab, "h1", command))[:2])) >= version
    assert "io.containerd.snapshotter" in shell(lab, "h1", "docker info")


def test_a_pulled_image_serves_and_nothing_is_wrong(lab: BareLaboratory):
    shell(lab, "h1", "howbectl rollout status deployment/web")
    await_web(lab)
    for name in SERVERS:
        await_repaired(lab, name)
        assert not re.findall(r".*(?:Traceback|\wWarning:).*", shell(lab, name, "journalctl -u h9s"))


def test_a_loaded_image_runs_elsewhere_and_its_volume_returns_from_a_backup(lab: BareLaboratory):
    run = partial(shell, lab, "h1")
    run(f"howbectl cordon h1 {notes.LOAD_IMAGE}")
    lab.run("h1", "howbectl", "apply", "-f", "-", text=notes.MANIFESTS.replace(str(PORT), str(PORT + 1)))
    run(f"{notes.WRITE} howbectl uncordon h1")
    quick_target(lab.layout.wheels_dir / "target")
    for name in SERVERS:
        # All hosts share this folder, as they would one of a NAS.
        shell(
            lab, name, "mkdir /mnt/nas; mount -B /mnt/wheels/target /mnt/nas; mount -Bo remount,rw /mnt/nas"
        )
    lab.run("h1", "tee", "/root/pw", text=PASSWORD)
    run("howbectl backup target add nas /mnt/nas --password-file /root/pw --trial-days 0 --schedule never")
    run("howbectl backup create monday; howbectl exec deployment/notes -- rm /www/claim/note")
    run("howbectl backup restore monday --claim notes --replace")
    assert notes.await_answer(lab, "h1", PORT + 1) == notes.WHOLE


def test_the_application_outlives_the_machine_with_the_virtual_address(lab: BareLaboratory):
    (holder,) = (each for each in SERVERS if f" {lab.topology.free_address}/" in shell(lab, each, "ip a"))
    lab.lose_power(holder)
    await_web(lab)
    lab.start_host(holder)
    await_repaired(lab, holder)


def test_the_advised_command_repairs_a_replaced_python(lab: BareLaboratory):
    replace_python(lab, "h2")
    await_web(lab)


@pytest.mark.parametrize("then", ["true", "systemctl restart h9s"], ids=["running", "starting"])
def test_the_service_repairs_a_replaced_python_by_itself(lab: BareLaboratory, then: str):
    containers = shell(lab, "h3", "docker ps --quiet").split()
    shell(lab, "h3", f"ln -sf /usr/bin/python3.10 /opt/h9s/current/bin/python; {then}")
    await_repaired(lab, "h3")
    assert {*containers} <= {*shell(lab, "h3", "docker ps --quiet").split()}
