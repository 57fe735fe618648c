"""Carries out the decisions about Maintenances, on the server that leads Raft."""

from __future__ import annotations

import asyncio
import copy
import logging
from collections import Counter
from dataclasses import replace
from functools import partial
from typing import NoReturn

from h9s._pb.cluster_pb2 import ClusterStatusResponse
from h9s._pb.cluster_settings_pb2 import ClusterSettings
from h9s._pb.core_pb2 import Node
from h9s._pb.maintenance_pb2 import Maintenance
from h9s.api.backups import generations
from h9s.api.machines import maintenance
from h9s.client import operations
from h9s.client.client import Client
from h9s.client.informer import Informer
from h9s.client.machines.maintenance_plans import plan_absence
from h9s.client.retry import is_retriable
from h9s.concurrency.time_limit import is_set_within
from h9s.diagnosis.reading import Reader
from h9s.errors import AlreadyExistsError, ConflictError, H9sError, NotFoundError
from h9s.machine.maintenance.decide import Decision, decide, uncordons
from h9s.machine.maintenance.observed import Observed, observe
from h9s.machine.maintenance.window import due_reboot
from h9s.machine.upgrade.lease import MaintenanceLock
from h9s.machine.upgrade.wheels import unused_parts

logger = logging.getLogger(__name__)

#: The shortest pause between two decisions.
_STEP_SECONDS = 1.0
#: How often to check whether the reboot window has opened.
_WINDOW_SECONDS = 30.0
#: The timeout for asking this machine's apiserver whether it leads.
_STATUS_SECONDS = 5.0
#: The errors of a write that another writer has come before. The next pass reads the objects again.
_RACES = (AlreadyExistsError, ConflictError, NotFoundError)
#: How many Maintenances are kept of each action and outcome.
_KEPT = 3


