"""`howbectl backup`: backups of everything, on a target outside the cluster."""

from __future__ import annotations

import asyncio
import posixpath
import sys
import time
from collections.abc import Callable, Iterable
from functools import partial
from typing import TYPE_CHECKING

import click

from h9s._pb.cluster_backups_pb2 import BackupRestore, BackupTarget, ClusterBackup, ClusterBackupSpec
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.backups import backups
from h9s.api.backups.backup_removal import removal_of
from h9s.cli.commands.backup import views
from h9s.cli.commands.backup.restore import restore_command
from h9s.cli.commands.backup.target import target_command
from h9s.cli.commands.backup.waiting import until
from h9s.cli.errors import print_warning
from h9s.cli.interruptions import if_interrupted
from h9s.cli.options import group, pass_session
from h9s.cli.session import Session
from h9s.client import operations
from h9s.client.cluster.backup_target_actions import keys_of
from h9s.client.objects.updates import read_merge_write
from h9s.errors import CommandError, UsageError
from h9s.restic.credentials import access_to
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client

_POLL_SECONDS = 0.2


@group("backup")
def backup_command() -> None:
    """Back up objects, keys, volumes and loaded images to another place, and restore them."""


backup_command.add(target_command)
backup_command.add(restore_command)


@backup_command.command("create")
@click.argument("name", required=False)
@click.option("--target", default="", help="The target to back up to. Required if there are several.")
@pass_session
def create(session: Session, name: str | None, target: str) -> None:
    """Create a backup, and wait until it is finished.

    The command fails unless the backup is complete. Manual backups are never deleted automatically. The
    default NAME contains the current time in UTC.
    """
    name = name or time.strftime("manual-%Y%m%d-%H%M%S", time.gmtime(session.now))
    choice = f" --target {target}" if target else ""

    async def make(client: Client) -> ClusterBackup:
        names = [each.metadata.name for each in (await client.list(BackupTarget)).items]
        if not names:
            raise CommandError("there is no backup target yet: see `howbectl backup target add --help`")
        must_choose = bool(target) or len(names) > 1
        if must_choose and target not in names:
            raise UsageError(f"--target must be one of {', '.join(names)}")
        backup = await _start_or_join(client, name, target or names[0])
        with if_interrupted(
            f"the backup goes on: wait for it with `howbectl backup create {name}{choice}`, or cancel it "
            f"with `howbectl backup rm {name}`"
        ):
            return await until(client, backup, lambda it: not backups.is_unfinished(it))

    made = session.run(make)
    # `snapshot` is empty if the backup has not stored the cluster's objects on the target.
    _show(views.description(made, session.now) if made.status.snapshot else ())
    if problem := backups.problem_of(made):
        raise CommandError(printable(problem))


async def _start_or_join(client: Client, name: str, target: str) -> ClusterBackup:
    """Start a backup, or return the one of this name that is being made on the same target. Raises
    CommandError if another backup has the name."""
    old, _ = await client.look_up(ClusterBackup, name)
    if old is not None:
        if backups.is_unfinished(old) and old.spec.target_name == target and not old.spec.remove:
            print_warning(f"backup {name} is already under way, so this command waits for that one")
            return old
        if old.status.phase != backups.FAILED:
            raise CommandError(
                f"backup {name} already exists: see `howbectl backup describe {name}`, or choose another name"
            )
        # A failed backup gives up its name, so that the same command can be repeated.
        await client.commit([operations.delete_unchanged(old)])
    spec = ClusterBackupSpec(target_name=target)
    return await client.create(ClusterBackup(metadata=ObjectMeta(name=name), spec=spec))


@backup_command.command("ls")
@pass_session
def list_backups(session: Session) -> None:
    """List backups, and show the age of the last complete and the last proven backup.

    A backup is proven when it has passed a trial restore. In scripts, use
    `howbectl get clusterbackups -o json`.
    """

    async def read(client: Client) -> Iterable[str]:
        targets = await client.list(BackupTarget)
        found = await client.list(ClusterBackup)
        return views.listing(
            targets.items, found.items, (await client.list(BackupRestore)).items, session.now
        )

    _show(session.run(read))


@backup_command.command("describe")
@click.argument("name")
@pass_session
def describe(session: Session, name: str) -> None:
    """Show what a backup contains, and what it does not cover."""
    backup = session.run(lambda client: client.get(ClusterBackup, name))
    _show([*views.description(backup, session.now), backups.problem_of(backup) or backup.status.message])


