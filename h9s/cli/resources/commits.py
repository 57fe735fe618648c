"""Commits operations, in one transaction if that is possible, and prints the cluster's warnings."""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncGenerator, Sequence
from typing import TYPE_CHECKING, NamedTuple

import click

from h9s._pb import api_pb2
from h9s._pb.extensions_pb2 import CustomResourceDefinition
from h9s.api.manifests.unsupported_fields import WHOLE_KIND
from h9s.api.objects import from_any, kind_of_any
from h9s.cli.printers.objects import object_name, print_warning
from h9s.errors import H9sError, TimeoutExpiredError, TooLargeError

if TYPE_CHECKING:
    from h9s.client.client import Client

#: The limits of a transaction in the apiserver: operations, and bytes, minus some for what the apiserver
#: adds.
_MAX_OPERATIONS = 1000
_MAX_BYTES = 1400 * 1024
_NAMESPACE = "/h9s.v1.Namespace"
_DEFINITION = "/h9s.v1.CustomResourceDefinition"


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

    Definitions must come first. If their objects follow, these get another transaction. Tells the user if
    there are too many operations for one, unless `quiet`. If a transaction fails, the earlier ones stay, and
    the error's message says how many operations they had.
    """
    definitions = [each for each in operations if each.object.type_url.endswith(_DEFINITION)]
    kinds = _defined_kinds(definitions)
    first = len(definitions) if kinds and any(_kind(each) in kinds for each in operations) else 0
    groups = [group for group in (operations[:first], operations[first:]) if group]
    waiting = deque(part for group in groups for part in _split_into_batches(group))
    # A dry run does not store the definitions, so the cluster would judge their objects without them.
    unchecked = kinds if dry_run and first else set()
    if unchecked:
        print_warning("a dry run cannot check objects whose definition is created or changed with them")
    done = 0
    while waiting:
        part = waiting.popleft()
        if len(part) < len(groups[0] if done < first else groups[-1]) and not quiet:
            count = len(operations)
            click.echo(f"{count} objects are too many for one transaction: using several", err=True)
            quiet = True
        # A dry run stores nothing, so later batches need the namespaces of the earlier ones again.
        namespaces = [each for each in operations[:done] if _is_namespace(each)] if dry_run else []
        skipped = [bool(unchecked) and _kind(each) in unchecked for each in part]
        sent = [each for each, skip in zip(part, skipped, strict=True) if not skip]
        response = api_pb2.CommitResponse()
        try:
            if sent:
                response = await commit(client, [*namespaces, *sent], dry_run=dry_run, strict=strict)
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
        stored = iter(response.objects[len(namespaces) :])
        yield Batch(done, [api_pb2.Object() if skip else next(stored) for skip in skipped])
        done += len(part)


def _defined_kinds(definitions: Sequence[api_pb2.Operation]) -> set[tuple[str, str]]:
    specs = [CustomResourceDefinition.FromString(each.object.value).spec for each in definitions]
    return {(spec.group, spec.names.kind) for spec in specs}


def _kind(operation: api_pb2.Operation) -> tuple[str, str]:
    kind = kind_of_any(operation.object) if operation.HasField("object") else operation.key
    return kind.group, kind.kind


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
