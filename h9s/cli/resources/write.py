"""Creates, replaces and updates objects. Every command writes through this module.

An update reads an object, changes it and writes it back. On a conflict it starts again, so that no command
overwrites the change of another. Each write records the command as the manager of the fields that it sets.
"""

from __future__ import annotations

import asyncio
import copy
import re
from collections import deque
from collections.abc import AsyncGenerator, Callable, Sequence
from typing import TYPE_CHECKING, NamedTuple

import click

from h9s.api.kinds import ApiObject, M, kind_of
from h9s.api.manifests.unsupported_fields import WHOLE_KIND
from h9s.api.objects import from_any, from_object
from h9s.api.resource_versions import object_revision
from h9s.cli.printers.objects import object_name, print_reports, print_warning
from h9s.cli.resources.read import get_object
from h9s.cli.session import Session
from h9s.errors import (
    ConflictError,
    H9sError,
    TimeoutExpiredError,
    TooLargeError,
)

if TYPE_CHECKING:
    from h9s._pb import api_pb2
    from h9s.client.client import Client

#: How often an update is tried. After each conflict, another client has made progress.
MAX_ATTEMPTS = 50
#: The longest pause before the next attempt, in seconds. It is random, so that the same clients do not
#: collide again.
MAX_BACKOFF = 0.03
#: The limits of a transaction in the apiserver: operations, and bytes, minus some for what the apiserver
#: adds.
_MAX_OPERATIONS = 1000
_MAX_BYTES = 1400 * 1024
_NAMESPACE = "/h9s.v1.Namespace"


async def create_objects(
    client: Client,
    messages: Sequence[ApiObject],
    *,
    session: Session,
    dry_run: bool = False,
    strict: bool = False,
    record: bool = True,
) -> list[ApiObject]:
    """Create all objects, in one transaction if they fit; return them as stored, in the same
    order. Unless `record`, they keep the field managers that they have."""
    from h9s.client import operations

    if record:
        messages = [_recorded(message, None, session) for message in messages]
    ordered = sorted(range(len(messages)), key=lambda index: creation_order(messages[index]))
    created = {}
    sent = [operations.create(messages[index]) for index in ordered]
    async for part in commit_in_batches(client, sent, dry_run=dry_run, strict=strict):
        for index, stored in zip(ordered[part.start :], part.objects, strict=False):
            created[index] = from_object(stored) if stored.HasField("value") else messages[index]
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
    if dry_run == "client":
        created = list(messages)
    else:

        async def work(client: Client) -> list[ApiObject]:
            return await create_objects(
                client, messages, session=session, dry_run=dry_run == "server", strict=strict
            )

        created = session.run(work)
    print_reports([(message, "created") for message in created], output=output, dry_run=dry_run)


async def replace_objects(
    client: Client,
    messages: Sequence[ApiObject],
    *,
    session: Session,
    dry_run: bool = False,
    strict: bool = False,
) -> list[ApiObject]:
    """Replace existing objects, in one transaction if they fit; return them as stored, in the
    same order. Raises NotFoundError, and ConflictError if one has an old resourceVersion."""
    replaced: list[ApiObject] = []
    for attempt in range(MAX_ATTEMPTS):
        rest = messages[len(replaced) :]
        currents = await asyncio.gather(
            *(get_object(client, type(each), each.metadata.name, each.metadata.namespace) for each in rest)
        )
        pairs = list(zip(rest, currents, strict=True))
        sent = [_replacement(message, current, session) for message, current in pairs]
        try:
            async for part in commit_in_batches(client, sent, dry_run=dry_run, strict=strict):
                replaced += [
                    from_object(stored) if stored.HasField("value") else message
                    for message, stored in zip(rest[part.start :], part.objects, strict=False)
                ]
        except ConflictError:
            if attempt == MAX_ATTEMPTS - 1 or any(_is_stale(*pair) for pair in pairs):
                raise
            await asyncio.sleep(session.rng.uniform(0, MAX_BACKOFF))
        else:
            break
    return replaced


def _replacement(message: ApiObject, current: ApiObject, session: Session) -> api_pb2.Operation:
    from h9s.client import operations

    wanted = _recorded(message, current, session)
    # The field managers are right only for the version that was read.
    wanted.metadata.resource_version = revision_of(message) or current.metadata.resource_version
    return operations.update(wanted)


def _is_stale(message: ApiObject, current: ApiObject) -> bool:
    given, stored = message.metadata, current.metadata
    return revision_of(message) not in ("", stored.resource_version) or given.uid not in ("", stored.uid)


def revision_of(message: ApiObject) -> str:
    """Return a manifest's resourceVersion as howbectl prints it, also if kubectl printed the manifest."""
    metadata = message.metadata
    if not re.fullmatch(r"[0-9]{1,30}", metadata.resource_version):
        return metadata.resource_version
    return str(object_revision(int(metadata.resource_version), metadata.namespace, metadata.name))


def _recorded(message: M, old: M | None, session: Session, subresource: str = "") -> M:
    """Return a copy in which the command manages the fields that differ from `old`."""
    from h9s.api.managed_fields import record_update

    recorded = copy.deepcopy(message)
    record_update(recorded, old, manager=session.field_manager, now=session.now, subresource=subresource)
    return recorded


