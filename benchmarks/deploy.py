"""Benchmark deploy: how long `howbectl stack deploy -d` takes, from the start of its process to its end.

No pods are created, so that their start does not compete with the next deploy. The howbectl of another
version takes turns with this one, on the same cluster of this version.
"""

from __future__ import annotations

import compileall
import sys
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

import h9s
from benchmarks.report import Result, compare
from cluster.releases import unpack
from h9s.clock import SystemClock
from h9s.local_cluster.temporary import temporary_cluster
from h9s.machine_parts.layout import CONTROLLER_MANAGER
from h9s.programs.runner import ProcessError, run_program

_CLOCK = SystemClock()
_SERVICE = """
    image: busybox:${TAG}
    command: sleep 100000
    restart: unless-stopped
    expose: [80]
    environment: {PASSWORD: "${PASSWORD}", MODE: "${MODE:-production}"}
"""
#: The deploys of each stack in their order, with the password that its .env has.
_DEPLOYS = (("first deploy", "first"), ("unchanged", "first"), ("a changed variable", "second"))


@dataclass(frozen=True)
class DeploySettings:
    """`services`: the sizes of the stacks. `beside`: the commit of another version."""

    services: tuple[int, ...] = (3, 50)
    rounds: int = 10
    beside: str = ""


async def run_deploy(folder: Path, settings: DeploySettings) -> list[Result]:
    """Measure with a new stack for each size, round and version. The median counts."""
    sources = {"ours": Path(h9s.__file__).parents[1]}
    if settings.beside:
        sources["theirs"] = folder / "source"
        sources["theirs"].mkdir()
        unpack(settings.beside, sources["theirs"])
    for source in sources.values():
        compileall.compile_dir(source / "h9s", quiet=2)

    results = []
    async with temporary_cluster(folder / "h9s", workers=1) as running:
        running.cluster.stop(CONTROLLER_MANAGER)
        config = running.cluster.layout.admin_config
        for services in settings.services:
            seconds: dict[tuple[str, str], list[float]] = defaultdict(list)
            for number in range(settings.rounds):
                for version, source in sources.items():
                    project = folder / f"{version}-{services}-{number}"
                    for name, password in _DEPLOYS:
                        _write_project(project, services, password)
                        seconds[version, name].append(await _time_deploy(source, config, project))
            results += [
                compare(f"{services} services: {name}", seconds["ours", name], "s", seconds["theirs", name])
                for name, _ in _DEPLOYS
            ]
    return results


def _write_project(project: Path, services: int, password: str) -> None:
    project.mkdir(exist_ok=True)
    entries = "".join(f"  web-{number}:{_SERVICE}" for number in range(services))
    (project / "compose.yaml").write_text(f"services:\n{entries}")
    (project / ".env").write_text(f"TAG=1\nPASSWORD={password}\n")


async def _time_deploy(source: Path, config: Path, project: Path) -> float:
    """Return the seconds that the howbectl in `source` takes. Raises ProcessError."""
    # The environment is emptied, because a variable of the shell would win over the one in .env.
    environment = ["env", "-i", f"HOME={project}", f"PYTHONPATH={source}"]
    howbectl = [*environment, sys.executable, "-P", "-m", "h9s.cli", f"--config={config}"]
    command = [*howbectl, "stack", "deploy", "-d", f"--file={project / 'compose.yaml'}"]
    begin = _CLOCK.monotonic()
    (await run_program(command, seconds=300)).check(ProcessError, "stack deploy")
    return _CLOCK.monotonic() - begin
