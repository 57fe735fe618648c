"""`howbectl backup restore`: shows the coordinator's plan, and confirms it."""

from __future__ import annotations

import asyncio
import sys
from contextlib import suppress
from typing import TYPE_CHECKING, Any

import click

from h9s._pb.cluster_backups_pb2 import BackupRestore, BackupRestoreSpec, ClusterBackup
from h9s.api import backups
from h9s.cli.commands.backup.waiting import run, until
from h9s.cli.completion import complete_nodes
from h9s.cli.errors import CommandError
from h9s.cli.options import command, pass_session
from h9s.cli.printers.tables import printable
from h9s.cli.session import Session
from h9s.errors import NotFoundError, UsageError
from h9s.stacks.members import plain_name

if TYPE_CHECKING:
    from h9s.client.client import Client

_ENDS = (backups.SUCCEEDED, backups.FAILED)


@command("restore")
@click.argument("backup_name", metavar="BACKUP")
@click.option("--stack", metavar="NAME", help="Only this stack.")
@click.option("--claim", "claim_name", metavar="NAME", help="Only this claim.")
@click.option("--lost", is_flag=True, help="All volumes and images that a restored cluster still lacks.")
@click.option("--as", "copy_to", metavar="NAMESPACE", help="Make a copy there, which reaches only itself.")
@click.option(
    "--reach",
    metavar="WHAT",
    multiple=True,
    help="Let the copy also connect to this namespace, address or CIDR block, or to all.",
)
@click.option(
    "--replace", is_flag=True, help="Replace the data of claims that exist, and objects that differ."
)
@click.option("--keep-existing", is_flag=True, help="Restore only what is missing.")
@click.option("--node", "node_name", shell_complete=complete_nodes, help="The node for the volumes.")
@click.option("--class", "storage_class_name", metavar="CLASS", help="The storage class for the volumes.")
@click.option("--dry-run", is_flag=True, help="Only show the plan.")
@click.option("-y", "--yes", is_flag=True, help="On a terminal, do not ask before replacing.")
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
    """Restore the namespace that -n names, or one stack or claim. It shows its plan first.

    Nothing changes before all data has arrived, and objects that the backup does not have stay. A copy has
    no Ingresses or published ports, its CronJobs are suspended, and a network policy keeps it from the
    original and everything else. A stack keeps its name.
    """
    if "" in fields.values():
        raise UsageError("a name is empty")
    spec = BackupRestoreSpec(**fields, existing=backups.REPLACE * replace or backups.KEEP * keep_existing)
    spec.namespace = (
        session.explicit_namespace or plain_name(spec.stack) or (spec.claim_name and session.namespace)
    )
    if lost == bool(spec.namespace) or (lost and (spec.copy_to or spec.existing)):
        raise UsageError("say what to restore: --namespace, --stack or --claim, or else only --lost")
    if replace and keep_existing:
        raise UsageError("--replace and --keep-existing exclude each other")
    has_pods = bool(spec.copy_to) and not spec.claim_name
    if spec.reach and not has_pods:
        raise UsageError("--reach is for the copy of a namespace or a stack: it needs --as")
    runner = click.get_current_context().with_resource(asyncio.Runner())
    planned = run(session, lambda client: _plan(client, spec, joins=lost and not dry_run), runner)
    for step in planned.status.steps:
        click.echo(printable(step))
    is_known = any(step.startswith(backups.REACHES) for step in planned.status.steps)
    is_exposed = has_pods and backups.REACH_ALL not in spec.reach and not is_known
    asks = replace and not yes and sys.stdin.isatty()
    stops = planned.status.phase == backups.FAILED or is_exposed or dry_run
    goes_on = not stops and (not asks or click.confirm("Go on?"))
    ended = run(session, lambda client: _finish(client, planned, goes_on=goes_on), runner)
    for step in ended.status.steps:
        if step not in planned.status.steps:
            click.echo(printable(step))
    if ended.status.phase == backups.FAILED:
        raise CommandError(printable(ended.status.message))
    if is_exposed:
        raise CommandError(
            "the server that restores is too old to keep the copy from the original, so nothing was changed:"
            f" upgrade it, or say --reach {backups.REACH_ALL}"
        )
    click.echo(f"restored from {spec.backup_name}" if goes_on else "nothing was changed")


async def _plan(client: Client, spec: BackupRestoreSpec, *, joins: bool) -> BackupRestore:
    """`joins`: follow the restore with which the cluster began, if that is under way."""
    if (await client.look_up(ClusterBackup, spec.backup_name))[0] is None:
        raise CommandError(
            f"there is no backup {spec.backup_name!r}. New ones of other clusters appear within an hour, or "
            "with `howbectl backup target set NAME`"
        )
    for other in (await client.list(BackupRestore)).items if joins else ():
        if other.spec.confirmed and not other.spec.namespace:
            is_same = other.spec.backup_name == spec.backup_name and not (
                spec.node_name or spec.storage_class_name
            )
            if is_same and other.status.phase not in _ENDS:
                return await until(client, other, lambda it: it.status.phase)
            if other.status.phase not in _ENDS:
                raise CommandError(
                    f"backuprestore/{other.metadata.name} is under way: wait for it, or delete it"
                )
            for step in other.status.steps if other.status.phase == backups.SUCCEEDED else ():
                click.echo(f"done already: {printable(step)}")
            await client.delete(BackupRestore, other.metadata.name)
    restore = BackupRestore(spec=spec)
    restore.metadata.generate_name = "restore-"
    return await until(client, await client.create(restore), lambda it: it.status.phase)


async def _finish(client: Client, restore: BackupRestore, *, goes_on: bool) -> BackupRestore:
    if goes_on:
        if not restore.spec.confirmed:
            restore.spec.confirmed = True
            await client.update(restore)
        restore = await until(client, restore, lambda it: it.status.phase in _ENDS)
    with suppress(NotFoundError):
        await client.delete(BackupRestore, restore.metadata.name, uid=restore.metadata.uid)
    return restore
