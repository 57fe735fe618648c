"""A stack on two howbelets in the test's process, whose containers write to their volumes."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest

from h9s._pb.snapshot_groups_pb2 import SnapshotGroup
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.volumes import snapshot_groups, snapshots
from h9s.cli.stacks import waiting
from h9s.clock import SystemClock
from h9s.testing.fake_runtime import FakeRuntime
from tests.integration.controllers.control_plane import ControlPlane, control_plane
from tests.integration.controllers.stack_site import Site
from tests.integration.kubelet.snapshots.two_nodes import Node

COMPOSE = """
services:
  db:
    image: app:${DB:-1}
    restart: always
    volumes: [db:/data]
    deploy: {placement: {constraints: [node.hostname == n1]}}
  files:
    image: app:${FILES:-1}
    restart: always
    volumes: [files:/data]
    deploy: {placement: {constraints: [node.hostname == n2]}}
volumes: {db: , files: }
"""


class Programs(FakeRuntime):
    """Runs these images:

    - `app:N` raises the number in the file `schema` of each volume to N, and exits if it is higher. It then
      appends lines of a number and its image to the file `log`. The numbers count up across all nodes. Its
      last line, when it is stopped, ends with `bye`.
    - `broken:N` sets the schema to N, and exits with 3.
    - `task:CODE` exits with that code.
    """

    def __init__(self, numbers: Any) -> None:
        super().__init__(clock=SystemClock())
        self._numbers = numbers

    async def start_container(self, container_id: str) -> None:
        await super().start_container(container_id)
        name, _, tag = self.configs[container_id].image.partition(":")
        for folder in self._volumes(container_id):
            schema = folder / "schema"
            if name == "app" and schema.exists() and int(schema.read_text()) > int(tag):
                self.exit(container_id, 1)
                return
            schema.write_text(tag)
        if name != "app":
            self.exit(container_id, 3 if name == "broken" else int(tag))

    async def terminate_container(self, container_id: str) -> None:
        self._append(container_id, "bye")
        await super().terminate_container(container_id)

    def work(self) -> None:
        for container in self.running():
            if container.id not in self.paused:
                self._append(container.id, self.configs[container.id].image)

    def _append(self, container_id: str, text: str) -> None:
        for folder in self._volumes(container_id):
            with (folder / "log").open("a") as log:
                log.write(f"{next(self._numbers)} {text}\n")

    def _volumes(self, container_id: str) -> list[Path]:
        return [
            Path(it.host_path) for it in self.configs[container_id].mounts if it.container_path == "/data"
        ]


class Shop(Site):
    """The stack `shop`, by default with a service and a volume on each node."""

    def __init__(self, admin: Any, folder: Path, plane: ControlPlane) -> None:
        super().__init__(admin, folder, plane)
        self.until = plane.until
        self.nodes = {name: Node(plane, name, folder / name) for name in ("n1", "n2")}
        numbers = itertools.count()
        self.programs = {name: Programs(numbers) for name in self.nodes}
        for name, node in self.nodes.items():
            node.runtime = self.programs[name]
        self.write(COMPOSE)

    async def work(self) -> None:
        while True:
            for programs in self.programs.values():
                programs.work()
            await asyncio.sleep(0.005)

    def folder_of(self, claim: str) -> Path:
        name = self.plane.get(PersistentVolumeClaim, claim, "shop").spec.volume_name
        return Path(self.plane.get(PersistentVolume, name, "").spec.local.path)

    def schema(self, claim: str) -> str:
        return (self.folder_of(claim) / "schema").read_text()

    def log(self, claim: str) -> list[tuple[int, str]]:
        lines = (self.folder_of(claim) / "log").read_text().splitlines()
        return [(int(number), text) for number, text in map(str.split, lines)]

    def running(self) -> list[str]:
        """Return the images of the containers that run."""
        return sorted(each.configs[it.id].image for each in self.programs.values() for it in each.running())

    def kept(self) -> dict[str, str]:
        """Return the claims that keep replaced volumes, by the claims that had those."""
        claims = (each for each in self.plane.all(PersistentVolumeClaim) if each.status.phase == "Bound")
        origins = {it.metadata.annotations.get(snapshot_groups.KEPT_FROM): it.metadata.name for it in claims}
        return {origin: name for origin, name in origins.items() if origin}

    async def checkpoint(self, revision: int = 2) -> SnapshotGroup:
        """Return the checkpoint from before a revision, once nothing is being written for it."""

        def found() -> list[SnapshotGroup]:
            groups = (each for each in self.plane.all(SnapshotGroup) if snapshots.is_over(each))
            return [each for each in groups if each.spec.checkpoint.revision == revision]

        await self.until(found)
        return found()[0]

    async def saved_log(self, snapshot: str) -> list[tuple[int, str]]:
        await self.run(f"volume copy -n shop snapshot/{snapshot} copy-of-{snapshot}")
        await self.until(lambda: self.folder_of(f"copy-of-{snapshot}"))
        return self.log(f"copy-of-{snapshot}")


@pytest.fixture
async def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Shop]:
    monkeypatch.setattr(waiting, "SETTLE_SECONDS", 0.0)
    monkeypatch.setattr(waiting, "INTERVAL", 0.05)
    async with control_plane(nodes=0) as plane, AsyncExitStack() as stack:
        site = Shop(await stack.enter_async_context(plane.server.client()), tmp_path, plane)
        for node in site.nodes.values():
            await node.open(stack)
        await plane.until(lambda: plane.is_ready("n1") and plane.is_ready("n2"))
        plane.start("programs", site.work())
        stack.push_async_callback(plane.stop, "programs")
        yield site
