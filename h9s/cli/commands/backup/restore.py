"""`howbectl backup restore`.

The command creates an unconfirmed BackupRestore. The coordinator, which is the server that runs backups,
writes its plan into the status. The command prints that plan, confirms the restore, waits for its end, and
deletes the object. Ctrl-C deletes a restore that is not confirmed yet, and lets a confirmed one go on.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Sequence
from contextlib import AbstractContextManager, suppress
from typing import TYPE_CHECKING, Any

import click

from h9s._pb.cluster_backups_pb2 import BackupRestore, BackupRestoreSpec, ClusterBackup, RestoreStep
from h9s.api.backups import backups, restore_steps
from h9s.cli.commands.backup.waiting import until
from h9s.cli.completion import complete_nodes
from h9s.cli.errors import print_warning
from h9s.cli.interruptions import if_interrupted
from h9s.cli.options import command, pass_session
from h9s.cli.session import Session
from h9s.client.cluster.releases import require_supported_server
from h9s.errors import CommandError, NotFoundError, UsageError
from h9s.stacks.members import plain_name
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client

_ENDS = (backups.SUCCEEDED, backups.FAILED)
_NOT_BEGUN = "the restore is cancelled, and nothing was changed"


@command("restore")
@click.argument("backup_name", metavar="BACKUP")
@click.option("--stack", metavar="NAME", help="Restore only this stack.")
@click.option("--claim", "claim_name", metavar="NAME", help="Restore only this claim.")
@click.option(
    "--lost", is_flag=True, help="Restore all volumes and images that a restored cluster still lacks."
)
@click.option("--as", "copy_to", metavar="NAMESPACE", help="Restore an isolated copy into this namespace.")
@click.option(
    "--reach",
    metavar="WHAT",
    multiple=True,
    help="Let the copy connect to this namespace, address or CIDR block. `all` turns its isolation off.",
)
@click.option(
    "--replace", is_flag=True, help="Replace the data of claims that exist, and objects that differ."
)
@click.option("--keep-existing", is_flag=True, help="Restore only what is missing.")
@click.option("--node", "node_name", shell_complete=complete_nodes, help="Restore the volumes on this node.")
@click.option(
    "--class", "storage_class_name", metavar="CLASS", help="Restore the volumes with this storage class."
)
@click.option("--dry-run", is_flag=True, help="Only show the plan.")
@click.option("-y", "--yes", is_flag=True, help="Do not ask for confirmation before replacing data.")
@pass_session
def restore_command(
    session: Session,
    /,
    *,
    lost: bool,
    replace: bool,
    keep_existing: bool,
    dry_run: bool,
    yes: bool,
    **fields: Any,
) -> None:
    """Restore a namespace, a stack or a claim from a backup.

    Choose what to restore with -n, --stack or --claim. The command prints its plan first. Nothing changes
    until all data has been downloaded. Objects that are not in the backup are kept, except that --replace
    deletes the later revisions of the Helm releases that it restores.

    With --as, it restores a copy into another namespace. A copy has no Ingresses or published ports, and its
    CronJobs are suspended. A network policy isolates it from the original and from everything else. A copied
    stack keeps its name.
    """
    spec = _restore_spec(session, fields, lost=lost, replace=replace, keep_existing=keep_existing)
    runner = click.get_current_context().with_resource(asyncio.Runner())
    proposed = session.run(
        lambda client: _propose_restore(client, spec, joins_running=lost and not dry_run), runner
    )
    steps = restore_steps.steps_of(proposed.status)
    for step in steps:
        click.echo(printable(step.text))
    objection = _objection(proposed)
    asks = replace and not yes and sys.stdin.isatty()
    stops = proposed.status.phase == backups.FAILED or bool(objection) or dry_run
    try:
        goes_on = not stops and (not asks or click.confirm(_question(steps)))
    except click.Abort:
        session.run(lambda client: _delete(client, proposed), runner)
        # The first line break ends the line of the question.
        click.echo(err=True)
        print_warning(f"interrupted; {_NOT_BEGUN}")
        raise
    ended = session.run(lambda client: _finish(client, proposed, goes_on=goes_on), runner)
    printed = {step.text for step in steps}
    for step in restore_steps.steps_of(ended.status):
        if step.text not in printed:
            click.echo(printable(step.text))
    if ended.status.phase == backups.FAILED:
        raise CommandError(printable(ended.status.message))
    if objection:
        raise CommandError(objection)
    click.echo(f"restored from {spec.backup_name}" if goes_on else "nothing was changed")


def _restore_spec(
    session: Session, fields: dict[str, Any], *, lost: bool, replace: bool, keep_existing: bool
) -> BackupRestoreSpec:
    """Return the spec that the options describe. Raises UsageError if they do not go together."""
    if "" in fields.values():
        raise UsageError("a name is empty")
    spec = BackupRestoreSpec(**fields)
    if replace:
        spec.existing = backups.REPLACE
    elif keep_existing:
        spec.existing = backups.KEEP
    # A stack is in the namespace of its name by default. --lost leaves the namespace empty, which means all
    # namespaces.
    spec.namespace = session.explicit_namespace or plain_name(spec.stack)
    if spec.claim_name and not spec.namespace:
        spec.namespace = session.namespace
    has_selection = bool(spec.namespace)
    is_lost_alone = not (has_selection or spec.copy_to or spec.existing)
    is_valid = is_lost_alone if lost else has_selection
    if not is_valid:
        raise UsageError("choose what to restore with --namespace, --stack or --claim, or use --lost alone")
    if replace and keep_existing:
        raise UsageError("--replace and --keep-existing exclude each other")
    is_copy_with_pods = bool(spec.copy_to) and not spec.claim_name
    if spec.reach and not is_copy_with_pods:
        raise UsageError("--reach is for the copy of a namespace or a stack: it needs --as")
    return spec


def _objection(proposed: BackupRestore) -> str:
    """Return why the plan must not be confirmed, or "". An older server cuts a long plan short, so the user
    would not see all claims whose data is replaced."""
    if not restore_steps.may_hide_claims(proposed):
        return ""
    way_out = "upgrade it, or restore in parts, with --stack or --claim"
    return f"{backups.HIDDEN_CLAIMS}, so nothing was changed: {way_out}"


def _question(steps: Sequence[RestoreStep]) -> str:
    """Return the question that confirms the restore. It repeats the claims that lose their data, because in a
    long list of steps they may have scrolled out of sight."""
    claims = [step.name for step in steps if step.type == restore_steps.REPLACE_DATA]
    if not claims:
        return "Go on?"
    return printable(f"These claims lose their present data: {', '.join(claims)}. Go on?")


async def _propose_restore(client: Client, spec: BackupRestoreSpec, *, joins_running: bool) -> BackupRestore:
    """Create an unconfirmed restore, and return it once the coordinator has answered.

    A restored cluster begins with a confirmed restore of all namespaces, which `--lost` would repeat. With
    `joins_running`, that restore is returned instead if it is under way and does what `spec` asks for. If it
    has ended, it is deleted before the new one is created.
    """
    await require_supported_server(client)
    if (await client.look_up(ClusterBackup, spec.backup_name))[0] is None:
        raise CommandError(
            f"there is no backup {spec.backup_name!r}. New backups of other clusters appear within an hour, "
            "or when you run `howbectl backup target set NAME`"
        )
    others = (await client.list(BackupRestore)).items if joins_running else []
    for other in others:
        if other.spec.confirmed and not other.spec.namespace:
            is_same = other.spec.backup_name == spec.backup_name and not (
                spec.node_name or spec.storage_class_name
            )
            if is_same and other.status.phase not in _ENDS:
                with _going_on(other):
                    return await until(client, other, lambda it: it.status.phase)
            if other.status.phase not in _ENDS:
                raise CommandError(
                    f"backuprestore/{other.metadata.name} is under way: wait for it, or delete it"
                )
            if other.status.phase == backups.SUCCEEDED:
                for step in restore_steps.steps_of(other.status):
                    click.echo(f"done already: {printable(step.text)}")
            await client.delete(BackupRestore, other.metadata.name)
    restore = BackupRestore(spec=spec)
    restore.metadata.generate_name = "restore-"
    created = await client.create(restore)
    with if_interrupted(_NOT_BEGUN):
        try:
            return await until(client, created, lambda it: it.status.phase)
        except asyncio.CancelledError:
            await _delete(client, created)
            raise


async def _finish(client: Client, restore: BackupRestore, *, goes_on: bool) -> BackupRestore:
    """Confirm the restore and wait for its end if `goes_on` is set. Then delete the object, and return its
    last state."""
    if goes_on:
        with _going_on(restore):
            if not restore.spec.confirmed:
                restore.spec.confirmed = True
                await client.update(restore)
            restore = await until(client, restore, lambda it: it.status.phase in _ENDS)
    await _delete(client, restore)
    return restore


def _going_on(restore: BackupRestore) -> AbstractContextManager[None]:
    name = restore.metadata.name
    return if_interrupted(
        f"the restore goes on: follow it with `howbectl get backuprestore {name} --watch`, or cancel it with "
        f"`howbectl delete backuprestore {name}`"
    )


async def _delete(client: Client, restore: BackupRestore) -> None:
    with suppress(NotFoundError):
        await client.delete(BackupRestore, restore.metadata.name, uid=restore.metadata.uid)
