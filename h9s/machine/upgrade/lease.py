"""The Lease that lets only one upgrade, round of reboots or drill happen at a time.

It lasts for a minute and is renewed, so a machine that dies during its upgrade does not block the others for
longer. A Maintenance holds it from its first step to its last. A machine that is upgraded by hand holds it
during its restart.

While a machine runs 0.4.0, there is also a second Lease, the *reservation* (see `previous_release`).
"""

from __future__ import annotations

import asyncio
import copy
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial

from h9s._pb import coordination_pb2, meta_pb2
from h9s.api.machines.upgrades import NAMESPACE, RESERVATION, UPGRADE, is_held
from h9s.client import operations
from h9s.client.client import Client
from h9s.client.objects.updates import read_merge_write
from h9s.concurrency.time_limit import time_limit
from h9s.errors import AlreadyExistsError, ConflictError, H9sError, RefusedError

logger = logging.getLogger(__name__)

_DURATION_SECONDS = 60
_INTERVAL_SECONDS = 15.0
_RELEASE_SECONDS = 5.0
#: The prefix of the holder's name if the holder is a Maintenance. No machine has such a name.
_MAINTENANCE = "maintenance/"


@asynccontextmanager
async def upgrade_lease(
    client: Client, machine: str, name: str = UPGRADE
) -> AsyncIterator[Callable[[], Awaitable[None]]]:
    """Hold the Lease `name` for `machine` during the block. Raises RefusedError if somebody else has it.

    Renewals can fail, so the block gets a function to call right before it changes anything. That function
    renews the Lease, and raises H9sError if it is lost.
    """
    await _take(client, machine, name)
    renewal = asyncio.create_task(_keep_renewing(client, machine, name))
    try:
        yield partial(_renew, client, machine, name)
    finally:
        renewal.cancel()
        await _release(client, machine, name)


@dataclass(frozen=True)
class MaintenanceLock:
    """Both Leases as they were read at the time `now`, for use by a Maintenance.

    It writes nothing itself. It returns operations, which the Maintenance commits together with its steps.
    """

    lease: coordination_pb2.Lease
    reservation: coordination_pb2.Lease
    now: float

    @classmethod
    async def read(cls, client: Client) -> MaintenanceLock:
        """Return the present state."""
        lease, _ = await client.look_up(coordination_pb2.Lease, UPGRADE, NAMESPACE)
        reservation, _ = await client.look_up(coordination_pb2.Lease, RESERVATION, NAMESPACE)
        return cls(lease or _new(UPGRADE), reservation or _new(RESERVATION), client.clock.wall())

    @property
    def maintenance(self) -> str:
        """The name of the Maintenance that has taken the Lease, or ""."""
        return self.lease.spec.holder_identity.partition(_MAINTENANCE)[2]

    def is_held_by(self, maintenance: str) -> bool:
        """Return whether the Maintenance of this name has the Lease, and that has not expired."""
        return self.maintenance == maintenance and is_held(self.lease, now=self.now)

    def refusal(self, maintenance: str) -> str:
        """Return why the Maintenance of this name cannot have the Lease, or ""."""
        return "" if self.maintenance == maintenance else self.refusal_of_new()

    def refusal_of_new(self) -> str:
        """Return why no further Maintenance can start now, or ""."""
        # The empty name matches no holder, so anybody who holds one of the Leases is in the way.
        return refusal(self.lease, "", now=self.now) or refusal(self.reservation, "", now=self.now)

    def hold(self, maintenance: str) -> list[operations.Operation]:
        """Return the operations that take the Lease, or renew it if that is due. There are none if somebody
        else has the Lease or the reservation."""
        is_fresh = abs(self.now - self.lease.spec.renew_time.seconds) < _INTERVAL_SECONDS
        if self.maintenance == maintenance and is_fresh:
            return []
        if self.refusal(maintenance):
            return []
        return [
            operations.unchanged(self.reservation),
            _held_by(self.lease, _MAINTENANCE + maintenance, self.now),
        ]

    def release(self, maintenance: str = "") -> list[operations.Operation]:
        """Return the operations that free the Lease if this Maintenance holds it. Without a name, they free
        it if any Maintenance does."""
        if self.maintenance and maintenance in ("", self.maintenance):
            return [_held_by(self.lease, "", self.now)]
        return []


