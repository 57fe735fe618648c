"""Deploys of a stack whose objects have the statuses that the real controllers write."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys

import pytest

from h9s._pb.networking_pb2 import Ingress
from h9s.api.ingress.routing.annotations import annotations_of
from tests.builders.stacks import traefik_stack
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


def routed(entry_points):
    labels = {
        "traefik.http.routers.web.rule": f"Host(`{entry_points}.test`)",
        "traefik.http.routers.web.entrypoints": entry_points,
    }
    return {"web": {"image": "web:1", "expose": [80], "labels": labels}}


async def test_routes_are_held_and_released_when_both_releases_deploy(tmp_path):
    old, new = python_of(LAST_RELEASE), (sys.executable,)
    config = tmp_path / "howbectl.yaml"

    async def howbectl(python, line, stdin=""):
        command = [*python, "-m", "h9s.cli", f"--config={config}", *line.split()]
        return await asyncio.to_thread(
            subprocess.run, command, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_SECONDS
        )

    async def deploy(python, stack, services, options="-d"):
        """Return the objects that the deploy has changed."""
        done = await howbectl(
            python, f"stack deploy {options} -c - {stack}", json.dumps({"services": services})
        )
        assert done.returncode == 0, done.stderr
        return {line.split()[0] for line in done.stdout.splitlines() if not line.endswith(" unchanged")}

    def closed():
        ingresses = plane.all(Ingress)
        return {each.metadata.namespace for each in ingresses if annotations_of(each).backend.denied}

    async with control_plane() as plane:
        plane.server.config().save(config)
        await deploy(old, "old", routed("web"))
        await deploy(old, "elsewhere", routed("websecure"))
        await deploy(new, "new", routed("web"), options="")
        # The releases differ only in the pods.
        assert await deploy(old, "new", routed("web")) == {"deployment.apps/web"}

        await deploy(old, "edge", traefik_stack("office"))
        await plane.until(lambda: closed() == {"old", "new"})
        assert await deploy(old, "edge", traefik_stack("office")) == set()
        assert await deploy(new, "elsewhere", routed("websecure")) == {"deployment.apps/web"}
        assert closed() == {"old", "new"}
        said = (await howbectl(new, "why stack/new")).stdout
        assert "howbectl stack redeploy new -n new" in " ".join(said.split())

        await deploy(old, "old", routed("web"))
        await plane.until(lambda: closed() == {"new"})
        await deploy(old, "edge", traefik_stack())
        await plane.until(lambda: not closed())
