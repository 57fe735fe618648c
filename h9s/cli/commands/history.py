"""`howbectl history`."""

from __future__ import annotations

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


@command("history")
@objects_argument("KIND NAME", required=True)
@click.option(
    "--limit", type=click.IntRange(min=0), default=20, help="The number of changes to show; 0 means all."
)
@show_secrets_option
@object_output_option("yaml", "json")
@pass_session
def history_command(
    session: Session, arguments: tuple[str, ...], limit: int, show_secrets: bool, output: str | None
) -> None:
    """Show the change history of an object, newest first: who changed what, and when.

    \b
    howbectl history deploy web
    howbectl history node n1 --limit 0
    howbectl get deploy web --at-revision 812    the object as it was then
    howbectl undo deploy web --to-revision 812   roll back to that state
    """
    wanted = parse_object_argument(arguments, session.kinds)
    key = key_of(wanted.kind, wanted.name, session.namespace)
    # Ask for one change more than is shown, to learn whether there are older ones.
    found = session.run(lambda client: client.history.revisions(key, limit=limit + 1 if limit else 0))
    changes = found.changes[:limit] if limit else found.changes
    if not changes:
        raise NotFoundError(
            f'{resource_name(wanted.kind)} "{wanted.name}" has not changed since the start of the history, '
            f"after revision {found.first_revision}"
        )
    if show_secrets:
        require_values(changes)
    if output:
        click.echo(format_changes(changes, output, show_secrets=show_secrets), nl=False)
        return
    for change in changes:
        click.echo(change_headline(change, now=session.now))
        for field in changed_fields(change, show_secrets=show_secrets):
            click.echo(f"  {field}")
    if len(changes) < len(found.changes):
        click.echo(f"(the newest {limit}; --limit 0 shows all)", err=True)
