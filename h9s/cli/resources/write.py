"""Creates, replaces and updates objects. Every command writes through this module.

Each write records the command as the manager of the fields that it sets.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from h9s.api.kinds import ApiObject, Kind, M
from h9s.cli.printers.objects import print_reports
from h9s.cli.reporter import TerminalReporter
from h9s.cli.resources.object_arguments import ObjectArgument
from h9s.cli.session import Session
from h9s.client import operations
from h9s.client.objects.commits import commit, commit_in_batches
from h9s.client.objects.served_objects import get_object
from h9s.client.objects.updates import STATUS_SUBRESOURCES, given_revision, read_merge_write, write_operation
from h9s.client.objects.write_results import has_changed, written
from h9s.concurrency.bounded import gather_bounded
from h9s.errors import (
    ConflictError,
    H9sError,
)

if TYPE_CHECKING:
    from h9s.client.client import Client


#: A manifest, and the object as it is now.
_Replacement = tuple[ApiObject, ApiObject]


async def create_objects(
    client: Client,
    messages: Sequence[ApiObject],
    *,
    session: Session,
    dry_run: bool = False,
    strict: bool = False,
) -> list[ApiObject]:
    """Create all objects, in one transaction if they fit into one; return them as stored, in the same
    order."""
    messages = [_recorded(message, None, session) for message in messages]
    ordered = sorted(range(len(messages)), key=lambda index: operations.creation_order(messages[index]))
    created = {}
    sent = [operations.create(messages[index]) for index in ordered]
    async for batch in commit_in_batches(client, sent, TerminalReporter(), dry_run=dry_run, strict=strict):
        # `batch.start` is the position in `sent` of the batch's first operation.
        for index, stored in zip(ordered[batch.start :], batch.objects, strict=False):
            created[index] = await written(client, session.kinds.of(messages[index]), stored, messages[index])
    return [created[index] for index in range(len(messages))]


def create_and_report(
    session: Session,
    messages: Sequence[ApiObject],
    output: str | None,
    dry_run: str,
    *,
    strict: bool = False,
) -> None:
    """Create all objects or none, and print the result; with --dry-run=client, only print it."""
    create = partial(
        create_objects, messages=messages, session=session, dry_run=dry_run == "server", strict=strict
    )
    created = messages if dry_run == "client" else session.run(create)
    print_reports([(message, "created") for message in created], output=output, dry_run=dry_run)


async def replace_objects(
    client: Client,
    messages: Sequence[ApiObject],
    *,
    session: Session,
    dry_run: bool = False,
    strict: bool = False,
    patch: bool = False,
) -> list[ApiObject]:
    """Replace existing objects, in one transaction if they fit; return them as stored, in the
    same order. Raises NotFoundError, and ConflictError if one has an old resourceVersion.

    With `patch`, it needs the permission `patch` instead of `update`.
    """
    replaced: list[ApiObject] = []

    async def read() -> list[_Replacement]:
        # On a retry, skip the objects that earlier batches have already replaced.
        rest = messages[len(replaced) :]
        currents = await gather_bounded(
            get_object(client, session.kinds.of(each), each.metadata.name, each.metadata.namespace)
            for each in rest
        )
        return list(zip(rest, currents, strict=True))

    async def write(pairs: list[_Replacement]) -> None:
        sent = [write_operation(_replacement(*pair, session), patch=patch) for pair in pairs]
        async for batch in commit_in_batches(
            client, sent, TerminalReporter(), dry_run=dry_run, strict=strict
        ):
            for (message, _), stored in zip(pairs[batch.start :], batch.objects, strict=False):
                replaced.append(await written(client, session.kinds.of(message), stored, message))

    def is_race(error: H9sError, before: list[_Replacement], _after: object) -> bool:
        return isinstance(error, ConflictError) and not any(_is_stale(*pair) for pair in before)

    await read_merge_write(client, read, write, is_race=is_race)
    return replaced


def _replacement(message: ApiObject, current: ApiObject, session: Session) -> ApiObject:
    wanted = _recorded(message, current, session)
    # The field managers are right only for the version that was read.
    wanted.metadata.resource_version = given_revision(message) or current.metadata.resource_version
    return wanted


def _is_stale(message: ApiObject, current: ApiObject) -> bool:
    """Return whether the manifest names another resourceVersion or uid than the stored object has. Trying
    again cannot help then."""
    given, stored = message.metadata, current.metadata
    return given_revision(message) not in ("", stored.resource_version) or given.uid not in ("", stored.uid)


def _recorded(message: M, old: M | None, session: Session, subresource: str = "") -> M:
    """Return a copy in which the command manages the fields that differ from `old`."""
    from h9s.api.managed_fields import record_update

    recorded = copy.deepcopy(message)
    record_update(
        recorded,
        old,
        manager=session.field_manager,
        now=session.now,
        subresource=subresource,
        kind=session.kinds.of(message),
    )
    return recorded


async def update_objects(
    client: Client,
    objects: Iterable[ApiObject | ObjectArgument],
    change: Callable[[Any], None],
    *,
    session: Session,
    done: str,
    unchanged: str = "",
    dry_run: str = "none",
    subresource: str = "",
) -> list[tuple[ApiObject, str]]:
    """Read each object anew, let `change` change it in place, and write it back, one after the other.

    Returns each object as stored, with the words that `print_reports` prints for it. These are `done`, or
    `unchanged` if that is given and the object is as before. `dry_run` is the value of --dry-run.

    The user needs the permission `patch` for the subresource, as with kubectl. The subresources `status` and
    `approval` write only the status, and the others do not write it.
    """

    async def write(kind: Kind, current: ApiObject) -> tuple[ApiObject, bool]:
        wanted = copy.deepcopy(current)
        change(wanted)
        if wanted == current or dry_run == "client":
            return wanted, wanted != current
        if subresource in STATUS_SUBRESOURCES:
            # Of the metadata, only the field managers may change.
            wanted.metadata.CopyFrom(current.metadata)
        wanted = _recorded(
            wanted, current, session, subresource if subresource in (*STATUS_SUBRESOURCES, "resize") else ""
        )
        operation = write_operation(wanted, patch=True, subresource=subresource)
        response = await commit(client, [operation], TerminalReporter(), dry_run=dry_run == "server")
        updated = await written(client, kind, response.objects[0], wanted)
        return updated, has_changed(current, wanted, updated)

    reports = []
    for each in objects:
        if isinstance(each, ObjectArgument):
            kind, name, namespace = each.kind, each.name, session.namespace
        else:
            kind, name, namespace = session.kinds.of(each), each.metadata.name, each.metadata.namespace
        read = partial(get_object, client, kind, name, namespace)
        updated, changed = await read_merge_write(client, read, partial(write, kind))
        verb = unchanged if unchanged and not changed else done
        reports.append((updated, verb))
    return reports
