"""A control plane, a folder with a stack's files, and the howbectl of this release and of the last one."""

from __future__ import annotations

import asyncio
import json
import os
import shlex
import subprocess
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from h9s._pb.core_pb2 import Pod
from h9s._pb.stack_history_pb2 import StackHistory
from h9s.api.stacks.stack_history import differences
from h9s.cli.root import howbectl
from h9s.client import Client
from h9s.stacks.history import storage
from h9s.stacks.members import Stack, read_members, service_of
from tests.integration.commands import run_command
from tests.integration.controllers.control_plane import control_plane
from tests.releases import LAST_RELEASE, python_of
from tests.waiting import TIMEOUT_SECONDS


class Site:
    """Commands run as the administrator unless they name a `user`. The stack is called `shop`."""

    def __init__(self, admin: Client, folder: Path, plane: Any = None) -> None:
        self.admin, self.folder, self.plane = admin, folder, plane
        #: The variables of the user's shell.
        self.shell: dict[str, str] = {}
        (folder / "shop").mkdir()
        admin.config.save(folder / "root.yaml")

    def write(self, compose: str, **variables: str) -> None:
        """Write the stack's Compose file and its `.env`."""
        (self.folder / "shop/compose.yaml").write_text(compose)
        (self.folder / "shop/.env").write_text("".join(f"{k}={v}\n" for k, v in variables.items()))

    async def attempt(self, line: str, *, user: str = "root", released: bool = False) -> tuple[int, str]:
        """Return a command's exit code, and its output and errors. `released` runs it with 0.4.0."""
        arguments = [f"--config={self.folder}/{user}.yaml", *shlex.split(line)]
        if not released:
            return await run_command(howbectl, *arguments, environment=self.shell)
        done = await asyncio.to_thread(
            subprocess.run,
            [*python_of(LAST_RELEASE), "-m", "h9s.cli", *arguments],
            env=os.environ | self.shell,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=TIMEOUT_SECONDS,
        )
        return done.returncode, done.stdout

    async def run(self, line: str, **how: Any) -> str:
        """Return the output of a command that must succeed."""
        code, said = await self.attempt(line, **how)
        assert code == 0, said
        return said

    async def refusal(self, line: str, **how: Any) -> str:
        """Return the output of a command that must fail."""
        code, said = await self.attempt(line, **how)
        assert code != 0, said
        return said

    def deploy_line(self, options: str = "") -> str:
        return f"stack deploy {options} -c {self.folder}/shop/compose.yaml shop"

    async def deploy(self, options: str = "", **how: Any) -> str:
        return await self.run(self.deploy_line(options), **how)

    async def apply(self, manifests: str | Mapping[str, object]) -> str:
        file = self.folder / "manifests.yaml"
        file.write_text(manifests if isinstance(manifests, str) else json.dumps(manifests))
        return await self.run(f"apply -f {file}")

    async def add_user(self, name: str, role: str, namespace: str = "shop") -> None:
        """Create a user who has a ClusterRole in one namespace."""
        async with await self.plane.server.user(self.admin, name) as client:
            client.config.save(self.folder / f"{name}.yaml")
        await self.run(f"create rolebinding {name} --clusterrole={role} --user={name} -n {namespace}")

    async def history(self, namespace: str = "shop") -> StackHistory:
        return (await storage.read_history(self.admin, Stack("shop", namespace))).record

    async def numbers(self, namespace: str = "shop") -> list[int]:
        return [each.number for each in (await self.history(namespace)).revisions]

    async def stored(self, variable: str, namespace: str = "shop") -> dict[int, str]:
        """Return the value that each revision has stored for a variable."""
        values = {}
        for revision in (await self.history(namespace)).revisions:
            content = await storage.read_content(self.admin, Stack("shop", namespace), revision)
            values[revision.number] = content.variables[variable].value.decode()
        return values

    async def gap(self, namespace: str = "shop") -> list[str]:
        members = await read_members(self.admin, Stack("shop", namespace))
        return [str(each) for each in differences(await self.history(namespace), members)]

    async def templates(self, namespace: str = "shop") -> dict[str, tuple[str, object]]:
        """Return the uid and the pod template of each workload, by its service. Pods stay while both do."""
        members: list[Any] = await read_members(self.admin, Stack("shop", namespace))
        workloads = [each for each in members if hasattr(getattr(each, "spec", None), "template")]
        workloads.sort(key=lambda each: int(each.metadata.resource_version))
        return {service_of(each): (each.metadata.uid, each.spec.template) for each in workloads}

    async def versions(self, namespace: str = "shop") -> dict[str, int]:
        """Return the generation of each of the stack's objects, by its uid."""
        members = await read_members(self.admin, Stack("shop", namespace))
        return {each.metadata.uid: each.metadata.generation for each in members}

    async def pods(self) -> set[str]:
        return {each.metadata.uid for each in (await self.admin.list(Pod, "shop")).items}


@asynccontextmanager
async def stack_site(folder: Path, **apiserver: Any) -> AsyncIterator[Site]:
    """Run a cluster with one node, on which pods of the image `job:1` complete."""
    async with control_plane(nodes=1, **apiserver) as plane, plane.server.client() as admin:
        plane.howbelets["n1"].ending["job:1"] = 0
        yield Site(admin, folder, plane)
