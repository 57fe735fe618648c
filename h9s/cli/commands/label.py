"""`howbectl label`, and what `annotate` shares with it."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING

import click

from h9s.api.kinds import ApiObject, kind_of
from h9s.cli.options import (
    HowbectlCommand,
    all_namespaces_option,
    all_option,
    command,
    object_output_option,
    objects_argument,
    pass_session,
    selector_option,
)
from h9s.cli.printers.objects import object_name, print_reports
from h9s.cli.resources.labels import KeyChanges, is_change, parse_changes
from h9s.cli.resources.object_arguments import parse_object_arguments
from h9s.cli.resources.read import Query, check_query, read_objects
from h9s.cli.resources.write import update_objects
from h9s.cli.session import Session
from h9s.errors import CommandError, UsageError
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client


def metadata_command(name: str, *, field: str, done: str, undone: str, help: str) -> HowbectlCommand:  # noqa: A002
    """Make a command that changes the labels or annotations of objects. `field` is their name in the
    metadata. `done` is the verb that is printed if a key was set, and `undone` if keys were only removed."""

    @command(name, help=help)
    @objects_argument("KIND NAME... KEY=VALUE... KEY-...")
    @click.option("--overwrite", is_flag=True, help="Replace existing values.")
    @all_option
    @click.option("--list", "show", is_flag=True, help="Print the labels or annotations after the change.")
    @selector_option
    @all_namespaces_option
    @object_output_option("yaml", "json", "name")
    @pass_session
    def run(
        session: Session,
        arguments: tuple[str, ...],
        overwrite: bool,
        all_of_kind: bool,
        show: bool,
        selector: str,
        all_namespaces: bool,
        output: str | None,
    ) -> None:
        parsed = parse_object_arguments([text for text in arguments if not is_change(text)], session.kinds)
        changes = parse_changes([text for text in arguments if is_change(text)])
        if not changes.wanted and not changes.removed and not show:
            raise UsageError("specify what to change: KEY=VALUE to set, or KEY- to remove")
        if not selector and not all_of_kind and any(not argument.name for argument in parsed):
            raise UsageError("specify the objects by name, or select them with --all or -l")
        query = Query("" if all_namespaces else session.namespace, selector)
        check_query(parsed, query)
        change = partial(_change_metadata, changes, field, overwrite)

        async def work(client: Client) -> list[tuple[ApiObject, str]]:
            objects = await read_objects(client, parsed, query)
            if not changes.wanted and not changes.removed:
                return [(message, "") for message in objects]
            for message in objects:
                # Try the change on all objects first, so that a refusal comes before any write.
                change(message)
            verb = done if changes.wanted else undone
            return await update_objects(
                client, objects, change, session=session, done=verb, unchanged=f"not {done}"
            )

        reports = session.run(work)
        if show and not output:
            _print_values([message for message, _ in reports], field)
        else:
            print_reports(reports, output=output)

    return run


def _print_values(messages: Sequence[ApiObject], field: str) -> None:
    """Print `KEY=VALUE` lines; if there are several objects, below the name of each."""
    for message in messages:
        if len(messages) > 1:
            click.echo(f"{object_name(message)}:")
        indent = " " if len(messages) > 1 else ""
        for key, value in sorted(getattr(message.metadata, field).items()):
            click.echo(f"{indent}{key}={printable(value)}")


def _change_metadata(changes: KeyChanges, field: str, overwrite: bool, message: ApiObject) -> None:
    try:
        changes.apply_to(getattr(message.metadata, field), overwrite=overwrite)
    except CommandError as error:
        raise CommandError(f'{kind_of(message).kind} "{message.metadata.name}": {error.message}') from error


label_command = metadata_command(
    "label",
    field="labels",
    done="labeled",
    undone="unlabeled",
    help="""Set or remove labels.

    \b
    howbectl label pod/web tier=front
    howbectl label pods --all tier=front --overwrite
    howbectl label node n1 disk-
    """,
)