@backup_command.command("verify")
@click.argument("name")
@pass_session
def verify(session: Session, name: str) -> None:
    """Verify a backup with a trial restore.

    All data is restored into temporary space and compared with its checksums. Your volumes do not change.
    """

    async def try_it(client: Client) -> ClusterBackup:
        # Raising `spec.trial` asks for a trial restore. The status repeats the number with the result.
        asked = await _ask(client, name, lambda spec: ClusterBackupSpec(trial=spec.trial + 1))
        with if_interrupted(
            f"the trial restore goes on, and changes no data: see `howbectl backup describe {name}`"
        ):
            return await until(client, asked, lambda it: it.status.trial.number >= asked.spec.trial)

    tried = session.run(try_it)
    if not tried.status.trial.problem:
        click.echo(f"the trial restore of backup {name} passed: all of its data was read and checked")
    if problem := backups.problem_of(tried):
        raise CommandError(printable(problem))


@backup_command.command("get")
@click.argument("name")
@click.argument("claim")
@click.argument("path")
@pass_session
def get(session: Session, name: str, claim: str, path: str) -> None:
    """Print one file from a backup. A folder is printed as a tar archive.

    CLAIM is the name of a claim, or POD/VOLUME for another volume. PATH is relative to the root of the
    volume. This computer needs restic, and must be able to reach the target.
    """
    if sys.platform != "linux":
        raise CommandError("howbectl can run restic only on Linux: run this command on a server")
    from h9s.restic.repository import Repository

    async def fetch(client: Client) -> None:
        backup = await client.get(ClusterBackup, name)
        part = backups.find_part(backup, session.namespace, claim)
        if part is None or not part.snapshot:
            raise CommandError(
                f"backup {name} does not have {session.namespace}/{claim}: see `howbectl backup "
                f"describe {name}`"
            )
        target = await client.get(BackupTarget, backup.spec.target_name)
        access = access_to(target.spec, await keys_of(client, target.metadata.name), backup.status.repository)
        inside = posixpath.normpath(f"/{path.lstrip('/')}").rstrip("/")
        await Repository(access).dump(part.snapshot, f"/{part.path}{inside}", sys.stdout.buffer)

    session.run(fetch)


@backup_command.command("rm")
@click.argument("name")
@click.option("--force", is_flag=True, help="Delete it even if it is the last complete backup.")
@pass_session
def remove(session: Session, name: str, force: bool) -> None:
    """Delete a backup from its target, or cancel a backup that is running."""

    async def delete(client: Client) -> None:
        backup = await client.get(ClusterBackup, name)
        target, _ = await client.look_up(BackupTarget, backup.spec.target_name)
        removal = removal_of(backup, target, (await client.list(ClusterBackup)).items)
        if target is None or not removal.deletes_data:
            # There is no data to remove from a target, so only the object is deleted.
            await client.commit([operations.delete_unchanged(backup)])
            return
        if removal.refusal:
            raise CommandError(printable(removal.refusal))
        if removal.is_last_complete and not force:
            raise CommandError(f"{name} is the last complete backup: make another one first, or add --force")
        await _ask(client, name, lambda _: ClusterBackupSpec(remove=True))
        with if_interrupted("the removal goes on, and cannot be cancelled: see `howbectl backup ls`"):
            await _until_removed(client, name, target)

    session.run(delete)
    click.echo(f"backup {name} removed")


async def _until_removed(client: Client, name: str, target: BackupTarget) -> None:
    """Wait until the coordinator has removed the backup. Raises CommandError if it cannot."""
    while (left := (await client.look_up(ClusterBackup, name))[0]) is not None:
        # A running backup may have stored its objects since its removal was decided. An append-only target
        # then keeps it, and waiting would not end.
        if problem := backups.removal_problem(left, target):
            raise CommandError(f"it was finished meanwhile, and {problem}")
        await asyncio.sleep(_POLL_SECONDS)
        if problem := (await client.get(BackupTarget, target.metadata.name)).status.cleanup_problem:
            raise CommandError(
                f"{printable(problem)}. The removal is retried every hour, or when you run "
                "`howbectl backup target set`"
            )


async def _ask(
    client: Client, name: str, make_fields: Callable[[ClusterBackupSpec], ClusterBackupSpec]
) -> ClusterBackup:
    """Merge the fields that `make_fields` returns into the backup's spec, and return the updated backup. The
    coordinator, which is the server that runs backups, then acts on them."""

    async def write(backup: ClusterBackup) -> ClusterBackup:
        backup.spec.MergeFrom(make_fields(backup.spec))
        return await client.update(backup)

    return await read_merge_write(client, partial(client.get, ClusterBackup, name), write)


def _show(lines: Iterable[str]) -> None:
    for line in filter(None, lines):
        click.echo(printable(line))
