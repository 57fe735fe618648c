"""How a run reaches the cluster, with the token of the sync's account."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

from h9s.client.client import Client
from h9s.client.objects.discovery import Discovery
from h9s.client.reporter import Reporter
from h9s.client.short_lived import explaining_connection_errors, open_client
from h9s.clock import SystemClock, system_random
from h9s.config import ClientConfig

T = TypeVar("T")

#: Long enough for the election of a leader on busy machines.
_REQUEST_SECONDS = 30.0


class ClusterAccess:
    """Opens a client for each piece of work."""

    def __init__(self, config: ClientConfig) -> None:
        self._config = config

    def run(
        self, work: Callable[[Client], Coroutine[Any, Any, T]], runner: asyncio.Runner | None = None
    ) -> T:
        """Return the result of `work`. Without a runner, it gets a new event loop. Raises H9sError."""
        if runner is None:
            return asyncio.run(self._with_client(work))
        return runner.run(self._with_client(work))

    def kinds(self, reporter: Reporter) -> Discovery:
        """Return the cluster's kinds, which are read when they are first needed."""
        return Discovery(self.run, reporter)

    async def _with_client(self, work: Callable[[Client], Coroutine[Any, Any, T]]) -> T:
        client = open_client(
            self._config, clock=SystemClock(), rng=system_random(), deadline=_REQUEST_SECONDS
        )
        async with client:
            return await explaining_connection_errors(work(client), client)
