"""`howbectl diff`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from h9s._pb import api_pb2, history_pb2
from h9s.api.managed_fields.ownership import ApplyOptions
from h9s.applying.apply import apply_manifests
from h9s.cli.errors import format_error
from h9s.cli.history.changes import (
    changed_fields,
    difference_headline,
    format_changes,
    require_values,
    show_secrets_option,
)
from h9s.cli.history.revisions import revision_at, revision_since
from h9s.cli.options import (
    apply_options,
    command,
    filename_option,
    object_output_option,
    objects_argument,
    pass_session,
)
from h9s.cli.printers.diffs import unified_diff
from h9s.cli.reporter import TerminalReporter
from h9s.cli.resources.manifests import read_manifests
from h9s.cli.resources.object_arguments import ObjectArgument, parse_object_arguments
from h9s.cli.session import Session
from h9s.client.operations import key_of
from h9s.errors import ForbiddenError, H9sError, UsageError
from h9s.presentation.history import FREQUENT_KINDS, NOW, parse_revision_or_time

if TYPE_CHECKING:
    from h9s.client.client import Client
    from h9s.client.objects.history import ObjectChange

#: The exit code of `diff -f` if there are differences.
_DIFFERENT = 1
#: The exit code of `diff -f` after an error.
_FAILED = 2


@command("diff")
@objects_argument("[KIND [NAME]...]")
@filename_option(required=False)
@click.option(
    "--from",
    "since",
    metavar="REVISION|TIME",
    help="Where to start: a revision, a duration such as 10m (ago), or a time.",
)
@click.option(
    "--to", "until", metavar="REVISION|TIME", help="Where to end, in the same form as --from; default: now."
)
@click.option("--all", "everything", is_flag=True, help="Include Leases and Events.")
@apply_options
@show_secrets_option
@object_output_option("yaml", "json")
@pass_session
def diff_command(
    session: Session,
    arguments: tuple[str, ...],
    filenames: tuple[str, ...],
    since: str | None,
    until: str | None,
    everything: bool,
    server_side: bool,
    force_conflicts: bool,
    field_manager: str,
    show_secrets: bool,
    output: str | None,
) -> None:
    """Show what `apply` would change, or what changed between two revisions or times.

    With -f, each manifest is compared with the cluster. Exit code 1 means that there are differences, and a
    higher code means that an error occurred.

    With --from, objects in all namespaces are compared, or in the one given with -n. Each object that you are
    allowed to list is shown with the last revision that changed it.

    \b
    howbectl diff -f manifests/
    howbectl diff --from 10m
    howbectl diff --from 800 --to 812 deploy
    howbectl diff --from 2026-11-20T10:00:00Z -n shop
    """
    if filenames:
        if arguments or since or until or everything or show_secrets or output:
            raise UsageError(
                "-f compares manifests with the current state of the cluster, so it cannot be used with the "
                "other arguments"
            )
        options = ApplyOptions(session.now, field_manager, server_side, force_conflicts)
        click.get_current_context().exit(_diff_manifests(session, filenames, options))
    if not since:
        raise UsageError("specify a manifest with -f, or a revision or time with --from")
    wanted = parse_object_arguments(arguments, session.kinds) if arguments else []
    start = parse_revision_or_time(since, now=session.now)
    end = parse_revision_or_time(until, now=session.now) if until else NOW
    if any(argument.name for argument in wanted) and not session.explicit_namespace:
        # A name is unique only in its namespace, so do not search all of them.
        session.explicit_namespace = session.namespace

    async def work(client: Client) -> tuple[int, int, list[ObjectChange]]:
        first = await revision_since(client, start)
        last = await revision_at(client, end)
        if last and last < first:
            raise UsageError(f"--to is revision {last}, --from is revision {first}: --to must not be earlier")
        # Revision 0 means now. The replica that answers may lag behind, so do not go below `first`.
        if not last:
            last = (await client.cluster_status()).revision
            last = max(first, last)
        changes: list[ObjectChange] = []
        namespace = session.explicit_namespace or ""
        # If no kind is named, the filter limits the changes to objects that the user may list.
        readable = None if wanted else history_pb2.HistoryFilter(namespace=namespace)
        for key in _keys(wanted, namespace):
            async for each in client.history.differences(
                key, from_revision=first, to_revision=last, only=readable
            ):
                changes.append(each)  # noqa: PERF401
        return first, last, changes

    try:
        first, last, changes = session.run(work)
    except ForbiddenError as error:
        if session.explicit_namespace:
            raise
        raise ForbiddenError(
            f"{error.message}; use -n to choose a namespace that you are allowed to read"
        ) from error
    shown = [each for each in changes if _is_shown(each, session.explicit_namespace, wanted, everything)]
    if show_secrets:
        require_values(shown)
    if output:
        click.echo(format_changes(shown, output, show_secrets=show_secrets), nl=False)
        return
    for change in shown:
        click.echo(difference_headline(change, now=session.now))
        for field in changed_fields(change, show_secrets=show_secrets):
            click.echo(f"    {field}")
    click.echo(_summary(first, last, shown, len(changes) - len(shown)), err=True)


def _diff_manifests(session: Session, filenames: Sequence[str], options: ApplyOptions) -> int:
    """Print what applying the manifests would change; return the exit code of diff."""
    try:
        manifests = read_manifests(filenames, session)
        steps = session.run(
            lambda client: apply_manifests(client, manifests, options, TerminalReporter(), dry_run=True)
        )
        texts = [unified_diff(step.before, step.message) for step in steps]
    except H9sError as error:
        click.echo(format_error(error), err=True)
        return _FAILED
    click.echo("".join(texts), nl=False)
    return _DIFFERENT if any(texts) else 0


def _keys(wanted: Sequence[ObjectArgument], namespace: str) -> list[api_pb2.ObjectKey]:
    """Return the keys whose history is compared. An empty key stands for all objects."""
    if not wanted:
        return [api_pb2.ObjectKey()]
    return [key_of(argument.kind, argument.name, namespace) for argument in wanted]


def _is_shown(
    change: ObjectChange, namespace: str | None, wanted: Sequence[ObjectArgument], everything: bool
) -> bool:
    """Return whether to print a change. Leases and Events need --all, unless the arguments name them."""
    if namespace and not wanted and change.key.namespace != namespace:
        return False
    return bool(wanted) or everything or (change.key.group, change.key.kind) not in FREQUENT_KINDS


def _summary(first: int, last: int, shown: Sequence[ObjectChange], hidden: int) -> str:
    counts = Counter(each.verb for each in shown)
    parts = [f"{count} {verb}" for verb, count in sorted(counts.items())] or ["nothing differs"]
    rest = f"; {hidden} more not shown (Leases and Events)" if hidden else ""
    return f"between revision {first} and {last}: {', '.join(parts)}{rest}"