def refusal(lease: coordination_pb2.Lease, machine: str, *, now: float) -> str:
    """Return why this machine may not take the Lease now, or "" if it may."""
    spec = lease.spec
    left = spec.renew_time.seconds + spec.lease_duration_seconds - now
    if spec.holder_identity == machine or not is_held(lease, now=now):
        return ""
    if spec.holder_identity.startswith(_MAINTENANCE):
        return (
            f"{spec.holder_identity} is in progress: wait until `howbectl get maintenances` shows that it "
            "has finished"
        )
    return (
        f"{spec.holder_identity} is being upgraded: wait until it has finished; if it has failed,"
        f" try again in {left:.0f} s, or run `howbectl delete lease {lease.metadata.name} -n {NAMESPACE}`"
    )


async def _take(client: Client, machine: str, name: str) -> None:
    lease = await _read(client, name)
    if lease is not None and (reason := refusal(lease, machine, now=client.clock.wall())):
        raise RefusedError(reason)
    try:
        await _write(client, lease or _new(name), machine)
    except (AlreadyExistsError, ConflictError) as error:
        raise RefusedError("another machine has just begun its upgrade: wait for it") from error


async def _keep_renewing(client: Client, machine: str, name: str) -> None:
    while True:
        await asyncio.sleep(_INTERVAL_SECONDS)
        try:
            await _renew(client, machine, name)
        except H9sError as error:
            # The only apiserver may be the one that restarts.
            logger.debug("cannot renew the lease of the upgrade: %s", error.message)


async def _renew(client: Client, machine: str, name: str) -> None:
    """Renew the Lease. Raises RefusedError if it was deleted, or somebody else has taken it."""

    async def write(lease: coordination_pb2.Lease | None) -> None:
        if lease is None or lease.spec.holder_identity != machine:
            raise RefusedError(f"the upgrade of {machine} has lost the maintenance lock, so it stops here")
        await _write(client, lease, machine)

    await read_merge_write(client, partial(_read, client, name), write)


async def _read(client: Client, name: str) -> coordination_pb2.Lease | None:
    return (await client.look_up(coordination_pb2.Lease, name, NAMESPACE))[0]


async def _release(client: Client, machine: str, name: str) -> None:
    """Try to free the Lease if this machine has it."""

    async def write(lease: coordination_pb2.Lease | None) -> None:
        if lease and lease.spec.holder_identity == machine:
            await _write(client, lease, "")

    try:
        async with time_limit(_RELEASE_SECONDS):
            # Retry after a conflict, because a renewal that was cancelled may still get stored.
            await read_merge_write(client, partial(_read, client, name), write)
    except (H9sError, TimeoutError) as error:
        logger.info("the lease of the upgrade will expire in a minute: %s", error)


async def _write(client: Client, lease: coordination_pb2.Lease, holder: str) -> None:
    await client.commit([_held_by(lease, holder, client.clock.wall())])


def _new(name: str) -> coordination_pb2.Lease:
    return coordination_pb2.Lease(metadata=meta_pb2.ObjectMeta(name=name, namespace=NAMESPACE))


def _held_by(old: coordination_pb2.Lease, holder: str, now: float) -> operations.Operation:
    """Return the operation that gives the Lease to this holder. The holder "" frees it."""
    lease = copy.deepcopy(old)
    lease.spec.holder_identity = holder
    lease.spec.lease_duration_seconds = _DURATION_SECONDS
    lease.spec.renew_time.FromMilliseconds(int(1000 * now))
    return operations.update(lease) if lease.metadata.resource_version else operations.create(lease)
