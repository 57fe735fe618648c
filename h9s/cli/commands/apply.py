"""`howbectl apply`."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from h9s.api.labels import Selector
from h9s.api.managed_fields.ownership import ApplyOptions
from h9s.api.managed_fields.steps import Step
from h9s.cli.errors import CommandError
from h9s.cli.options import (
    apply_options,
    command,
    dry_run_option,
    filename_option,
    object_output_option,
    pass_session,
    selector_option,
    strict_option,
)
from h9s.cli.printers.objects import print_reports
from h9s.cli.resources.apply import apply_manifests, find_prunable, plan_apply
from h9s.cli.resources.manifests import ComposeFileError, kind_and_name, read_manifests
from h9s.cli.session import Session
from h9s.errors import UsageError

if TYPE_CHECKING:
    from h9s.client.client import Client


@command("apply")
@filename_option(required=True)
@selector_option
@click.option(
    "--prune",
    is_flag=True,
    help="Delete applied objects that match -l and are in no manifest any more.",
)
@click.option("--all", "everything", is_flag=True, help="With --prune: regardless of labels.")
@dry_run_option
@strict_option
@apply_options
@object_output_option("yaml", "json", "name")
@pass_session
def apply_command(
    session: Session,
    filenames: tuple[str, ...],
    selector: str,
    prune: bool,
    everything: bool,
    dry_run: str,
    strict: bool,
    server_side: bool,
    force_conflicts: bool,
    field_manager: str,
    output: str | None,
) -> None:
    """Create or change objects as their manifests say, all of them or none.

    Fields that a manifest does not mention stay as they are: applying a Deployment without `replicas` keeps
    what `scale` has set. Fields that were applied before, or written by `rollout undo`, `undo` or `replace`,
    are removed if the manifest does not have them. Of what these three wrote, `replicas` stays, and so do the
    specs of Pods, Jobs, volumes and claims. With -l, only manifests with these labels are applied. A Compose
    file is deployed as by `howbectl stack deploy --detach`.

    \b
    howbectl apply -f web.yaml
    howbectl apply -f manifests/ -f more.yaml
    howbectl apply -f manifests/ --prune -l app=shop
    howbectl apply -f web.yaml --server-side --field-manager=ci
    howbectl create deployment web --image=nginx --dry-run=client -o yaml | howbectl apply -f -
    """
    if prune and not (selector or everything):
        raise UsageError("--prune needs -l or --all, to know which objects it may delete")
    options = ApplyOptions(session.now, field_manager, server_side, force_conflicts)
    chosen = Selector.parse(selector)
    try:
        given = read_manifests(filenames, session, strict=strict)
    except ComposeFileError as error:
        is_plain = not (selector or prune or strict or output or dry_run == "client")
        if not is_plain or error.sources != tuple(str(Path(each)) for each in filenames):
            raise
        from h9s.cli.commands.stack import stack_command

        deploy = stack_command.commands["deploy"]
        click.get_current_context().invoke(
            deploy, name=None, files=filenames, dry_run=dry_run == "server", detach=True
        )
        return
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
        namespace=session.namespace,
        selector=selector,
        manager=field_manager,
        custom_kinds=session.kinds.custom_kinds() if prune else (),
    )
    pruning = prunable if prune else None

    async def work(client: Client) -> list[Step]:
        if dry_run == "client":
            return await plan_apply(client, manifests, options, prune=pruning)
        return await apply_manifests(
            client, manifests, options, dry_run=dry_run == "server", strict=strict, prune=pruning
        )

    steps = session.run(work)
    print_reports([(step.message, step.action.value) for step in steps], output=output, dry_run=dry_run)
