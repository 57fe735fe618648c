"""Finds, follows and cancels Maintenances, for the commands that have asked for them."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from functools import partial
from typing import TYPE_CHECKING

from h9s._pb.maintenance_pb2 import Maintenance
from h9s.api.machines import maintenance
from h9s.client.objects.updates import read_merge_write
from h9s.concurrency.time_limit import time_limit
from h9s.errors import CommandError, TimeoutExpiredError, UnavailableError

if TYPE_CHECKING:
    from h9s.client.client import Client

_POLL_SECONDS = 1.0
_READ_SECONDS = 10.0


async def find_maintenance(client: Client, action: str) -> Maintenance:
    """Return the Maintenance of this action that is in progress, or else the last one. Raises CommandError if
    there is none."""
    requests = maintenance.by_age((await client.list(Maintenance)).items, action)
    if not requests:
        article = "an" if action == maintenance.UPGRADE else "a"
        raise CommandError(f"the cluster has no record of {article} {action.lower()}")
    # For drills, prefer the last one with an outcome to a later one that was refused or cancelled.
    last = maintenance.latest(requests, action) if action == maintenance.DRILL else None
    # Choose by the last write, not by age. A request that was refused during a round of reboots is newer than
    # that round, but has ended before it.
    last = last or max(requests, key=lambda each: int(each.metadata.resource_version))
    return next(filter(maintenance.is_active, reversed(requests)), last)


async def cancel_maintenance(client: Client, action: str) -> Maintenance:
    """Ask the Maintenance of this action to stop, and return it. Raises CommandError if none is active."""

    async def write(request: Maintenance) -> Maintenance:
        if not maintenance.is_active(request):
            raise CommandError(f"no {action.lower()} is in progress")
        request.spec.cancelled = True
        return await client.update(request)

    return await read_merge_write(client, partial(find_maintenance, client, action), write)


async def follow_maintenance(client: Client, request: Maintenance) -> AsyncIterator[tuple[Maintenance, str]]:
    """Yield the Maintenance each second until it has ended, also if this machine is cut off in between. The
    text says what it waits for, and is "" unless that is new. Raises CommandError."""
    name = request.metadata.name
    last_news = ""
    started_at = answered_at = client.clock.monotonic()
    while maintenance.is_active(request):
        await asyncio.sleep(_POLL_SECONDS)
        try:
            async with time_limit(_READ_SECONDS):
                request = await client.get(Maintenance, name)
            news, answered_at = request.status.message, client.clock.monotonic()
        except (TimeoutError, TimeoutExpiredError, UnavailableError) as error:
            news = "the cluster is unreachable from this machine; retrying"
            patience = request.spec.timeout_seconds + request.spec.cut_seconds
            if client.clock.monotonic() - answered_at > patience:
                raise CommandError(
                    f"the cluster is still unreachable; the last status was: {request.status.message}"
                ) from error
        if not request.status.phase and answered_at - started_at > maintenance.ANSWER_SECONDS:
            raise CommandError(
                f"no server has accepted {name}, so it has expired. Run `h9s doctor` on the servers"
            )
        is_new = news != last_news and maintenance.is_active(request)
        last_news = news
        yield request, news if is_new else ""
