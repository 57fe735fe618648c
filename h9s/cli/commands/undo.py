"""`howbectl undo`."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

import click

from h9s.cli.history.changes import show_secrets_option
from h9s.cli.history.revisions import parse_past_options, revision_at
from h9s.cli.options import command, objects_argument, pass_session
from h9s.cli.printers.objects import object_name
from h9s.cli.reporter import TerminalReporter
from h9s.cli.resources.object_arguments import parse_object_argument
from h9s.cli.session import Session
from h9s.client.objects.commits import commit
from h9s.errors import UsageError
from h9s.presentation.field_changes import field_changes

if TYPE_CHECKING:
    from h9s.client.client import Client
    from h9s.client.objects.undo import Restoration


@command("undo")
@objects_argument("KIND NAME", required=True)
@click.option(
    "--to-revision",
    type=click.IntRange(min=1),
    metavar="REVISION",
    help="Restore the state at this revision.",
)
@click.option(
    "--to",
    "to_time",
    metavar="TIME",
    help="Restore the state at this time, such as 10m (ago) or 2026-11-20T10:00:00Z.",
)
@click.option(
    "--dry-run", is_flag=True, help="Only show what would change. The cluster still validates the change."
)
@show_secrets_option
@pass_session
def undo_command(
    session: Session,
    arguments: tuple[str, ...],
    to_revision: int | None,
    to_time: str | None,
    dry_run: bool,
    show_secrets: bool,
) -> None:
    """Roll an object back to an earlier state. The rollback is recorded as a new change.

    Restores the labels, annotations and spec. A deleted object is created again. If another change conflicts
    with this one, the command reads the object again and retries, so no change is lost.

    \b
    howbectl history deploy web                 list the revisions to roll back to
    howbectl undo deploy web --to-revision 812
    howbectl undo deploy web --to 10m --dry-run
    """
    wanted = parse_object_argument(arguments, session.kinds)
    if to_revision is None and to_time is None:
        raise UsageError(
            "specify --to-revision REVISION or --to TIME; `howbectl history` lists the revisions"
        )
    if to_revision is not None and to_time is not None:
        raise UsageError("specify --to-revision or --to, not both")
    point = parse_past_options(to_revision, to_time, now=session.now)
    namespace = session.namespace if wanted.kind.namespaced else ""

    async def work(client: Client) -> tuple[Restoration, int]:
        from h9s.client.objects.undo import ObjectToUndo, undo

        revision = await revision_at(client, point)
        to_undo = [ObjectToUndo(wanted.kind, namespace, wanted.name)]
        (restoration,) = await undo(
            client, to_undo, revision, partial(commit, client, reporter=TerminalReporter(), dry_run=dry_run)
        )
        return restoration, revision

    restoration, revision = session.run(work)
    if restoration.current is None:
        done = f"created again as it was at revision {revision}"
    elif restoration.is_unchanged:
        done = f"unchanged (it already matches revision {revision})"
    else:
        done = f"rolled back to revision {revision}"
        for change in field_changes(restoration.current, restoration.wanted, show_secrets=show_secrets):
            click.echo(f"  {change}")
    for remark in restoration.remarks:
        click.echo(remark, err=True)
    click.echo(f"{object_name(restoration.wanted)} {done}{' (dry run)' if dry_run else ''}")
