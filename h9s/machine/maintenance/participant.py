"""Does this machine's part of a Maintenance.

A Maintenance goes through steps. In each step it asks some machines, and each of them writes its answer into
the Maintenance's status. A *cut* is the part of a drill in which firewall rules disconnect the machine.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import NoReturn

from h9s._pb.maintenance_pb2 import MachineAnswer, Maintenance
from h9s.api.machines import maintenance as words
from h9s.client.client import Client
from h9s.client.informer import Informer
from h9s.concurrency.time_limit import is_set_within
from h9s.errors import H9sError
from h9s.machine.maintenance.answers import report_inhibitors, send_answer
from h9s.machine.maintenance.decide import (
    ACTING_STEPS,
    answer_of,
    asked_machines,
    awaits_reboot,
    has_result,
    is_restored,
)
from h9s.machine.maintenance.measurement import NOTICE_SECONDS, Measurement
from h9s.machine.maintenance.system import System
from h9s.machine.upgrade.process import UpgradeProcess

logger = logging.getLogger(__name__)

_RETRY_SECONDS = _WATCH_SECONDS = 1.0


class Participant:
    """The part of every machine's controller that reboots or upgrades it, cuts it off, or measures the drill
    of another one."""

    def __init__(
        self,
        client: Client,
        requests: Informer[Maintenance],
        *,
        machine: str,
        system: System,
        upgrade: UpgradeProcess,
        measure: Callable[[Maintenance], Measurement],
    ) -> None:
        """Follow the Maintenances in `requests`, an informer that the caller runs."""
        self._client, self._requests, self._machine = client, requests, machine
        self._system, self._upgrade, self._measure = system, upgrade, measure
        self._changed = asyncio.Event()
        #: By the uid of a Maintenance: this machine's measurement, and the task that runs it.
        self._measurements: dict[str, tuple[Measurement, asyncio.Task[NoReturn]]] = {}
        #: By the uid of a Maintenance: the answer to send because the action has failed.
        self._failures: dict[str, MachineAnswer] = {}
        requests.add_handler(self._on_change)

    def _on_change(self, old: Maintenance | None, new: Maintenance | None) -> None:
        self._changed.set()
        if old is None or (uid := old.metadata.uid) not in self._measurements:
            return
        if new is None or new.metadata.uid != uid or not words.is_active(new):
            self._measurements.pop(uid)[1].cancel()
        elif new.status.step == words.CUTTING and answer_of(new, new.spec.machines[0]) is not None:
            self._measurements[uid][0].expect_cut()

    async def run(self) -> NoReturn:
        """Run until cancelled."""
        async with asyncio.TaskGroup() as group:
            while True:
                self._changed.clear()
                asking = [each for each in self._requests.items() if self._has_part_in(each)]
                for request in asking:
                    uid = request.metadata.uid
                    if request.status.step == words.PROBING and uid not in self._measurements:
                        measurement = self._measure(request)
                        self._measurements[uid] = measurement, group.create_task(measurement.run())
                    try:
                        await self._take_part(request)
                    except (H9sError, OSError) as error:
                        logger.warning("cannot answer %s yet: %s", request.metadata.name, error)
                await is_set_within(self._changed, _RETRY_SECONDS if asking else None)
        raise AssertionError("the loop does not end")

    def _has_part_in(self, request: Maintenance) -> bool:
        return self._machine in asked_machines(request) or awaits_reboot(request, self._machine)

    async def _take_part(self, request: Maintenance) -> None:
        """Follow the present step if it asks this machine. Between such steps, tell the round whether a
        program blocks the reboot."""
        if self._machine in asked_machines(request):
            await self._follow(request)
        else:
            await report_inhibitors(self._client, request, self._machine, await self._system.inhibitors())

    async def _follow(self, request: Maintenance) -> None:
        """Answer the present step. If it asks for an action, agree, do it, and report its result."""
        given = answer_of(request, self._machine)
        has_to_act = request.status.step in ACTING_STEPS
        if given is None:
            answer = await self._first_answer(request)
            if answer is None:
                return
            # Act only after the cluster has stored the agreement, so that a cancellation cannot be missed.
            is_stored = await self._send(request, answer)
            if is_stored and has_to_act and not answer.refusal:
                await self._act(request)
        # This machine has agreed earlier. It never acts again, but only reports.
        elif has_to_act and not has_result(given):
            result = await self._result(request, given)
            if result is not None:
                await self._send(request, result)

    async def _result(self, request: Maintenance, given: MachineAnswer) -> MachineAnswer | None:
        """Return how the action of the present step has ended, or None if it is not over."""
        if failure := self._failures.get(request.metadata.uid):
            return failure
        if given.step == words.CUTTING:
            await self._system.remove_cut()
            return MachineAnswer(returned=True)
        has_rebooted = given.boot_id != self._system.boot_id
        if given.step == words.REBOOTING and not has_rebooted:
            return None
        if given.step in words.UPGRADE_STEPS:
            # The process of an upgrade reports its own result, unless it is killed.
            if self._upgrade.is_running():
                return None
            if given.step == words.INSTALLING or given.installed != self._upgrade.running_version:
                cause = "a reboot" if has_rebooted else "something else: see `journalctl -u h9s` there"
                return MachineAnswer(refusal=f"its upgrade was interrupted by {cause}")
        return MachineAnswer(returned=True) if await self._system.is_serving() else None

    async def _first_answer(self, request: Maintenance) -> MachineAnswer | None:
        """Return the answer to a step, or None if there is none to give now."""
        status = request.status
        # A Maintenance from a backup must not reboot or upgrade anything. The coordinator cancels it.
        if is_restored(request, (await self._client.cluster_status()).cluster_id):
            return None
        if abs(self._client.clock.wall() - status.since.seconds) > words.ANSWER_SECONDS:
            answer = MachineAnswer(
                refusal="its clock disagrees with the time of the step: run `h9s doctor` there"
            )
        elif status.step in words.UPGRADE_STEPS:
            answer = MachineAnswer()
            if self._upgrade.is_running():
                if status.step == words.RESTARTING:
                    # The process of the installation has reported its result, and is about to end.
                    return None
                answer.refusal = "it is still busy with an earlier upgrade: try again in a few minutes"
        elif status.step not in (words.PROBING, words.REPORTING):
            try:
                # A machine that is not in `remaining` is the observer of a drill, and undergoes no action.
                answer = await self._system.examine(
                    request.spec.action if self._machine in status.remaining else ""
                )
            except (H9sError, OSError) as error:
                answer = MachineAnswer(refusal=str(error), reboot_reason="it could not be examined")
        elif request.metadata.uid not in self._measurements:
            answer = MachineAnswer(refusal="it was restarted during the drill, and has lost its measurements")
        else:
            measurement, _ = self._measurements[request.metadata.uid]
            if not measurement.has_begun:
                return None
            answer = MachineAnswer(results=measurement.results() if status.step == words.REPORTING else ())
        answer.step, answer.boot_id = status.step, self._system.boot_id
        return answer

    async def _send(self, request: Maintenance, answer: MachineAnswer) -> bool:
        """Add to this machine's answer, and return whether it was stored."""
        try:
            return await send_answer(self._client, request, self._machine, answer)
        except H9sError as error:
            if answer.step in ACTING_STEPS:
                # The answer may be stored all the same, and then the cluster waits for the action.
                why = f"it did nothing, because the cluster did not confirm its response: {error}"
                self._failures = {request.metadata.uid: MachineAnswer(refusal=why)}
            raise

    async def _act(self, request: Maintenance) -> None:
        name, step = request.metadata.name, request.status.step
        logger.warning("%s: this machine begins the step %s", name, step)
        self._failures = {}
        try:
            if step == words.REBOOTING:
                await self._system.reboot()
            elif step == words.CUTTING:
                await asyncio.sleep(NOTICE_SECONDS)
                await self._hold_cut(request)
            else:
                self._upgrade.start("upgrade-step", name)
        except (H9sError, OSError) as error:
            self._failures = {request.metadata.uid: MachineAnswer(refusal=str(error))}

    async def _hold_cut(self, request: Maintenance) -> None:
        """Cut this machine off for the requested time, and note a failure if the cut ends early. A shorter
        cut proves nothing, so it must not count as a success."""
        clock, seconds = self._client.clock, request.spec.cut_seconds
        await self._system.cut_off(seconds)
        began = clock.monotonic()
        while (elapsed := clock.monotonic() - began) < seconds:
            if not await self._system.has_cut_rules():
                why = (
                    f"the cut of {self._machine} ended after {elapsed:.0f} of {seconds} s, because its rules "
                    "were removed by hand or by a reload of the firewall"
                )
                self._failures = {request.metadata.uid: MachineAnswer(refusal=why, returned=True)}
                break
            await asyncio.sleep(_WATCH_SECONDS)
        await self._system.remove_cut()
