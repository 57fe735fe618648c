"""Deletes objects and waits until they are gone."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from h9s.api.kinds import ApiObject, kind_of
from h9s.api.objects import from_object
from h9s.cli.reporter import TerminalReporter
from h9s.cli.resources.object_arguments import ObjectArgument
from h9s.cli.resources.read import Query, ReadResult, read_argument_or_error, split_fields, watch_object
from h9s.cli.resources.waiting import first, waiting_for
from h9s.client import operations
from h9s.client.objects.commits import commit_in_batches
from h9s.client.objects.updates import read_merge_write
from h9s.concurrency.bounded import MAX_WATCHES, gather_bounded
from h9s.errors import ForbiddenError, NotFoundError

if TYPE_CHECKING:
    from h9s.client.client import Client


@dataclass(frozen=True)
class DeleteOptions:
    """How to delete objects."""

    #: Seconds that pods have to stop; None: what each pod says.
    grace_period: int | None = None
    #: Background, Foreground or Orphan.
    propagation: str = "Background"
    dry_run: bool = False


@dataclass(frozen=True)
class DeleteResult:
    """What `delete_objects` did."""

    #: The deleted objects, as they were before.
    objects: tuple[ApiObject, ...]
    #: One error for each name that does not exist.
    missing: tuple[NotFoundError, ...]


async def delete_objects(
    client: Client, wanted: Sequence[tuple[ObjectArgument, Query]], deletion: DeleteOptions
) -> DeleteResult:
    """Delete the objects that exist, in as few transactions as possible.

    If an object was replaced by another one of the same name after it was read, everything is read again.
    """

    async def write(found: DeleteResult) -> DeleteResult:
        grace, policy = deletion.grace_period, deletion.propagation
        sent = [
            operations.delete(each, grace_period_seconds=grace, propagation_policy=policy)
            for each in found.objects
        ]
        async for _ in commit_in_batches(
            client, sent, TerminalReporter(quiet=True), dry_run=deletion.dry_run
        ):
            pass
        return found

    return await read_merge_write(client, lambda: _read(client, wanted), write)


async def _read(client: Client, wanted: Sequence[tuple[ObjectArgument, Query]]) -> DeleteResult:
    results = await gather_bounded((_read_existing(client, argument, query) for argument, query in wanted))
    objects: dict[str, ApiObject] = {}
    missing: list[NotFoundError] = []
    for result in results:
        if isinstance(result, NotFoundError):
            missing.append(result)
        else:
            objects.update((message.metadata.uid, message) for message in result.objects)
    return DeleteResult(tuple(objects.values()), tuple(missing))


async def _read_existing(
    client: Client, argument: ObjectArgument, query: Query
) -> ReadResult | NotFoundError:
    _, needs_conversion = split_fields(argument.kind, query.field_selector)
    if argument.kind.definition is not None and not needs_conversion:
        # Without its definition, a custom kind is read as it is stored. Its objects can then be deleted while
        # their conversion webhook is down.
        argument = replace(argument, kind=replace(argument.kind, definition=None))
    try:
        return await read_argument_or_error(client, argument, query)
    except ForbiddenError:
        if not argument.name:
            raise
    # As with kubectl, deleting by name needs no permission to read.
    try:
        # The answer to a dry run of the deletion has the object.
        trial = await client.commit(
            [operations.delete(argument.kind, argument.name, query.namespace)], dry_run=True
        )
    except NotFoundError as error:
        return error
    return ReadResult(argument, (from_object(trial.objects[0]),))


async def wait_until_deleted(client: Client, objects: Sequence[ApiObject], *, timeout: float) -> None:
    """Wait until these objects are deleted; new objects of the same names do not count. Raises
    CommandError after `timeout` seconds (0: no limit), with the names of those that still exist."""
    remaining = {each.metadata.uid: f"{kind_of(each).singular}/{each.metadata.name}" for each in objects}

    async def wait(message: ApiObject) -> None:
        metadata = message.metadata
        states = watch_object(client, kind_of(message), metadata.name, metadata.namespace)
        await first(states, lambda current: current is None or current.metadata.uid != metadata.uid)
        del remaining[metadata.uid]

    async with waiting_for(lambda: f"the deletion of {', '.join(remaining.values())}", timeout):
        await gather_bounded(map(wait, objects), limit=MAX_WATCHES)
