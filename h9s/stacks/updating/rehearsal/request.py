"""Asks the cluster for a rehearsal in the stack's StackUpdate, renews the request, and takes it back."""

from __future__ import annotations

import asyncio
import copy
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from typing import TYPE_CHECKING

from h9s._pb.updates_pb2 import Rehearsal, RehearsalStatus, StackUpdate
from h9s.api.details import Fault
from h9s.api.kinds import is_too_new, kind_of
from h9s.api.stacks import rehearsals
from h9s.api.stacks.updates import update_name
from h9s.client import operations
from h9s.client.objects.updates import read_merge_write
from h9s.client.reporter import Reporter
from h9s.concurrency.time_limit import time_limit
from h9s.errors import AlreadyExistsError, H9sError, InvalidError, NotFoundError, RefusedError
from h9s.stacks.members import namespace_of
from h9s.stacks.updating.refusals import new_stack_update
from h9s.stacks.updating.update import Update

if TYPE_CHECKING:
    from h9s.client.client import Client

_RENEW_SECONDS = 10.0
#: How long another rehearsal of the stack is waited for. That of a killed program ends within this time.
_TURN_SECONDS = rehearsals.EXPIRY_SECONDS + 15
#: If the request cannot be taken back within this time, it is left to expire.
_END_SECONDS = 5.0


class RehearsalRequest:
    """The request for one rehearsal. Its methods raise H9sError."""

    def __init__(self, client: Client, update: Update, claims: Mapping[str, bool]) -> None:
        """Prepare to ask for copies of `claims`, each with whether it is copied whatever its size."""
        self._client = client
        self._update = update
        self._rehearsal = Rehearsal(id=f"{client.rng.getrandbits(24):06x}")
        for name, any_size in sorted(claims.items()):
            self._rehearsal.claims.add(name=name, any_size=any_size)
        self.namespace = rehearsals.namespace_name(update.stack.namespace, self._rehearsal.id)

    @asynccontextmanager
    async def held(self, reporter: Reporter) -> AsyncIterator[None]:
        """Keep the rehearsal alive for the time of the block."""
        renewing = asyncio.create_task(self._keep_renewing(), name="renew-rehearsal")
        try:
            await self._begin(reporter)
            yield
        finally:
            renewing.cancel()
            with suppress(H9sError, TimeoutError):
                async with time_limit(_END_SECONDS):
                    await read_merge_write(self._client, self._read, self._end)

    async def status(self) -> RehearsalStatus:
        """Return what the cluster says of the rehearsal. Its phase is "" until the cluster has begun."""
        current = await self._read()
        if current is None or not self._is_ours(current):
            raise RefusedError("it has expired, or somebody has updated the stack meanwhile")
        status = current.status.rehearsal
        return status if status.id == self._rehearsal.id else RehearsalStatus()

    async def _begin(self, reporter: Reporter) -> None:
        clock = self._client.clock
        deadline = clock.monotonic() + _TURN_SECONDS
        if await read_merge_write(self._client, self._read, self._ask):
            return
        reporter.tell("Waiting for another rehearsal of this stack to end.")
        while not await read_merge_write(self._client, self._read, self._ask):
            if clock.monotonic() > deadline:
                raise RefusedError("another rehearsal of this stack is under way: try again when it is over")
            await asyncio.sleep(1.0)

    async def _ask(self, current: StackUpdate | None) -> bool:
        """Store the request, unless there is another one. Return whether it is stored."""
        if current is not None and current.spec.HasField("rehearsal"):
            return self._is_ours(current)
        wanted = new_stack_update(self._update) if current is None else copy.deepcopy(current)
        wanted.spec.rehearsal.CopyFrom(self._rehearsal)
        if current is not None:
            await self._client.update(wanted)
            return True
        try:
            await self._client.create(wanted)
        except NotFoundError as error:
            if error.fault != Fault.NAMESPACE_NOT_FOUND:
                raise
            # This is the stack's first deploy.
            with suppress(AlreadyExistsError):
                await self._client.create(namespace_of(self._update.stack))
            await self._client.create(wanted)
        return True

    async def _keep_renewing(self) -> None:
        while True:
            await asyncio.sleep(_RENEW_SECONDS)
            # If the renewals keep failing, the rehearsal expires, which `status` reports.
            with suppress(H9sError):
                await read_merge_write(self._client, self._read, self._renew)

    async def _renew(self, current: StackUpdate | None) -> None:
        if current is not None and self._is_ours(current):
            current.spec.rehearsal.renewals += 1
            await self._client.update(current)

    async def _end(self, current: StackUpdate | None) -> None:
        if current is None or not self._is_ours(current):
            return
        if current.spec.HasField("refusal"):
            current.spec.ClearField("rehearsal")
            await self._client.update(current)
        else:
            await self._client.commit([operations.delete_unchanged(current)])

    async def _read(self) -> StackUpdate | None:
        stack = self._update.stack
        try:
            return (await self._client.look_up(StackUpdate, update_name(stack.name), stack.namespace))[0]
        except InvalidError as error:
            if is_too_new(kind_of(StackUpdate), error):
                raise RefusedError("a server runs an earlier version of h9s: upgrade it") from error
            raise

    def _is_ours(self, current: StackUpdate) -> bool:
        return current.spec.rehearsal.id == self._rehearsal.id
