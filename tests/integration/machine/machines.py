"""Machines that found and join clusters in one folder, with real apiservers."""

from __future__ import annotations

import asyncio
import os
import random
import signal
import sys
from typing import Any

from h9s.client import Client
from h9s.client.retry import RetryPolicy
from h9s.clock import SystemClock, system_random
from h9s.config import ClientConfig
from h9s.local_cluster.ports import find_base_port
from h9s.machine.joining.server import set_up_server
from h9s.machine.joining.tokens import JoinTokens
from h9s.machine_parts.layout import Layout, Ports
from h9s.machine_parts.settings import MachineSettings
from tests.waiting import TIMEOUT_SECONDS

TOKENS = JoinTokens(server="a token that servers have", worker="a token that workers have")
OUTSIDE: dict[str, Any] = {"clock": SystemClock(), "rng": system_random()}


class Machines:
    """All on loopback, each with ports of its own."""

    def __init__(self, folder):
        self._folder = folder
        self._first_port = find_base_port(workers=0, rng=random.Random())
        self._processes = {}

    def machine(self, number, *, join=(), folder=""):
        """The settings and the layout of a machine that joins those with these numbers. `folder`: of another
        machine with the same name and address."""
        path = self._folder / (folder or f"m{number}")
        settings = MachineSettings(
            node_name=f"m{number}",
            address="127.0.0.1",
            join=tuple(f"127.0.0.1:{self._ports(other).join}" for other in join),
            ports=self._ports(number),
            # No machine controller runs that would store them.
            cluster_defaults=False,
        )
        return settings, Layout(etc=path / "etc", state=path / "state", run=path / "run")

    async def start(self, layout):
        with (self._folder / "apiservers.log").open("ab") as log:
            self._processes[layout] = await asyncio.create_subprocess_exec(
                sys.executable,
                *("-m", "h9s.apiserver", "serve", "--config", str(layout.apiserver_config)),
                stdout=log,
                stderr=log,
                env={**os.environ, "PYTHONUNBUFFERED": "1"},
            )

    async def stop(self, *layouts):
        for layout in layouts or [*self._processes]:
            process = self._processes.pop(layout)
            process.send_signal(signal.SIGTERM)
            await process.wait()

    def _ports(self, number):
        return Ports(self._first_port + 10 * (number - 1))


def client_of(path):
    return Client(
        ClientConfig.load(path), retry=RetryPolicy(deadline=TIMEOUT_SECONDS), name="test", **OUTSIDE
    )


async def set_up(machine, tokens=TOKENS):
    settings, layout = machine
    return await set_up_server(settings, layout, tokens, **OUTSIDE)


async def incarnations(client, *names, after=None):
    """Those of the replicas, once exactly these are connected voters, and something has changed `after`."""
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while True:
            replicas = (await client.cluster_status()).replicas
            found = {replica.id: replica.incarnation for replica in replicas}
            if (
                all(each.voter and each.connected for each in replicas)
                and [*found] == [*names]
                and found != after
            ):
                return found
            await asyncio.sleep(0.05)
