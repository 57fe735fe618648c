"""Benchmark sync: how soon one changed stack of many is deployed, and what a sync costs at rest."""

from __future__ import annotations

import asyncio
import compileall
import sys
from dataclasses import dataclass
from pathlib import Path

import h9s
from benchmarks.report import Result, at_most, median
from cluster.git_server import GitServer, serving_on_loopback
from h9s._pb.api_pb2 import ObjectKey
from h9s._pb.apps_pb2 import Deployment
from h9s.api.stacks.syncs import ORIGIN
from h9s.cli.resources.read import watch_object
from h9s.cli.resources.waiting import first
from h9s.client.client import Client
from h9s.local_cluster.bring_up import open_client
from h9s.local_cluster.temporary import temporary_cluster
from h9s.programs.runner import ProcessError, run_program

_STACK = """services:
  web:
    image: busybox
    command: sleep 100000
    restart: unless-stopped
    stop_grace_period: 0s
    expose: [80]
    env_file: web.env
    environment: {VERSION: "%d"}
"""


@dataclass(frozen=True)
class SyncSettings:
    """`pods`: the number of stacks, each of which runs one. `seconds`: how long it rests, with a poll every
    10 s."""

    pods: tuple[int, ...] = (100,)
    rounds: int = 10
    seconds: float = 45.0


async def run_sync(folder: Path, settings: SyncSettings) -> list[Result]:
    """Measure on a cluster of plain processes, with an sshd on this machine."""
    compileall.compile_dir(Path(h9s.__file__).parent, quiet=1)
    stacks = range(settings.pods[0])
    with serving_on_loopback(folder / "git") as server:
        server.commit(
            {
                f"s{it}/{name}": text
                for it in stacks
                for name, text in (("compose.yaml", _STACK % 0), ("web.env", "A=1"))
            }
        )
        async with (
            temporary_cluster(folder / "h9s") as running,
            open_client(running.cluster.layout, name="benchmark") as client,
        ):
            now, config = client.clock.monotonic, f"--config={running.cluster.layout.admin_config}"

            async def howbectl(line: str) -> float:
                begin = now()
                (
                    await run_program([sys.executable, "-m", "h9s.cli", config, *line.split()], seconds=900)
                ).check(ProcessError, line)
                return now() - begin

            added = await howbectl(
                f"sync add all {server.url} {server.key_options} --create-service-account --prune --yes"
                " --interval 1h"
            )
            for number in stacks:
                await first(
                    watch_object(client, Deployment, "web", f"s{number}"),
                    lambda it: it and it.status.ready_replicas,
                )
            delays = []
            for version in range(1, settings.rounds + 1):
                name = f"s{version * 37 % len(stacks)}"
                commit, begin = server.commit({f"{name}/compose.yaml": _STACK % version}), now()
                async with asyncio.TaskGroup() as group:
                    group.create_task(howbectl("sync now all"))
                    await _await_deploy(client, name, commit)
                    delays.append(now() - begin)
                await howbectl(f"rollout status -n {name} deploy/web")
            await howbectl("sync set all --interval 10s")
            return [
                Result("sync add: plan and deploy all stacks", added, "s"),
                at_most("sync now until the changed stack is written, median", median(delays), "s", 5),
                at_most("the same, slowest", max(delays), "s", 5),
                Result("sync ls", await howbectl("sync ls"), "s"),
                *await _at_rest(client, server, settings.seconds),
            ]


async def _await_deploy(client: Client, stack: str, commit: str) -> None:
    await first(
        watch_object(client, Deployment, "web", stack),
        lambda it: it and it.metadata.annotations[ORIGIN].endswith(commit),
    )


async def _at_rest(client: Client, server: GitServer, seconds: float) -> list[Result]:
    log, end = server.folder / "sshd.log", client.clock.monotonic() + seconds
    logins, revision = log.read_text().count("Accepted"), (await client.list(Deployment)).revision
    counts = []
    while client.clock.monotonic() < end:
        counts.append(
            int((await run_program(["pgrep", "-cf", "/h9s-sync-|h9s/sync/child.py"], seconds=10)).output)
        )
        await asyncio.sleep(0.05)
    polls = log.read_text().count("Accepted") - logins
    written = [each async for each in client.history.differences(ObjectKey(), from_revision=revision)]
    return [
        Result("at rest: polls", polls, "polls"),
        at_most(
            "at rest: objects written, other than Leases",
            sum(it.key.kind != "Lease" for it in written),
            "objects",
            0,
        ),
        at_most("at rest: processes, median", median(counts), "processes", 0),
        Result(
            "at rest: life of a poll's process",
            seconds * sum(map(bool, counts)) / len(counts) / max(polls, 1),
            "s",
        ),
    ]
