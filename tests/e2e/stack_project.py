"""A Compose project that a test deploys as a stack on the cluster with Docker."""

from __future__ import annotations

import uuid
from pathlib import Path

import pytest

from cluster.images.published import own_name
from tests.e2e.support import Done, ForkedHowbectl, Howbectl
from tests.waiting import TIMEOUT_SECONDS

BUSYBOX = own_name("busybox")
SLEEPS = "pull_policy: never, stop_grace_period: 0s, command: sleep 9999"


class Project:
    """A stack whose Compose file a test writes and deploys. Its services only sleep."""

    def __init__(self, howbectl: Howbectl, folder: Path, name: str) -> None:
        self.howbectl, self.folder, self.name = howbectl, folder, name

    async def deploy(self, *options: str, **services: str) -> Done:
        lines = (f"  {name}: {{{SLEEPS}, {keys}}}\n" for name, keys in services.items())
        file = self.folder / "compose.yaml"
        file.write_text("services:\n" + "".join(lines))
        command = (
            "stack",
            "deploy",
            "-c",
            str(file),
            f"--timeout={TIMEOUT_SECONDS:.0f}s",
            *options,
            self.name,
        )
        return await self.howbectl.run(*command, timeout=3 * TIMEOUT_SECONDS)

    async def up(self, *options: str, **services: str) -> str:
        done = await self.deploy(*options, **services)
        assert done.code == 0, done.out + done.err
        return str(done.err)

    async def shell(self, service: str, script: str) -> str:
        return await self.howbectl.ok(
            "exec", "-n", self.name, f"deployment/{service}", "--", "sh", "-ec", script
        )

    async def volume(self, *words: object) -> None:
        await self.howbectl.ok("volume", *map(str, words), "-n", self.name)


@pytest.fixture
async def project(docker_cluster, tmp_path):
    found = Project(ForkedHowbectl(docker_cluster), tmp_path, f"stack-{uuid.uuid4().hex[:8]}")
    yield found
    await found.howbectl.run("stack", "rm", "--volumes", "--detach", found.name)
