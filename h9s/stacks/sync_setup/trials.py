"""Tests a repository, or new keys, before they are kept. All coroutines raise H9sError.

Only a server can reach the repository as the sync will, so a *trial* is a real Sync with `plan_only`. It is
removed however the test ends, also if the caller is cancelled. It stays only if the caller's process dies or
loses its permissions, and then `howbectl sync ls` and the web page warn of it.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.sync_pb2 import Sync, SyncStatus
from h9s.api.stacks import syncs
from h9s.client.objects.following import follow
from h9s.concurrency.tasks import abandon, shielded
from h9s.concurrency.time_limit import time_limit
from h9s.errors import CommandError, H9sError, RefusedError, TimeoutExpiredError
from h9s.stacks.sync_setup import keys, writes

if TYPE_CHECKING:
    from h9s.client.client import Client

#: How long a run may take besides its two calls to the Git server.
_PLANNING_SECONDS = 180
#: So much of a sync's name fits into the name of the trial of its keys.
_NAME_PREFIX_LENGTH = 40


@asynccontextmanager
async def trial(client: Client, sync: Sync, data: writes.Keys, *, with_account: bool) -> AsyncIterator[Sync]:
    """Create a sync that has `plan_only`, and yield it with its plan. Afterwards it is removed, unless the
    block has activated it. Raises RefusedError if the repository cannot be used."""
    creation = asyncio.create_task(writes.create(client, sync, data, with_account=with_account))
    try:
        yield await _planned(client, await shielded(creation))
    finally:
        removal = asyncio.create_task(_discard(client, creation))
        abandon(removal)
        await shielded(removal)


async def _planned(client: Client, created: Sync) -> Sync:
    seconds = 2 * created.spec.timeout_seconds + _PLANNING_SECONDS
    try:
        async with time_limit(seconds):
            sync = await follow(client, created, lambda it: it.status.observed_generation > 0)
    except TimeoutError:
        raise TimeoutExpiredError(
            f"no server has finished the test within {seconds} s: check that the servers are running"
        ) from None
    if sync.status.error:
        raise RefusedError(sync.status.error)
    return sync


async def _discard(client: Client, creation: asyncio.Task[Sync]) -> None:
    # A commit that is under way may still succeed, so wait for it even if the caller has left.
    await asyncio.wait([creation])
    if creation.cancelled() or creation.exception():
        return
    created = creation.result()
    try:
        await writes.discard_plan(client, created)
    except H9sError as error:
        raise CommandError(
            f"sync {created.metadata.name} was created for the test, and is left behind with its keys: "
            f"{error.message}"
        ) from error


async def replace_keys(client: Client, sync: Sync, given: writes.Keys) -> None:
    """Give a sync these keys, if they pass a trial. Until then, it goes on with the old ones."""
    name = sync.metadata.name
    stored = await writes.read_secret(client, sync)
    data = keys.merge(sync.spec.url, given, stored.data if stored else {})
    twin = _key_trial(sync, suffix=client.rng.randbytes(3).hex())
    async with trial(client, twin, data, with_account=False) as tried:
        if syncs.AGE_KEY in given:
            _require_fitting_age_key(tried.status)

    def require_same_repository(current: Sync) -> None:
        if current.metadata.uid != sync.metadata.uid or current.spec.url != sync.spec.url:
            raise CommandError(f"sync {name} was changed during the test, so its keys were not replaced")

    await writes.change(client, name, require_same_repository, given)


def _require_fitting_age_key(status: SyncStatus) -> None:
    # A server of 0.4.0 plans the folders instead, and counts every age key as tried.
    if status.folders:
        raise RefusedError(f"server {status.server} cannot test an age key before it is upgraded")
    if not status.tried_key:
        raise RefusedError("; ".join(["the age key does not fit", *status.warnings]))


def _key_trial(sync: Sync, suffix: str) -> Sync:
    name = sync.metadata.name
    metadata = ObjectMeta(
        name=f"{name[:_NAME_PREFIX_LENGTH]}-test-{suffix}", annotations={syncs.TESTS_KEYS_OF: name}
    )
    twin = Sync(metadata=metadata, spec=sync.spec)
    twin.spec.ClearField("request")
    writes.activate(twin)
    twin.spec.plan_only = True
    return twin