class Coordinator:
    """The part of every server's controller that takes Maintenances through their steps. Without a
    Maintenance or a reboot window, it only waits."""

    def __init__(self, client: Client, requests: Informer[Maintenance], *, api_server: str) -> None:
        """Follow the Maintenances in `requests`, an informer that the caller runs. `api_server` is the
        address of this machine's apiserver."""
        self._client, self._requests, self._api_server = client, requests, api_server
        self._settings = Informer(client, ClusterSettings)
        self._changed = asyncio.Event()
        #: Whether `_tidy` has run since a Maintenance was last active.
        self._is_tidy = False
        requests.add_handler(lambda _old, _new: self._changed.set())
        self._settings.add_handler(lambda _old, _new: self._changed.set())

    async def run(self) -> NoReturn:
        """Run until cancelled."""
        await self._requests.synced.wait()
        async with asyncio.TaskGroup() as group:
            group.create_task(self._settings.run(), name="cluster settings")
            while True:
                self._changed.clear()
                try:
                    await is_set_within(self._changed, await self._do_what_is_due())
                except H9sError as error:
                    level = logging.DEBUG if isinstance(error, _RACES) else logging.WARNING
                    logger.log(level, "maintenance will be tried again: %s", error.message)
                await asyncio.sleep(_STEP_SECONDS)
        raise AssertionError("the loop does not end")

    async def _do_what_is_due(self) -> float | None:
        """Do what is due. Return how long to wait for a change before the next call; None means no limit."""
        if any(map(maintenance.is_active, self._requests.items())):
            self._is_tidy = False
            own = await self._client.cluster_status(self._api_server, timeout=_STATUS_SECONDS)
            if own.role == "leader":
                requests = maintenance.by_age((await self._client.list(Maintenance)).items)
                # `by_age` puts the newest first, so this begins with the oldest.
                for request in filter(maintenance.is_active, reversed(requests)):
                    await self._advance(request, own)
            return 0.0
        if not self._is_tidy:
            await self._tidy()
            self._is_tidy = True
        for settings in self._settings.items():
            if settings.spec.reboot_window.schedule:
                await self._open_window(settings)
                return _WINDOW_SECONDS
        return None

    async def _advance(self, request: Maintenance, leader: ClusterStatusResponse) -> None:
        """Take one decision about a Maintenance, and carry it out. `leader` is the status of this machine's
        apiserver."""
        client, name = self._client, request.metadata.name
        lock = await MaintenanceLock.read(client)
        # The reader works in a thread, so that it does not hold up the Leases of virtual addresses, which
        # share this event loop.
        reader = Reader(client, asks_scheduler=False, run=asyncio.to_thread)
        observed = await reader.ask(partial(observe, leader=leader), request)
        observed = replace(observed, obstacle=lock.refusal(name))
        if request.status.step == maintenance.PLANNING and not observed.missing:
            observed = await self._with_plan(request, observed)
        decision = decide(request, observed)
        for pod in decision.evictions:
            if refusal := await self._try([operations.unchanged(request), operations.evict(pod)]):
                decision.maintenance.status.message = refusal
        if refusal := await self._store(request, decision, lock):
            # The decision was refused as a whole. Stay in the present step, and only show the reason.
            waiting = copy.deepcopy(request)
            waiting.status.message = refusal
            if refusal := await self._store(request, Decision(waiting), lock):
                logger.warning("%s cannot go on: %s", name, refusal)

    async def _with_plan(self, request: Maintenance, observed: Observed) -> Observed:
        """Add the plan for the absence of the next machine. If the cluster refuses to make one, add that as
        the obstacle."""
        machine = request.status.remaining[0]
        try:
            plan = await plan_absence(self._client, request.spec, machine, observed.nodes.get(machine))
        except H9sError as error:
            if is_retriable(error):
                raise
            return replace(observed, obstacle=f"there is no plan for {machine}: {error.message}")
        return replace(observed, plan=plan, now=self._client.clock.wall())

    async def _store(self, old: Maintenance, decision: Decision, lock: MaintenanceLock) -> str:
        """Commit a decision, and hold or release the lock with it. Return the refusal, or "" on success."""
        new, name = decision.maintenance, old.metadata.name
        writes = decision.writes + (lock.hold(name) if maintenance.is_active(new) else lock.release(name))
        if new == old and not writes:
            return ""
        refusal = await self._try([operations.update_status(new), *writes])
        if not refusal and new.status.message != old.status.message:
            logger.info("%s: %s", name, new.status.message)
        return refusal

    async def _try(self, writes: list[operations.Operation]) -> str:
        """Commit, and return why a budget, a drain guard or a webhook has refused, or "" on success."""
        try:
            await self._client.commit(writes)
        except H9sError as error:
            if isinstance(error, _RACES) or is_retriable(error):
                raise
            return error.message
        return ""

    async def _tidy(self) -> None:
        """Delete old Maintenances and the wheels of upgrades, and free the node and the lock of a Maintenance
        that was deleted while it ran."""
        nodes = (await self._client.list(Node)).items
        lock = await MaintenanceLock.read(self._client)
        requests = maintenance.by_age((await self._client.list(Maintenance)).items)
        if any(map(maintenance.is_active, requests)):
            return
        writes = [*uncordons(nodes), *lock.release()]
        writes += map(operations.delete, await unused_parts(self._client, requests))
        seen: Counter[tuple[str, str]] = Counter()
        # The newest come first, so they are the ones that are kept.
        for request in requests:
            seen[request.spec.action, request.status.phase] += 1
            if seen[request.spec.action, request.status.phase] > _KEPT:
                writes.append(operations.delete(request))
        if writes:
            await self._client.commit(writes)

    async def _open_window(self, settings: ClusterSettings) -> None:
        """Create the Maintenance for a round of reboots, if the reboot window is due."""
        now = self._client.clock.wall()
        if (request := due_reboot(settings, now=now)) is None:
            return
        # Skip a window that opened before the cluster was restored, since it may have had its reboots.
        # The generation is the time of the restore in milliseconds, or 0 if there was none.
        restored_at = generations.of_cluster((await self._client.cluster_status()).cluster_id) / 1000
        if due_reboot(settings, now=now, after=restored_at) is not None:
            used = copy.deepcopy(settings)
            used.status.last_reboot_window.seconds = int(now)
            await self._client.commit([operations.update_status(used), operations.create(request)])
