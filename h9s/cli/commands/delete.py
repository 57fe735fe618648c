"""`howbectl delete`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from h9s.api.kinds import ApiObject, kind_of
from h9s.cli.errors import format_error, print_warning
from h9s.cli.interruptions import if_interrupted
from h9s.cli.options import (
    all_namespaces_option,
    all_option,
    command,
    dry_run_option,
    filename_option,
    grace_period_option,
    objects_argument,
    pass_session,
    selector_option,
    timeout_option,
)
from h9s.cli.printers.objects import DRY_RUN_REMARKS, object_name
from h9s.cli.resources.delete import DeleteOptions, delete_objects, wait_until_deleted
from h9s.cli.resources.manifests import arguments_of_manifests
from h9s.cli.resources.object_arguments import ObjectArgument, parse_object_arguments, resource_name
from h9s.cli.resources.read import Query, check_query
from h9s.cli.session import Session
from h9s.errors import ForbiddenError, UsageError

if TYPE_CHECKING:
    from h9s.client.client import Client


@command("delete")
@objects_argument("[KIND NAME... | KIND/NAME...]")
@filename_option(required=False)
@selector_option
@click.option(
    "--field-selector", default="", metavar="SELECTOR", help="A field selector, such as status.phase=Failed."
)
@all_option
@all_namespaces_option
@click.option("--wait/--no-wait", default=True, help="Wait until the objects are gone; default true.")
@grace_period_option
@click.option("--now", is_flag=True, help="The same as --grace-period=1.")
@click.option(
    "--force", is_flag=True, help="Delete objects immediately, even if their containers have not stopped."
)
@click.option(
    "--cascade",
    type=click.Choice(["background", "orphan", "foreground"]),
    default="background",
    help="Whether dependent objects are deleted afterwards, kept, or deleted first.",
)
@click.option("--ignore-not-found", is_flag=True, help="Do not fail for objects that do not exist.")
@timeout_option(0.0, "How long to wait; 0 means no limit.")
@dry_run_option
@click.option("-o", "--output", type=click.Choice(["name"]), help="Print names only.")
@pass_session
def delete_command(
    session: Session,
    arguments: tuple[str, ...],
    filenames: tuple[str, ...],
    selector: str,
    field_selector: str,
    all_of_kind: bool,
    all_namespaces: bool,
    wait: bool,
    grace_period: int,
    now: bool,
    force: bool,
    cascade: str,
    ignore_not_found: bool,
    timeout: float,
    dry_run: str,
    output: str | None,
) -> None:
    """Delete objects and wait until they are gone. Fails if an object does not exist.

    \b
    howbectl delete pod web
    howbectl delete -f web.yaml
    howbectl delete pods,deploy -l app=web --wait=false
    """
    query = Query("" if all_namespaces else session.namespace, selector, field_selector)
    if filenames:
        if arguments or query.selects or all_of_kind:
            raise UsageError("-f cannot be used with kinds, names, selectors or --all")
        # Each argument is paired with its own query, because manifests may name different namespaces.
        wanted = arguments_of_manifests(filenames, session)
    else:
        wanted = [(argument, query) for argument in _parse_arguments(session, arguments, query, all_of_kind)]
    deletion = DeleteOptions(
        grace_period=_grace_period(grace_period, now=now, force=force),
        propagation=cascade.capitalize(),
        dry_run=dry_run != "none",
    )
    if force and dry_run == "none":
        click.echo(
            "Warning: containers of force deleted pods may keep running on a node that is not responding.",
            err=True,
        )

    async def work(client: Client) -> None:
        done = await delete_objects(client, wanted, deletion)
        for message in done.objects:
            _report(message, forced=force, dry_run=dry_run, output=output)
        missing = () if ignore_not_found else done.missing
        for error in missing:
            click.echo(format_error(error), err=True)
        if not done.objects and not missing and not ignore_not_found:
            click.echo("No resources found", err=True)
        if wait and not deletion.dry_run:
            try:
                with if_interrupted("the deletion goes on, and cannot be cancelled"):
                    await wait_until_deleted(client, done.objects, timeout=timeout)
            except ForbiddenError as refusal:
                print_warning(f"not waiting until the objects are gone: {refusal.message}")
        if missing:
            raise click.exceptions.Exit(1)

    session.run(work)


def _parse_arguments(
    session: Session, arguments: Sequence[str], query: Query, all_of_kind: bool
) -> list[ObjectArgument]:
    parsed = parse_object_arguments(arguments, session.kinds)
    check_query(parsed, query)
    named = [argument for argument in parsed if argument.name]
    if all_of_kind and (named or query.selects):
        raise UsageError("--all cannot be used with names or selectors")
    if not named and not all_of_kind and not query.selects:
        raise UsageError("specify the objects by name, or select them with --all or -l")
    return parsed


def _grace_period(seconds: int, *, now: bool, force: bool) -> int | None:
    """Return the grace period to send, or None for each pod's own. `seconds` is -1 without --grace-period."""
    if seconds < -1:
        raise UsageError("--grace-period takes a number of seconds")
    if now and seconds >= 0:
        raise UsageError("--now is --grace-period=1: use only one of them")
    if force:
        if seconds > 0 or now:
            raise UsageError(
                "--force stops pods immediately, so it cannot be used with --grace-period or --now"
            )
        return 0
    if now or seconds == 0:
        # 0 would remove a pod without waiting until its containers have stopped. Only --force may do that.
        return 1
    return None if seconds < 0 else seconds


def _report(message: ApiObject, *, forced: bool, dry_run: str, output: str | None) -> None:
    if output == "name":
        click.echo(object_name(message))
        return
    done = "force deleted" if forced else "deleted"
    click.echo(
        f'{resource_name(kind_of(message))} "{message.metadata.name}" {done}{DRY_RUN_REMARKS[dry_run]}'
    )
