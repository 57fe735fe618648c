"""The Lease that lets only one upgrade, round of reboots or drill happen at a time.

It lasts for a minute and is renewed, so a machine that dies during its upgrade does not block the others for
longer.

`h9s upgrade --all` also holds a second Lease, the *reservation*. It keeps reboots and drills from starting
between the upgrades of two machines.
"""

from __future__ import annotations

import asyncio
import copy
import logging
import math
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass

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
#: The holder of the reservation. It appears in messages: "the cluster is being upgraded".
_ALL_MACHINES = "the cluster"


@asynccontextmanager
async def upgrade_lease(client: Client, machine: str, name: str = UPGRADE) -> AsyncIterator[None]:
    """Hold the Lease `name` for `machine` during the block. Raises RefusedError if somebody else has it."""
    await _take(client, machine, name)
    renewal = asyncio.create_task(_renew(client, machine, name))
    try:
        yield
    finally:
        renewal.cancel()
        await release_lease(client, machine, name)


@asynccontextmanager
async def reserved_for_upgrades(client: Client) -> AsyncIterator[None]:
    """Keep reboots and drills from taking the Lease. Raises RefusedError if one has it."""
    async with upgrade_lease(client, _ALL_MACHINES, RESERVATION):
        lock = await MaintenanceLock.read(client)
        if lock.maintenance and (reason := refusal(lock.lease, _ALL_MACHINES, now=lock.now)):
            raise RefusedError(reason)
        yield


@dataclass(frozen=True)
class MaintenanceLock:
    """Both Leases as they were read at the time `now`, for use by a Maintenance (a round of reboots or a
    drill).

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

    def refusal(self, maintenance: str) -> str:
        """Return why the Maintenance of this name cannot have the Lease, or ""."""
        if self.maintenance == maintenance:
            return ""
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
    lease, _ = await client.look_up(coordination_pb2.Lease, name, NAMESPACE)
    if lease is not None and (reason := refusal(lease, machine, now=client.clock.wall())):
        raise RefusedError(reason)
    try:
        await _write(client, lease or _new(name), machine)
    except (AlreadyExistsError, ConflictError) as error:
        raise RefusedError("another machine has just begun its upgrade: wait for it") from error


async def _renew(client: Client, machine: str, name: str) -> None:
    while True:
        await asyncio.sleep(_INTERVAL_SECONDS)
        try:
            lease, _ = await client.look_up(coordination_pb2.Lease, name, NAMESPACE)
            if lease is not None and lease.spec.holder_identity == machine:
                await _write(client, lease, machine)
        except H9sError as error:
            # The only apiserver may be the one that restarts.
            logger.debug("cannot renew the lease of the upgrade: %s", error.message)


async def release_lease(client: Client, machine: str, name: str, *, ended: float = math.inf) -> None:
    """Try to free the Lease if this machine has it. `ended` is when the machine's upgrade ended: a Lease
    that was renewed later is still in use, and stays."""

    async def read() -> coordination_pb2.Lease | None:
        return (await client.look_up(coordination_pb2.Lease, name, NAMESPACE))[0]

    async def write(lease: coordination_pb2.Lease | None) -> None:
        if lease and lease.spec.holder_identity == machine and lease.spec.renew_time.seconds <= ended:
            await _write(client, lease, "")

    try:
        async with time_limit(_RELEASE_SECONDS):
            # Retry after a conflict, because a renewal that was cancelled may still get stored.
            await read_merge_write(client, read, write)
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
