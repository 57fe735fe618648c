"""Reads objects, merges a change into them and writes them back, without losing the change of another client.

howbectl, the gateway, submissions, stacks and undo all write this way. A write names the resourceVersion that
was read, also because the field managers that it records are right only for that version. If another client
was faster, everything starts again.
"""

from __future__ import annotations

import asyncio
import copy
import re
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, TypeVar, cast

from h9s._pb.api_pb2 import Operation
from h9s.api.kinds import ApiObject, M
from h9s.api.objects import from_object
from h9s.api.resource_versions import object_revision
from h9s.client import operations
from h9s.errors import AlreadyExistsError, ConflictError, H9sError, NotFoundError

if TYPE_CHECKING:
    from h9s.client.client import Client

S = TypeVar("S")
T = TypeVar("T")

STATUS_SUBRESOURCES = ("status", "approval")
#: The errors of a write that another client may have caused.
RACES = (AlreadyExistsError, ConflictError, NotFoundError)
#: How often a write is tried. After each race, another client has made progress.
MAX_ATTEMPTS = 50
#: The longest pause before the next attempt, in seconds. It is random, so that the same clients do not
#: collide again.
_MAX_PAUSE = 0.03


def has_moved(_error: H9sError, before: object, after: object) -> bool:
    """Return whether the state has changed. If not, the error has another cause, such as a missing
    namespace."""
    return before != after


def _is_race(error: H9sError, before: object, after: object) -> bool:
    return isinstance(error, ConflictError) or before != after


async def read_merge_write(
    client: Client,
    read: Callable[[], Awaitable[S]],
    write: Callable[[S], Awaitable[T]],
    *,
    attempts: int | None = MAX_ATTEMPTS,
    is_race: Callable[[H9sError, S, S], bool] = _is_race,
) -> T:
    """Pass the state that `read` returns to `write`, which merges and commits; return what that returns.

    If `write` raises one of `RACES`, the state is read again. `is_race(error, before, after)` then decides
    whether to try again or to raise the error. By default a conflict is retried, and so is any of these
    errors if the state has changed.

    If `attempts` is None, there are no limit and no pauses. That is for servers, where the time limit of the
    request ends the attempts.
    """
    state = await read()
    failures = 0
    while True:
        try:
            return await write(state)
        except RACES as error:
            failures += 1
            if failures == attempts:
                raise
            if attempts is not None:
                await asyncio.sleep(client.rng.uniform(0, _MAX_PAUSE))
            before = state
            state = await read()
            if not is_race(error, before, state):
                raise


async def change_status(
    client: Client, obj: M, edit: Callable[[M], None], *, guards: Sequence[Operation] = ()
) -> M:
    """Let `edit` change the current status in place, and write it if it differs. Raises NotFoundError if the
    object is gone. `guards` are further operations of the same transaction, which can make it fail."""

    async def write(current: M) -> M:
        if current.metadata.uid != obj.metadata.uid:
            raise NotFoundError(f"{obj.metadata.name!r} was deleted meanwhile")
        changed = copy.deepcopy(current)
        edit(changed)
        if changed == current:
            return current
        response = await client.commit([operations.update_status(changed), *guards])
        return cast("M", from_object(response.objects[0]))

    return await read_merge_write(
        client, lambda: client.get(type(obj), obj.metadata.name, obj.metadata.namespace), write
    )


def write_operation(
    wanted: ApiObject, *, exists: bool = True, patch: bool = False, subresource: str = ""
) -> Operation:
    """Return the operation that stores the result of a merge. `patch` and `subresource` say which permission
    an update needs. For one of `STATUS_SUBRESOURCES`, only the status and its field managers are written."""
    if not exists:
        return operations.create(wanted)
    if subresource in STATUS_SUBRESOURCES:
        operation = operations.update_status(wanted)
        operation.subresource = "" if subresource == "status" else subresource
        operation.with_metadata = True
    else:
        operation = operations.update(wanted)
        operation.subresource = subresource
    operation.patch = patch
    return operation


def given_revision(manifest: ApiObject) -> str:
    """Return the revision of the store that a manifest's resourceVersion stands for.

    howbectl prints revisions, but kubectl prints the REST API's numbers (see `h9s.api.resource_versions`).
    Both are understood. A text that is no number, such as "", is returned as it is.
    """
    metadata = manifest.metadata
    if not re.fullmatch(r"[0-9]{1,30}", metadata.resource_version):
        return metadata.resource_version
    return str(object_revision(int(metadata.resource_version), metadata.namespace, metadata.name))
