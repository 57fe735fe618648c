"""`howbectl describe`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

import click

from h9s.cli.describe.describer import describe
from h9s.cli.describe.related import read_related
from h9s.cli.history.revisions import parse_past_options, past_options, revision_at
from h9s.cli.options import all_namespaces_option, command, objects_argument, pass_session, selector_option
from h9s.cli.printers.verdicts import verdict_text
from h9s.cli.resources.object_arguments import ObjectArgument, parse_object_arguments
from h9s.cli.resources.read import (
    Query,
    ReadResult,
    check_query,
    nothing_found,
    read_argument,
    read_arguments_or_errors,
)
from h9s.cli.session import Session
from h9s.concurrency.bounded import gather_bounded
from h9s.diagnosis.reading import Reader
from h9s.errors import CompactedError, ForbiddenError

if TYPE_CHECKING:
    from h9s.client.client import Client


@command("describe")
@objects_argument("KIND [NAME]... | KIND/NAME...")
@selector_option
@all_namespaces_option
@past_options
@pass_session
def describe_command(
    session: Session,
    arguments: tuple[str, ...],
    selector: str,
    all_namespaces: bool,
    at_revision: int | None,
    at: str | None,
) -> None:
    """Show the details and events of objects, and the cause if one is unhealthy.

    \b
    howbectl describe pod web
    howbectl describe pod web-           all pods whose names start with web-
    howbectl describe node/n1 deploy/web
    howbectl describe pod web --at 10m   as it was ten minutes ago
    """
    wanted = parse_object_arguments(arguments, session.kinds)
    query = Query("" if all_namespaces else session.namespace, selector)
    check_query(wanted, query)
    point = parse_past_options(at_revision, at, now=session.now)

    async def work(client: Client) -> None:
        revision = await revision_at(client, point)
        found = await _read(client, wanted, replace(query, revision=revision))
        objects = [message for each in found for message in each.objects]
        if not objects:
            click.echo(nothing_found(found, query.namespace), err=True)
        related = await gather_bounded(read_related(client, message, revision) for message in objects)
        texts = [describe(message, each, session.now) for message, each in zip(objects, related, strict=True)]
        # The diagnosis judges ages and deadlines by the time of the described state.
        then = point.time or (await _time_of(client, revision) if revision else session.now)
        for index, verdict in enumerate(await Reader(client, revision=revision, now=then).diagnose(objects)):
            if verdict.cause:
                texts[index] += verdict_text("Diagnosis", verdict, brief=True)
        click.echo("\n\n".join(texts), nl=False)

    session.run(work)


async def _time_of(client: Client, revision: int) -> float:
    """Return when a revision was written, or the present time if the cluster cannot tell."""
    try:
        return (await client.history.point(revision=revision)).time
    except (CompactedError, ForbiddenError):
        return client.clock.wall()


async def _read(client: Client, arguments: Sequence[ObjectArgument], query: Query) -> list[ReadResult]:
    """Read the objects that the arguments name. If there is no object with a name, read all whose names begin
    with it. Raises NotFoundError if there are none."""
    results = []
    for argument, result in zip(
        arguments, await read_arguments_or_errors(client, arguments, query), strict=True
    ):
        if isinstance(result, ReadResult):
            results.append(result)
            continue
        # `result` is the NotFoundError for this name, so try the name as a prefix.
        try:
            everything = await read_argument(client, replace(argument, name=""), query)
        except ForbiddenError:
            raise result from None
        with_prefix = [one for one in everything.objects if one.metadata.name.startswith(argument.name)]
        if not with_prefix:
            raise result
        results.append(ReadResult(argument, tuple(with_prefix), everything.revision))
    return results
