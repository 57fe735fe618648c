"""Does a machine's work in the steps Installing and Restarting of an upgrade, and reports the result.

This runs in a process of its own (`upgrade.process`). The participant starts it once for each step, after the
cluster has stored the machine's agreement.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Protocol

from h9s._pb.maintenance_pb2 import MachineAnswer, Maintenance
from h9s.api.machines import maintenance as words
from h9s.client.client import Client
from h9s.errors import H9sError, RefusedError
from h9s.machine.maintenance.answers import is_same_step, send_answer
from h9s.machine.maintenance.decide import answer_of, is_restored
from h9s.machine.upgrade.lease import MaintenanceLock
from h9s.machine.upgrade.wheels import fetch_wheel

logger = logging.getLogger(__name__)


class Installer(Protocol):
    """What changes the version of one machine. Its methods raise H9sError and OSError."""

    @property
    def machine(self) -> str:
        """The machine's name in the cluster."""

    async def install_wheel(self, file: str, content: bytes) -> str:
        """Install a wheel beside the running version, and return the name that it has there."""

    async def take_turn(self, client: Client, name: str, require_lock: Callable[[], Awaitable[None]]) -> None:
        """Restart with an installed version, and wait until the machine is back. `require_lock` is called
        right before the first change."""


async def do_upgrade_step(client: Client, name: str, installer: Installer) -> None:
    """Do the step of the Maintenance `name` to which this machine has agreed, if there still is one."""
    request = await client.get(Maintenance, name)
    machine = installer.machine
    given = answer_of(request, machine)
    if given is None or given.step not in words.UPGRADE_STEPS:
        return
    try:
        if given.step == words.INSTALLING:
            content = await fetch_wheel(client, request)
            result = MachineAnswer(installed=await installer.install_wheel(request.spec.wheel.file, content))
        else:
            await installer.take_turn(
                client, given.installed, partial(_require_turn, client, request, machine)
            )
            result = MachineAnswer(returned=True)
    except (H9sError, OSError) as error:
        logger.error("%s: this machine was not upgraded: %s", name, error)
        result = MachineAnswer(refusal=str(error) or type(error).__name__)
    await send_answer(client, request, machine, result)


async def _require_turn(client: Client, request: Maintenance, machine: str) -> None:
    """Raise H9sError unless it is still this machine's turn, and the Maintenance still holds the lock."""
    name = request.metadata.name
    current = await client.get(Maintenance, name)
    cluster_id = (await client.cluster_status()).cluster_id
    if not is_same_step(current, request, machine) or is_restored(current, cluster_id):
        raise RefusedError(f"it did not restart, because {name} has ended")
    if not (await MaintenanceLock.read(client)).is_held_by(name):
        raise RefusedError(f"it did not restart, because {name} has lost the maintenance lock")
