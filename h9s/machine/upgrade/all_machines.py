"""Upgrades all machines of the cluster, one after the other."""

from __future__ import annotations

import logging
import random
from collections.abc import Awaitable, Callable
from dataclasses import replace

from h9s._pb import core_pb2
from h9s.client.client import Client
from h9s.client.machines.maintenance_plans import restart_sequence
from h9s.concurrency.time_limit import time_limit
from h9s.concurrency.waiting import wait_until
from h9s.errors import H9sError, RefusedError, TimeoutExpiredError
from h9s.machine.server_calls import find_leader
from h9s.machine.upgrade.lease import reserved_for_upgrades
from h9s.machine.upgrade.upgrade_request import (
    Answer,
    UpgradeRequest,
    read_answer,
    read_request,
    remove_request,
    store_wheel,
    write_request,
)
from h9s.programs.progress import Progress, Step

logger = logging.getLogger(__name__)

#: How long a machine may take to begin, and to finish, in seconds. pip may have much to download.
_BEGIN_SECONDS = 90.0
_FINISH_SECONDS = 1200.0
_INTERVAL_SECONDS = 0.5
_CLEAN_UP_SECONDS = 5.0


class ClusterUpgrade:
    """Asks one machine after the other to install a wheel."""

    def __init__(self, client: Client, *, progress: Progress, rng: random.Random) -> None:
        """Prepare the upgrade. `client` must be an administrator's."""
        self._client = client
        self._progress = progress
        self._rng = rng

    async def run(self, file: str, content: bytes) -> None:
        """Upgrade all machines to this wheel. Machines that run it already stay as they are.

        Raises RefusedError at the first machine that fails; those after it are not touched.
        """
        leader = await find_leader(self._client, self._client.config.servers)
        if leader is None:
            raise RefusedError("no server reports that it is the leader: `h9s doctor` shows why")
        machines = restart_sequence(leader, (await self._client.list(core_pb2.Node)).items)
        async with reserved_for_upgrades(self._client):
            await self._upgrade_each(machines, file, content)

    async def _upgrade_each(self, machines: list[str], file: str, content: bytes) -> None:
        wheel = await store_wheel(self._client, file, content)
        try:
            for machine in machines:
                request_id = f"{self._rng.getrandbits(64):016x}"
                with self._progress.step(machine) as step:
                    await self._upgrade(replace(wheel, id=request_id, machine=machine), step)
        except H9sError as error:
            raise RefusedError(f"{machine} was not upgraded: {error.message}") from error
        finally:
            await self._remove(wheel)

    async def _remove(self, wheel: UpgradeRequest) -> None:
        try:
            async with time_limit(_CLEAN_UP_SECONDS):
                await remove_request(self._client, wheel)
        except (H9sError, TimeoutError) as error:
            # The next upgrade replaces it.
            logger.info("the wheel stays in the cluster: %s", error)

    async def _upgrade(self, request: UpgradeRequest, step: Step) -> None:
        await write_request(self._client, request)
        answer: Answer | None = None

        # These two functions return what is still awaited, or "" once it has happened.
        async def missing_begin() -> str:
            if await read_answer(self._client, request) is not None:
                return ""
            current = await read_request(self._client)
            if current is None or current.id != request.id:
                raise RefusedError("somebody else has already started to upgrade all machines")
            return "its upgrade to begin"

        async def missing_end() -> str:
            nonlocal answer
            answer = await read_answer(self._client, request)
            return "" if answer is not None and answer.is_finished else "its upgrade to finish"

        try:
            await self._wait(missing_begin, request, _BEGIN_SECONDS, step)
        except TimeoutExpiredError as error:
            raise TimeoutExpiredError(
                "the upgrade did not start; run `h9s status` there, or if the machine is permanently gone, "
                f"`howbectl delete node {request.machine}` here"
            ) from error
        await self._wait(missing_end, request, _FINISH_SECONDS, step)
        assert answer is not None
        if answer.error:
            raise RefusedError(answer.error)
        step.result = f"runs {request.file}"

    async def _wait(
        self, missing: Callable[[], Awaitable[str]], request: UpgradeRequest, timeout: float, step: Step
    ) -> None:
        await wait_until(
            missing,
            what=f"the upgrade of {request.machine}",
            timeout=timeout,
            interval=_INTERVAL_SECONDS,
            on_missing=step.waiting_for,
            clock=self._client.clock,
        )
