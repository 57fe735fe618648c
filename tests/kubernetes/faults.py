"""Kills, freezes and restarts the apiservers and gateways of a local cluster."""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Coroutine
from concurrent.futures import ThreadPoolExecutor
from typing import Any, TypeVar

from h9s.local_cluster.bring_up import await_gateways, open_client
from h9s.local_cluster.layout import GATEWAYS
from h9s.local_cluster.manager import LocalCluster
from h9s.local_cluster.temporary import await_control_plane, leader_id

T = TypeVar("T")


def run_blocking(work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine to its end, whether this thread has an event loop or not."""
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(asyncio.run, work).result()


class Faults:
    """All methods block."""

    def __init__(self, cluster: LocalCluster) -> None:
        self._cluster = cluster

    def kill_leader(self) -> str:
        """Kill the leading apiserver; return its name."""
        leader = run_blocking(leader_id(self._cluster))
        self._cluster.kill(leader)
        return leader

    def kill_gateway(self, *names: str) -> None:
        """Kill some of g1, g2 and g3."""
        self._cluster.kill(*names)

    def kill_each_gateway(self) -> None:
        """Break every open connection, while at least one gateway always runs."""
        self._cluster.kill(*GATEWAYS[1:])
        self._cluster.start(GATEWAYS[1])
        self._cluster.start(GATEWAYS[2])
        run_blocking(self._await_gateways())
        self._cluster.kill(GATEWAYS[0])

    def freeze(self, name: str) -> None:
        """Stop a process without closing its sockets."""
        assert self._cluster.signal(name, signal.SIGSTOP)

    def repair(self) -> None:
        """Let all processes run again, and wait until they answer."""
        for name in self._cluster.components:
            self._cluster.signal(name, signal.SIGCONT)
        self._cluster.start_all()
        run_blocking(await_control_plane(self._cluster))
        run_blocking(self._await_gateways())

    async def _await_gateways(self) -> None:
        async with open_client(self._cluster.layout) as client:
            await await_gateways(self._cluster, client)
