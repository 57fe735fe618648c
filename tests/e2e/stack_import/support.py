"""Projects that run under the real Docker Compose, beside a cluster on the same engine."""

from __future__ import annotations

import asyncio
import json
import os
import uuid
from contextlib import closing
from pathlib import Path

import docker
import pytest

from cluster.images.published import own_name
from h9s.cli.stacks.importing.records import FOLDER_VARIABLE
from h9s.programs.runner import run_program
from tests.conda_forge import conda_forge_program
from tests.e2e.support import Done, Howbectl, until
from tests.waiting import TIMEOUT_SECONDS

BUSYBOX = own_name("busybox:latest")
LONG = 4 * TIMEOUT_SECONDS

#: Appends the next number to each of its files, and then confirms it on stdout. It takes a moment to stop,
#: and writes meanwhile, as a database does.
_LEDGER = """
trap 'left=3' TERM; left=-1
n=$$(tail -n 1 $$1 2>/dev/null)
while [ $$left != 0 ]; do
  n=$$((n + 1)); for file in "$$@"; do echo $$n >>$$file; done; echo $$n
  [ $$left -lt 0 ] || left=$$((left - 1)); sleep 0.05
done
"""


def ledger(*files, **keys):
    """Return a service that counts in these files."""
    return {"image": BUSYBOX, "command": ["sh", "-c", _LEDGER, "-", *files], "restart": "always"} | keys


def sleeper(**keys):
    return {"image": BUSYBOX, "command": "sleep 9999", "restart": "always", "stop_grace_period": "0s"} | keys


class DockerHost:
    """The projects of one test. Their names begin with `prefix`."""

    def __init__(self, cluster, folder: Path, engine) -> None:
        self.cluster, self.folder, self.engine = cluster, folder, engine
        self.howbectl = Howbectl(cluster)
        self.prefix = f"i{uuid.uuid4().hex[:6]}"
        self.projects: list[str] = []

    def write(self, short: str, **model) -> str:
        name = f"{self.prefix}-{short}"
        (self.folder / name).mkdir(exist_ok=True)
        (self.folder / name / "compose.yaml").write_text(json.dumps(model))
        if name not in self.projects:
            self.projects.append(name)
        return name

    async def compose(self, name: str, *words: str) -> str:
        program = str(conda_forge_program("docker-compose", "5.5"))
        command = [program, "--project-directory", str(self.folder / name), *words]
        return (await run_program(command, seconds=LONG)).check(AssertionError, "Compose has failed")

    async def up(self, short: str, **model) -> str:
        name = self.write(short, **model)
        await self.compose(name, "up", "--detach")
        return name

    async def run_import(self, *words: str, stdin: str = "") -> Done:
        return await self.howbectl.run("stack", "import", *words, stdin=stdin, timeout=LONG)

    async def imported(self, *words: str) -> str:
        done = await self.run_import("--yes", f"--timeout={TIMEOUT_SECONDS:.0f}s", *words)
        assert done.code == 0, done.out + done.err
        return done.out + done.err

    async def kill_import_at(self, text: str, *words: str) -> None:
        """Run an import until it prints this text, and kill it."""
        process = await asyncio.create_subprocess_exec(
            *(self.cluster.programs / "howbectl", "stack", "import", "--yes", *words),
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
            env=os.environ | {"H9S_CONFIG": str(self.cluster.layout.admin_config)},
        )
        assert process.stdout is not None
        said = ""
        try:
            async with asyncio.timeout(LONG):
                while text not in said:
                    line = await process.stdout.readline()
                    assert line, said
                    said += line.decode()
        finally:
            if process.returncode is None:
                process.kill()
            await process.communicate()

    async def shell(self, stack: str, service: str, script: str) -> str:
        return await self.howbectl.ok("stack", "exec", "-T", stack, service, "sh", "-ec", script)

    def container(self, name: str, service: str):
        return self.engine.containers.get(f"{name}-{service}-1")

    def state(self, name: str, service: str) -> tuple[str, str]:
        """Return the status and the restart policy of an old container."""
        container = self.container(name, service)
        return container.status, container.attrs["HostConfig"]["RestartPolicy"]["Name"]

    def confirmed(self, name: str, service: str) -> int:
        """Return the last number that a ledger has confirmed under Docker."""
        return int(self.container(name, service).logs(tail=1) or 0)

    async def until_counting(self, name: str, service: str, beyond: int = 0) -> None:
        async def missing() -> str:
            return "" if self.confirmed(name, service) > beyond else "a number"

        await until(missing, f"{service} to count")

    async def assert_nothing_lost(self, name: str, service: str, *files: str) -> None:
        """Each file has all the numbers that Docker's container has confirmed, and none twice."""
        for file in files:
            numbers = list(map(int, (await self.shell(name, service, f"cat {file}")).split()))
            assert numbers == list(range(1, len(numbers) + 1)), file
            assert len(numbers) >= self.confirmed(name, service) > 0, file


@pytest.fixture
async def host(docker_cluster, tmp_path, monkeypatch):
    if os.geteuid() != 0:
        give_up = pytest.fail if os.environ.get("CI") == "true" else pytest.skip
        give_up("an import needs root")
    monkeypatch.setenv(FOLDER_VARIABLE, str(tmp_path / "imports"))
    with closing(docker.from_env()) as engine:
        found = DockerHost(docker_cluster, tmp_path, engine)
        yield found
        for name in reversed(found.projects):
            await found.howbectl.run("stack", "rm", "--volumes", "--yes", "--detach", name)
            await found.compose(name, "--profile=*", "down", "--volumes", "--remove-orphans", "--timeout=0")
        for volume in engine.volumes.list(filters={"name": found.prefix}):
            volume.remove()
