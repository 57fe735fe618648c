"""Waits for states of objects, as long as --timeout allows."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import aclosing, asynccontextmanager
from typing import TYPE_CHECKING, TypeVar

from h9s._pb.coordination_pb2 import Lease
from h9s.api.stacks.syncs import NAMESPACE
from h9s.cli.errors import print_warning
from h9s.concurrency.time_limit import time_limit
from h9s.errors import CommandError

if TYPE_CHECKING:
    from h9s.client.client import Client

T = TypeVar("T")

#: A coordinator that works renews its Lease within this time.
_SILENCE_SECONDS = 15.0
#: How long to wait for a server to take a Lease that has no holder.
_ELECTION_SECONDS = 5.0


@asynccontextmanager
async def waiting_for(what: Callable[[], str], timeout: float) -> AsyncIterator[None]:
    """End the block after `timeout` seconds (0: no limit) with a CommandError that names `what` is left."""
    try:
        async with time_limit(timeout or None):
            yield
    except TimeoutError:
        raise CommandError(f"timed out waiting for {what()}") from None


async def first(states: AsyncGenerator[T, None], is_wanted: Callable[[T], object]) -> T:
    """Return the first wanted state that `watch_object` or `watch_selected` yields, and end the watch."""
    async with aclosing(states):
        async for state in states:
            if is_wanted(state):
                return state
    raise AssertionError("a watch ended")


async def warn_of_silence(client: Client, lease: str) -> None:
    """Warn if nobody renews the Lease `backups` or `syncs`. A user who may not read Leases goes without this
    hint."""
    before, _ = await client.look_up(Lease, lease, NAMESPACE)
    await asyncio.sleep(_SILENCE_SECONDS if before and before.spec.holder_identity else _ELECTION_SECONDS)
    if (await client.look_up(Lease, lease, NAMESPACE))[0] == before:
        print_warning(f"no server is coordinating {lease} right now. Run `h9s status` on a server to see why")
