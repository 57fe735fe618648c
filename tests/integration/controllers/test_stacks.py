"""Deploys of a stack whose objects have the statuses that the real controllers write."""

from __future__ import annotations

import asyncio
import subprocess
import sys

import pytest

from tests.integration.controllers.control_plane import control_plane
from tests.releases import LAST_RELEASE, python_of
from tests.waiting import TIMEOUT_SECONDS

SHOP = """\
services:
  web:
    image: web:1
  db:
    image: db:1
    volumes: ["data:/data"]
volumes:
  data:
"""


@pytest.mark.parametrize("is_released", [False, True], ids=["this release", "the previous release"])
async def test_a_second_deploy_of_a_running_stack_changes_nothing(tmp_path, is_released):
    python = python_of(LAST_RELEASE) if is_released else (sys.executable,)
    config = tmp_path / "howbectl.yaml"

    def deploy():
        command = [*python, "-m", "h9s.cli", f"--config={config}", "stack", "deploy", "-c", "-", "shop"]
        done = subprocess.run(command, input=SHOP, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
        assert done.returncode == 0, done.stderr
        return done.stdout.splitlines()

    async with control_plane() as plane:
        plane.server.config().save(config)
        assert "deployment.apps/web created" in await asyncio.to_thread(deploy)
        again = await asyncio.to_thread(deploy)
    assert {line.split()[-1] for line in again} == {"unchanged", "up"}, again
