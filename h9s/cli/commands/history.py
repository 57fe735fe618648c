"""`howbectl history`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from h9s.cli.history.changes import (
    change_headline,
    changed_fields,
    format_changes,
    require_values,
    show_secrets_option,
)
from h9s.cli.options import command, object_output_option, objects_argument, pass_session
from h9s.cli.resources.object_arguments import parse_object_argument, resource_name
from h9s.cli.session import Session
from h9s.client.operations import key_of
from h9s.errors import NotFoundError

if TYPE_CHECKING:
    from h9s._pb.api_pb2 import ObjectKey
    from h9s.client.client import Client
    from h9s.client.objects.history import ObjectChange, Revisions
    from h9s.presentation.field_changes import FieldChange

#: If too many of the changes that were read are left out, this many times as many are read.
_GROWTH = 8


@command("history")
@objects_argument("KIND NAME", required=True)
@click.option(
    "--limit", type=click.IntRange(min=0), default=20, help="The number of changes to show; 0 means all."
)
@click.option("--status", is_flag=True, help="Also show the changes of the status. -o always includes them.")
@show_secrets_option
@object_output_option("yaml", "json")
@pass_session
def history_command(
    session: Session,
    arguments: tuple[str, ...],
    limit: int,
    status: bool,
    show_secrets: bool,
    output: str | None,
) -> None:
    """Show the change history of an object, newest first: who changed what, and when.

    \b
    howbectl history deploy web
    howbectl history node n1 --status --limit 0
    howbectl get deploy web --at-revision 812    the object as it was then
    howbectl undo deploy web --to-revision 812   roll back to that state
    """
    wanted = parse_object_argument(arguments, session.kinds)
    key = key_of(wanted.kind, wanted.name, session.namespace)
    with_status = status or bool(output)
    found = session.run(lambda client: _read(client, key, limit, with_status=with_status))
    if not found.changes:
        raise NotFoundError(
            f'{resource_name(wanted.kind)} "{wanted.name}" has not changed since the start of the history, '
            f"after revision {found.first_revision}"
        )
    telling = _telling(found.changes, with_status=with_status)
    changes = telling[:limit] if limit else telling
    if show_secrets:
        require_values(changes)
    if output:
        click.echo(format_changes(changes, output, show_secrets=show_secrets), nl=False)
        return
    for change in changes:
        click.echo(change_headline(change, now=session.now))
        for field in changed_fields(change, show_secrets=show_secrets):
            if with_status or not _is_status(field):
                click.echo(f"  {field}")
    if len(changes) < len(telling):
        click.echo(f"(the newest {limit}; --limit 0 shows all)", err=True)
    if not with_status and any(_is_status(field) for each in found.changes for field in changed_fields(each)):
        click.echo("(without the changes of its status; --status shows them)", err=True)


async def _read(client: Client, key: ObjectKey, limit: int, *, with_status: bool) -> Revisions:
    """Return the newest changes: all, or so many that more than `limit` of them are to be shown. One more
    than the limit tells that there are older ones."""
    asked = limit + 1 if limit else 0
    while True:
        found = await client.history.revisions(key, limit=asked)
        has_all = not asked or len(found.changes) < asked
        if has_all or len(_telling(found.changes, with_status=with_status)) > limit:
            return found
        asked *= _GROWTH


def _telling(changes: Sequence[ObjectChange], *, with_status: bool) -> list[ObjectChange]:
    """Return the changes to show. Without `with_status`, those of nothing but the status are left out."""
    return [each for each in changes if with_status or not _is_only_status(each)]


def _is_only_status(change: ObjectChange) -> bool:
    # A controller may write only `status.observedGeneration`, which is not among the changed fields.
    return change.verb == "changed" and all(map(_is_status, changed_fields(change)))


def _is_status(field: FieldChange) -> bool:
    return field.path == "status" or field.path.startswith(("status.", "status["))
