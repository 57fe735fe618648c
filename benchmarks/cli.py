"""Benchmark cli: the processor time of whole howbectl processes, or how long `why` and `plan` take."""

from __future__ import annotations

import asyncio
import compileall
import os
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import median

import h9s
from benchmarks.report import Result, at_most
from benchmarks.scale import CONTROL_LOOPS, deployment, read_line, simulated_nodes
from benchmarks.simulated_nodes import NodesPlan
from h9s.errors import UsageError
from h9s.local_cluster.bring_up import open_client
from h9s.local_cluster.temporary import temporary_cluster, temporary_control_plane

#: Installed beside this interpreter.
_HOWBECTL = str(Path(sys.executable).with_name("howbectl"))


@dataclass(frozen=True)
class CliSettings:
    """How often each command line runs. The median counts."""

    rounds: int = 20
    #: With one of each: measure `why` and `plan` on such a cluster instead.
    nodes: tuple[int, ...] = ()
    pods: tuple[int, ...] = ()


async def run_cli(folder: Path, settings: CliSettings) -> list[Result]:
    """Measure with an idle cluster."""
    # Write bytecode, as an installation does: users may not be allowed to write it.
    compileall.compile_dir(Path(h9s.__file__).parent, quiet=1)
    if settings.nodes or settings.pods:
        if (len(settings.nodes), len(settings.pods)) != (1, 1):
            raise UsageError("give one number of nodes and one of pods")
        return await _questions(folder, settings.nodes[0], settings.pods[0], settings.rounds)
    async with temporary_cluster(folder / "h9s", workers=1, runtime="process", example=False) as running:
        environment = {"H9S_CONFIG": str(running.cluster.layout.admin_config)}
        completion = {"_HOWBECTL_COMPLETE": "bash_complete", "COMP_WORDS": "howbectl ge", "COMP_CWORD": "1"}
        lines: Sequence[tuple[str, float | None, Sequence[str], Mapping[str, str]]] = (
            ("howbectl get pods", 0.25, (_HOWBECTL, "get", "pods"), environment),
            ("howbectl --help", 0.12, (_HOWBECTL, "--help"), environment),
            ("completion of a command", 0.12, (_HOWBECTL,), environment | completion),
            ("of this, Python itself", None, (sys.executable, "-c", "pass"), {}),
            ("of this, with grpc", None, (sys.executable, "-c", "import grpc"), {}),
        )
        results = []
        for name, limit, command, variables in lines:
            seconds = [await _processor_seconds(command, variables) for _ in range(settings.rounds)]
            usual = median(seconds)
            results.append(Result(name, usual, "s") if limit is None else at_most(name, usual, "s", limit))
        return results


async def _questions(folder: Path, nodes: int, pods: int, rounds: int) -> list[Result]:
    """Time by the clock, with Deployments of 20 pods, and one more whose pod fits nowhere."""
    results = []
    async with temporary_control_plane(folder / "h9s") as cluster:
        for name in CONTROL_LOOPS:
            cluster.start(name)
        config = str(cluster.layout.admin_config)
        async with (
            simulated_nodes(NodesPlan(config, nodes, pods), log=folder / "simulated.log") as simulated,
            open_client(cluster.layout, name="benchmark") as client,
        ):
            large = deployment("large", replicas=1)
            large.spec.template.spec.containers[0].resources.requests["cpu"] = "33"
            await client.create(large)
            for first in range(0, pods, 20):
                await client.create(deployment(f"app-{first}", replicas=min(20, pods - first)))
            await read_line(simulated, "running")
            for line, limit in (("why deployment/large", 0.5), ("why", 0.5), ("plan --any-node", 3.0)):
                seconds = []
                for _ in range(rounds):
                    begin = client.clock.monotonic()
                    await _processor_seconds((_HOWBECTL, *line.split()), {"H9S_CONFIG": config})
                    seconds.append(client.clock.monotonic() - begin)
                results.append(at_most(f"howbectl {line}, median", median(seconds), "s", limit))
    return [*results, at_most("the first plan, which starts its processes", seconds[0], "s", limit)]


async def _processor_seconds(command: Sequence[str], variables: Mapping[str, str]) -> float:
    return await asyncio.to_thread(_run, list(command), {**os.environ, **variables})


def _run(command: list[str], environment: Mapping[str, str]) -> float:
    """Raises RuntimeError where the command fails."""
    nowhere = [(os.POSIX_SPAWN_OPEN, 1, os.devnull, os.O_WRONLY, 0), (os.POSIX_SPAWN_DUP2, 1, 2)]
    pid = os.posix_spawn(command[0], command, environment, file_actions=nowhere)
    _, status, usage = os.wait4(pid, 0)
    if status:
        raise RuntimeError(f"{' '.join(command)} ended with {os.waitstatus_to_exitcode(status)}")
    return usage.ru_utime + usage.ru_stime