async def update_with_retry(
    client: Client,
    cls: type[M],
    name: str,
    namespace: str,
    change: Callable[[M], None],
    *,
    session: Session,
    dry_run: str = "none",
    status_only: bool = False,
    record: bool = True,
) -> tuple[M, bool]:
    """Read an object, let `change` change it in place, and write it back; retry on conflict.

    Returns the object as stored, and whether it is different from before. Only the spec and metadata are
    written, or only the status if `status_only`. `dry_run`: the value of --dry-run. Unless `record`,
    the field managers stay as `change` leaves them.
    """
    for attempt in range(MAX_ATTEMPTS):
        current = await get_object(client, cls, name, namespace)
        wanted = copy.deepcopy(current)
        change(wanted)
        if wanted == current:
            return current, False
        if dry_run == "client":
            return wanted, True
        from h9s.client import operations

        if status_only:
            # Of the metadata, only the field managers may change.
            wanted.metadata.CopyFrom(current.metadata)
        if record:
            wanted = _recorded(wanted, current, session, "status" if status_only else "")
        operation = operations.update_status(wanted) if status_only else operations.update(wanted)
        operation.with_metadata = status_only
        try:
            response = await commit(client, [operation], dry_run=dry_run == "server")
        except ConflictError:
            if attempt == MAX_ATTEMPTS - 1:
                raise
            await asyncio.sleep(session.rng.uniform(0, MAX_BACKOFF))
        else:
            stored = response.objects[0]
            updated = from_object(stored) if stored.HasField("value") else wanted
            assert isinstance(updated, cls)
            return updated, not equal_except_revision(updated, current)
    raise AssertionError("unreachable: the last attempt returns or raises")


def equal_except_revision(one: ApiObject, other: ApiObject) -> bool:
    """Return whether two objects differ only in resourceVersion. After a dry run, it is the version of no
    object."""
    one, other = copy.deepcopy(one), copy.deepcopy(other)
    one.metadata.resource_version = other.metadata.resource_version = ""
    return one == other


def creation_order(message: ApiObject) -> bool:
    """Sort key: cluster-scoped objects such as Namespaces come first, so that one transaction can create
    them and the objects in them."""
    return kind_of(message).namespaced


class Batch(NamedTuple):
    """The result of one transaction: the stored objects, and the index of its first operation."""

    start: int
    objects: Sequence[api_pb2.Object]


async def commit(
    client: Client, operations: Sequence[api_pb2.Operation], *, dry_run: bool = False, strict: bool = False
) -> api_pb2.CommitResponse:
    """Commit one atomic transaction and print its warnings. After a timeout, the error says that the
    change may have been made."""
    try:
        response = await client.commit(operations, dry_run=dry_run, strict=strict)
    except TimeoutExpiredError as error:
        raise TimeoutExpiredError(
            f"{error.message}; the change may have been made: check before you repeat it"
        ) from error
    for warning in response.warnings:
        about = object_name(from_any(operations[warning.operation].object))
        if warning.path == WHOLE_KIND:
            print_warning(f"{about} {warning.message}")
        else:
            print_warning(f"{about}: {warning.path} has no effect: {warning.message}")
    return response


async def commit_in_batches(
    client: Client,
    operations: Sequence[api_pb2.Operation],
    *,
    dry_run: bool = False,
    strict: bool = False,
    quiet: bool = False,
) -> AsyncGenerator[Batch, None]:
    """Commit all operations in order, in as few transactions as possible; yield each result at once.

    Tells the user if there are several transactions, unless `quiet`. If one fails, the earlier ones stay, and
    the error's message says how many operations they had.
    """
    waiting = deque(_split_into_batches(operations) if operations else ())
    done = 0
    while waiting:
        part = waiting.popleft()
        if len(part) < len(operations) and not quiet:
            count = len(operations)
            click.echo(f"{count} objects are too many for one transaction: using several", err=True)
            quiet = True
        # A dry run stores nothing, so later batches need the namespaces of the earlier ones again.
        namespaces = [each for each in operations[:done] if _is_namespace(each)] if dry_run else []
        try:
            response = await commit(client, [*namespaces, *part], dry_run=dry_run, strict=strict)
        except TooLargeError:
            half = len(part) // 2
            if not half:
                raise
            waiting.extendleft((part[half:], part[:half]))
            continue
        except H9sError as error:
            if done and not dry_run:
                error.message += f" (of {len(operations)} objects, the first {done} were written before that)"
            raise
        yield Batch(done, response.objects[len(namespaces) :])
        done += len(part)


def _split_into_batches(operations: Sequence[api_pb2.Operation]) -> list[Sequence[api_pb2.Operation]]:
    parts: list[Sequence[api_pb2.Operation]] = []
    start = size = 0
    for index, operation in enumerate(operations):
        own = operation.ByteSize()
        if index > start and (size + own > _MAX_BYTES or index - start == _MAX_OPERATIONS):
            parts.append(operations[start:index])
            start, size = index, 0
        size += own
    return [*parts, operations[start:]]


def _is_namespace(operation: api_pb2.Operation) -> bool:
    return operation.HasField("object") and operation.object.type_url.endswith(_NAMESPACE)
