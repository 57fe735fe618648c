"""A restored copy of a stack is kept from its original, on Docker with the pod network."""

from __future__ import annotations

import asyncio
import os

import pytest

from tests.backup_programs import system_program
from tests.backup_targets import PASSWORD, quick_target
from tests.e2e.backup_site import Site
from tests.e2e.stack_project import BUSYBOX
from tests.e2e.stack_project import project as project
from tests.waiting import block_until

pytestmark = pytest.mark.docker

OPEN_POLICY = """
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: open}
spec: {podSelector: {}, policyTypes: [Egress], egress: [{}]}
"""


@pytest.mark.skipif(os.geteuid() != 0, reason="only root enforces network policies")
async def test_a_restored_copy_reaches_its_original_only_if_told(project, docker_cluster, tmp_path):
    system_program("restic")
    name, copy = project.name, f"{project.name}-copy"
    await project.up(
        db=f"image: {BUSYBOX}, environment: [DB=db.{name}], entrypoint: [sh, -c, 'httpd -f -h /etc']"
    )
    site = Site(docker_cluster)
    site.namespace = name
    (tmp_path / "pw").write_text(PASSWORD)

    def reaches(host):
        done = site.run(f"exec -n {copy} deployment/db -- timeout 2 wget -qO- http://{host}/passwd")
        return done.exit_code == 0

    def rehearse() -> None:
        site.ok("apply -f -", stdin=OPEN_POLICY)
        target = quick_target(tmp_path / "target")
        site.ok(
            f"backup target add away {target} --password-file {tmp_path}/pw --trial-days 0 --schedule never"
        )
        site.ok("backup create b")
        plan = site.ok(f"backup restore b --as {copy}")
        assert f"deployment.apps/db names the namespace {name} in " in plan
        assert "cannot enforce" not in plan
        block_until(lambda: reaches(f"db.{copy}"))
        assert not reaches(f"db.{name}")
        site.ok(f"backup restore b --as {copy} --replace --reach {name}")
        block_until(lambda: reaches(f"db.{name}"))

    try:
        await asyncio.to_thread(rehearse)
    finally:
        for command in ("backup target rm away", f"delete namespace {copy} --wait=false"):
            await project.howbectl.run(*command.split())
