"""`howbectl apply`."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from h9s.api.labels import Selector
from h9s.api.managed_fields.ownership import ApplyOptions
from h9s.api.managed_fields.steps import Step
from h9s.applying.apply import apply_manifests, find_prunable, read_apply_steps
from h9s.applying.manifests import ComposeFileError, kind_and_name
from h9s.cli.options import (
    apply_options,
    command,
    dry_run_option,
    filename_option,
    if_revision_option,
    object_output_option,
    pass_session,
    prune_options,
    selector_option,
    strict_option,
)
from h9s.cli.printers.objects import print_reports
from h9s.cli.reporter import TerminalReporter
from h9s.cli.resources.manifests import read_manifests
from h9s.cli.session import Session
from h9s.errors import CommandError, UsageError

if TYPE_CHECKING:
    from h9s.client.client import Client


@command("apply")
@filename_option(required=True)
@selector_option
@prune_options
@if_revision_option
@dry_run_option
@strict_option
@apply_options
@object_output_option("yaml", "json", "name")
@pass_session
def apply_command(
    session: Session,
    /,
    filenames: tuple[str, ...],
    dry_run: str,
    if_revision: int | None,
    output: str | None,
    **options: Any,
) -> None:
    """Create or update objects from manifests. Either all changes are applied, or none.

    Fields that a manifest does not mention stay as they are. For example, applying a Deployment without
    `replicas` keeps the number that `scale` has set. Fields that were applied before, or written by `rollout
    undo`, `undo` or `replace`, are removed if the manifest does not have them. However, if one of these three
    commands wrote `replicas`, or the spec of a Pod, Job, volume or claim, that is kept. With -l, only
    manifests with these labels are applied. A Compose file is deployed in the same way as with `howbectl
    stack deploy --detach`.

    \b
    howbectl apply -f web.yaml
    howbectl apply -f manifests/ -f more.yaml
    howbectl apply -f manifests/ --prune -l app=shop
    howbectl apply -f web.yaml --server-side --field-manager=ci
    howbectl create deployment web --image=nginx --dry-run=client -o yaml | howbectl apply -f -
    """
    try:
        application = read_application(session, filenames, if_revision=if_revision, **options)
    except ComposeFileError as error:
        has_manifest_options = any(map(options.get, ("selector", "prune", "strict"))) or output
        is_plain = not has_manifest_options
        deploy_compose_files(
            error, filenames, is_plain=is_plain, dry_run=dry_run != "none", if_revision=if_revision
        )
        return
    steps = session.run(partial(application, dry_run=dry_run))
    print_reports([(step.message, step.action.value) for step in steps], output=output, dry_run=dry_run)


def deploy_compose_files(
    error: ComposeFileError, filenames: tuple[str, ...], *, is_plain: bool, **options: Any
) -> None:
    """Run `stack deploy --detach` with these options.

    `is_plain` says that the command line has no option that only applies to manifests. Raises `error` unless
    `is_plain` is true and all `filenames` are among the Compose files that `error` names.
    """
    if not is_plain or error.sources != tuple(str(Path(each)) for each in filenames):
        raise error
    from h9s.cli.commands.stack.deploy import deploy_command

    click.get_current_context().invoke(deploy_command, name=None, files=filenames, detach=True, **options)


def read_application(
    session: Session,
    filenames: tuple[str, ...],
    *,
    selector: str,
    prune: bool,
    everything: bool,
    server_side: bool,
    force_conflicts: bool,
    field_manager: str,
    strict: bool = False,
    if_revision: int | None = None,
) -> Callable[..., Coroutine[Any, Any, list[Step]]]:
    """Read the manifests, and return a function that applies them. That function takes a client and the
    option `dry_run`. Raises ComposeFileError."""
    if prune and not (selector or everything):
        raise UsageError("--prune requires -l or --all, to select which objects it may delete")
    options = ApplyOptions(session.now, field_manager, server_side, force_conflicts)
    chosen = Selector.parse(selector)
    given = read_manifests(filenames, session, strict=strict)
    manifests = [manifest for manifest in given if chosen.matches(manifest.message.metadata.labels)]
    if not manifests and not prune:
        raise CommandError(f"no object in these manifests has labels that match {selector}")
    for manifest in manifests:
        if not manifest.message.metadata.name:
            raise CommandError(
                f"{manifest.source}: {kind_and_name(manifest.message)}: apply needs metadata.name to find the"
                " object again; `howbectl create` accepts generateName"
            )
    prunable = partial(
        find_prunable,
        manifests=manifests,
        reporter=TerminalReporter(),
        namespace=session.namespace,
        selector=selector,
        manager=field_manager,
        custom_kinds=session.kinds.custom_kinds() if prune else (),
    )
    pruning = prunable if prune else None

    async def work(client: Client, *, dry_run: str) -> list[Step]:
        if dry_run == "client":
            return await read_apply_steps(client, manifests, options, prune=pruning, if_revision=if_revision)
        return await apply_manifests(
            client,
            manifests,
            options,
            TerminalReporter(),
            dry_run=dry_run == "server",
            strict=strict,
            prune=pruning,
            if_revision=if_revision,
        )

    return work
