"""The Lease of the machine that is being upgraded: one at a time.

It lasts for a minute and is renewed, so a machine that dies during its upgrade does not block the others for
longer.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from h9s._pb import coordination_pb2
from h9s.client.client import Client
from h9s.client.updates import read_merge_write
from h9s.clock import now_timestamp
from h9s.concurrency.time_limit import time_limit
from h9s.conventions.upgrades import NAMESPACE, UPGRADE
from h9s.errors import AlreadyExistsError, ConflictError, H9sError, RefusedError

logger = logging.getLogger(__name__)

_DURATION_SECONDS = 60
_INTERVAL_SECONDS = 15.0
_RELEASE_SECONDS = 5.0


@asynccontextmanager
async def upgrade_lease(client: Client, machine: str) -> AsyncIterator[None]:
    """Hold the Lease. Raises RefusedError if another machine has it."""
    await _take(client, machine)
    renewal = asyncio.create_task(_renew(client, machine))
    try:
        yield
    finally:
        renewal.cancel()
        await _release(client, machine)


def refusal(lease: coordination_pb2.Lease, machine: str, *, now: float) -> str:
    """Why this machine may not take the Lease now; "" if it may. Pure."""
    spec = lease.spec
    left = spec.renew_time.ToSeconds() + spec.lease_duration_seconds - now
    if spec.holder_identity in ("", machine) or left <= 0:
        return ""
    return (
        f"{spec.holder_identity} is being upgraded: wait until it has finished;"
        f" if it has failed, this machine may begin in {left:.0f} s"
    )


async def _take(client: Client, machine: str) -> None:
    lease, _ = await client.look_up(coordination_pb2.Lease, UPGRADE, NAMESPACE)
    if lease is not None and (reason := refusal(lease, machine, now=client.clock.wall())):
        raise RefusedError(reason)
    try:
        await _write(client, lease or coordination_pb2.Lease(), machine)
    except (AlreadyExistsError, ConflictError) as error:
        raise RefusedError("another machine has just begun its upgrade: wait for it") from error


async def _renew(client: Client, machine: str) -> None:
    while True:
        await asyncio.sleep(_INTERVAL_SECONDS)
        try:
            lease, _ = await client.look_up(coordination_pb2.Lease, UPGRADE, NAMESPACE)
            if lease is not None and lease.spec.holder_identity == machine:
                await _write(client, lease, machine)
        except H9sError as error:
            # The only apiserver may be the one that restarts.
            logger.debug("cannot renew the lease of the upgrade: %s", error.message)


async def _release(client: Client, machine: str) -> None:
    async def read() -> coordination_pb2.Lease | None:
        return (await client.look_up(coordination_pb2.Lease, UPGRADE, NAMESPACE))[0]

    async def write(lease: coordination_pb2.Lease | None) -> None:
        if lease is not None and lease.spec.holder_identity == machine:
            await _write(client, lease, "")

    try:
        async with time_limit(_RELEASE_SECONDS):
            # A renewal that was cancelled may still be stored.
            await read_merge_write(client, read, write)
    except (H9sError, TimeoutError) as error:
        logger.info("the lease of the upgrade will expire in a minute: %s", error)


async def _write(client: Client, lease: coordination_pb2.Lease, holder: str) -> None:
    lease.metadata.name, lease.metadata.namespace = UPGRADE, NAMESPACE
    lease.spec.holder_identity = holder
    lease.spec.lease_duration_seconds = _DURATION_SECONDS
    lease.spec.renew_time.CopyFrom(now_timestamp(client.clock))
    await (client.update if lease.metadata.resource_version else client.create)(lease)
