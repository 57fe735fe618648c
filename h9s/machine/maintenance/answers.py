"""Writes a machine's answer into the status of a Maintenance."""

from __future__ import annotations

import asyncio
import copy
from contextlib import suppress

from h9s._pb.maintenance_pb2 import MachineAnswer, Maintenance
from h9s.client.client import Client
from h9s.errors import ConflictError
from h9s.machine.maintenance.decide import answer_of, asked_machines, has_result

_LONGEST_PAUSE_SECONDS = 1.0


async def send_answer(client: Client, request: Maintenance, machine: str, answer: MachineAnswer) -> bool:
    """Add to a machine's answer to the step that `request` is in. Return whether it was stored.

    A first answer names its step, and is not stored if that step was answered or cancelled before. A later
    one adds the result, and is not stored if there is one already. Neither is stored if the Maintenance has
    moved on.
    """
    while True:
        current = await client.get(Maintenance, request.metadata.name)
        if not is_same_step(current, request, machine):
            return False
        given = answer_of(current, machine)
        if answer.step and (current.spec.cancelled or given is not None):
            return False
        if given is not None and has_result(given):
            return False
        current.status.answers[machine].MergeFrom(answer)
        try:
            await client.update_status(current)
        except ConflictError:
            # All machines answer the first step at once.
            await asyncio.sleep(client.rng.uniform(0, _LONGEST_PAUSE_SECONDS))
        else:
            return True


async def report_inhibitors(client: Client, request: Maintenance, machine: str, inhibitors: str) -> None:
    """Update the inhibitors in a machine's answer. Nothing is stored if the Maintenance has changed since
    `request` was read, so the caller has to repeat this."""
    if request.status.answers[machine].inhibitors == inhibitors:
        return
    changed = copy.deepcopy(request)
    changed.status.answers[machine].inhibitors = inhibitors
    with suppress(ConflictError):
        await client.update_status(changed)


def is_same_step(current: Maintenance, earlier: Maintenance, machine: str) -> bool:
    """Return whether a Maintenance is still in the step of an earlier read, which asks the machine."""
    return (
        current.metadata.uid == earlier.metadata.uid
        and current.status.step == earlier.status.step
        and machine in asked_machines(current)
    )
