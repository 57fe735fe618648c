"""Benchmark machines: how soon `h9s setup` turns fresh machines into a cluster, how soon installed ones are
one, and how long its users wait when a machine loses its power or all are upgraded.

Runs on bare hosts of a laboratory, where h9s is installed as a user does it. The clients are outside.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from itertools import pairwise

from benchmarks.report import Result, at_most
from cluster.failover.writer import Writer
from cluster.lab.bare.four_machines import (
    PORT,
    SERVERS,
    WORKER,
    answers,
    await_application,
    await_machines,
    await_missed,
    await_writes,
    form_cluster,
    new_writer,
    open_client,
    provide_version,
)
from cluster.lab.bare.fresh_machines import DEBIAN_12, DEBIAN_13, fresh_machines, on_laptop
from cluster.lab.bare.installation import install_everywhere
from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.bare.lifecycle import temporary_bare_laboratory
from cluster.slowness import scaled
from h9s.client.client import Client
from h9s.clock import SystemClock

_CLOCK = SystemClock()
_TIMEOUT_SECONDS = scaled(300)
#: How long a visitor waits for an answer, and then until the next request.
_PATIENCE_SECONDS, _VISIT_SECONDS = 0.5, 0.05
#: Hosts reach no registry, and an image that is called `latest` would be pulled.
_IMAGE = "nginx:bench"
#: Fresh machines have no Docker yet that could give an image another name.
_FRESH_IMAGE = "nginx:1.16.1"
#: The line that `h9s setup` prints when a step has ended.
_STEP = re.compile(r"^  (\S+(?: \S+)?)  +.*\(([\d.]+) s\)$", re.MULTILINE)
_DEPLOY = f"""
howbectl create deployment web --image={{image}} --replicas=2
howbectl create service nodeport web --tcp=80 --node-port={PORT}
howbectl rollout status deployment/web
"""


@dataclass(frozen=True)
class MachinesSettings:
    """How often each machine loses its power."""

    rounds: int = 1


async def run_machines(settings: MachinesSettings) -> list[Result]:
    """Measure in new laboratories. Raises H9sError if one cannot be started, or does not recover."""
    return [*await _set_up(), *await _run_installed(settings)]


async def _set_up() -> list[Result]:
    """Time `h9s setup` on three machines without Docker and Python. Their packages and libraries come from
    local folders, so no download is counted."""
    suites = {"h2": DEBIAN_13, "h3": DEBIAN_12, "h4": DEBIAN_13}
    with fresh_machines(suites) as lab:
        address, begin = lab.topology.free_address, _CLOCK.monotonic()
        command = f"h9s setup {' '.join(f'root@{name}' for name in suites)} --vip {address} --ingress --yes"
        said = await asyncio.to_thread(on_laptop, lab, command)
        await asyncio.to_thread(on_laptop, lab, _DEPLOY.format(image=_FRESH_IMAGE))
        await await_application(address)
        served = _CLOCK.monotonic() - begin
    return [
        at_most("h9s setup, until an application answers", served, "s", 60.0),
        *(Result(f"h9s setup, step {title}", float(seconds), "s") for title, seconds in _STEP.findall(said)),
    ]


async def _run_installed(settings: MachinesSettings) -> list[Result]:
    with temporary_bare_laboratory(hosts=len(SERVERS) + 1) as lab:
        install_everywhere(lab)
        for name in lab.topology.hosts:
            lab.run(name, "docker", "tag", "nginx", _IMAGE)
        wheel = provide_version(lab.layout.wheels_dir, "99.0")
        address, begin = lab.topology.free_address, _CLOCK.monotonic()
        await asyncio.to_thread(form_cluster, lab, "--vip", address)
        async with open_client(lab) as client:
            await await_machines(client)
            formed = _CLOCK.monotonic() - begin
            deploy = _DEPLOY.format(image=_IMAGE)
            await asyncio.to_thread(lab.run, SERVERS[0], "sh", "-ec", deploy, timeout=_TIMEOUT_SECONDS)
            await await_application(address)
            served = _CLOCK.monotonic() - begin
            return [
                Result("first command, until three servers and a worker are a cluster", formed, "s"),
                at_most("first command, until an application answers", served, "s", 60.0),
                *await _lose_power(lab, client, address, settings.rounds),
                await _upgrade(lab, client, wheel),
            ]


async def _lose_power(lab: BareLaboratory, client: Client, address: str, rounds: int) -> list[Result]:
    """Each machine takes its turn, so the leader and the holder of the virtual address are among them."""
    async with _writing(client) as writer, _visiting(address) as visits:
        begin = _CLOCK.monotonic()
        for name in (*SERVERS, WORKER) * rounds:
            await asyncio.to_thread(lab.lose_power, name)
            await await_missed(client, name)
            await await_application(address)
            await await_writes(writer, 1)
            await asyncio.to_thread(lab.start_host, name)
            await await_machines(client)
        end = _CLOCK.monotonic()
    writes = [each.acknowledged for each in writer.acknowledged]
    return [
        at_most("power cuts: longest pause of the application", longest_pause(begin, visits, end), "s", 10.0),
        at_most("power cuts: longest pause of writes", longest_pause(begin, writes, end), "s", 10.0),
    ]


async def _upgrade(lab: BareLaboratory, client: Client, wheel: str) -> Result:
    command = ("h9s", "upgrade", "--all", wheel)
    async with _writing(client) as writer:
        begin = _CLOCK.monotonic()
        await asyncio.to_thread(lab.run, SERVERS[0], *command, timeout=_TIMEOUT_SECONDS)
        await await_writes(writer, 1)
        end = _CLOCK.monotonic()
    writes = [each.acknowledged for each in writer.acknowledged]
    return at_most("h9s upgrade --all: longest pause of writes", longest_pause(begin, writes, end), "s", 2.0)


@asynccontextmanager
async def _writing(client: Client) -> AsyncIterator[Writer]:
    writer = new_writer(client)
    writing = asyncio.create_task(writer.run())
    try:
        yield writer
    finally:
        writer.stop()
        await writing


@asynccontextmanager
async def _visiting(address: str) -> AsyncIterator[list[float]]:
    """Ask the application again and again; yield when it answered."""
    answered: list[float] = []
    is_over = asyncio.Event()

    async def visit() -> None:
        while not is_over.is_set():
            if await asyncio.to_thread(answers, address, timeout=_PATIENCE_SECONDS):
                answered.append(_CLOCK.monotonic())
            await asyncio.sleep(_VISIT_SECONDS)

    visiting = asyncio.create_task(visit())
    try:
        yield answered
    finally:
        is_over.set()
        await visiting


def longest_pause(begin: float, answered: Iterable[float], end: float) -> float:
    """Return the longest time without an answer between `begin` and `end`. `answered` is in order. Pure."""
    moments = [begin, *(moment for moment in answered if begin < moment < end), end]
    return max(later - earlier for earlier, later in pairwise(moments))
