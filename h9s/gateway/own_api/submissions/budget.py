"""Reads and converts the text of a submission in a worker process, within a budget."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar, TypeVarTuple

from h9s.client import Client
from h9s.compose import limits
from h9s.gateway.own_api.progress import queue_of
from h9s.programs.worker_processes import WorkerLimitError, Workers

R = TypeVar("R")
Arguments = TypeVarTuple("Arguments")


class Budget:
    """Runs the jobs of one request. Each user has one job at a time, and users take turns."""

    def __init__(self, workers: Workers, client: Client) -> None:
        self._workers = workers
        self._client = client
        #: The user's queue, or "" until the first job has asked who the user is.
        self._queue = ""

    async def run(self, function: Callable[[*Arguments], R], *arguments: *Arguments) -> R:
        """Run a function in a worker process, as `WorkerProcesses.run` does. The process is killed if the
        request is cancelled."""
        if not self._queue:
            self._queue = queue_of((await self._client.access.identify()).username)
        try:
            return await self._workers.run(
                function, *arguments, seconds=limits.CPU_SECONDS, queue=self._queue
            )
        except WorkerLimitError as error:
            raise WorkerLimitError(limits.over_budget(error.message)) from None
