"""`howbectl backup target`: where backups go, and when."""

from __future__ import annotations

import copy
from functools import partial
from typing import TYPE_CHECKING, Any

import click

from h9s._pb.cluster_backups_pb2 import BackupTarget, BackupTargetSpec, ClusterBackup
from h9s._pb.config_pb2 import Secret
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.backups import backups
from h9s.cli.commands.backup import views
from h9s.cli.commands.backup.waiting import until
from h9s.cli.errors import print_warning
from h9s.cli.options import group, pass_session
from h9s.cli.printers.tables import align
from h9s.cli.session import Session
from h9s.cli.setting_options import setting_option
from h9s.client import operations
from h9s.client.objects.updates import read_merge_write, write_operation
from h9s.diagnosis.snapshot import Snapshot
from h9s.diagnosis.volumes import of_target
from h9s.errors import CommandError, UsageError
from h9s.programs.command_line import combined
from h9s.restic.credentials import ask_for_missing, credential_options, read_files
from h9s.settings.table import BackupTargets
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client

#: With `keeps`, an option that is not given is None, so that the stored value stays.
_option = partial(setting_option, BackupTargets, keeps=True)
_settings = combined(
    credential_options,
    _option("schedule", metavar="CRON"),
    _option("timeZone", metavar="ZONE"),
    *map(_option, ("keepDaily", "keepWeekly", "keepMonthly", "trialDays")),
    _option("uploadLimit", metavar="SIZE"),
    *map(_option, ("freezeSeconds", "timeoutSeconds")),
    _option("appendOnly", "--append-only/--no-append-only", default=None),
)


@group("target")
def target_command() -> None:
    """Manage backup targets, the places where backups are stored."""


@target_command.command("add")
@click.argument("name")
@click.argument("url")
@_settings
@pass_session
def add(session: Session, /, name: str, url: str, **options: Any) -> None:
    """Add a backup target, and check that all nodes can use it.

    URL is s3:https://HOST/BUCKET, sftp:USER@HOST:/PATH, rest:https://HOST/, or a folder that is mounted on
    all machines. If the target already contains backups, you can restore them in this cluster.
    """
    if problem := backups.url_problem(url):
        raise UsageError(f"the URL {problem}")
    # This removes the credential options from `options`. The rest are fields of the spec.
    data = read_files(options)
    ask_for_missing(url, data, is_new=True)

    async def create(client: Client) -> tuple[BackupTarget, int]:
        for other in (await client.list(BackupTarget)).items:
            if other.metadata.name == name and not other.status.server:
                # No server has ever reached this target, so it is left over from an interrupted `target add`.
                await _delete(client, name)
            elif other.metadata.name == name:
                raise CommandError(
                    f"target {name!r} already exists: change it with `howbectl backup target set`"
                )
            elif other.spec.url.rstrip("/") == url.rstrip("/"):
                raise CommandError(f"target {other.metadata.name!r} already has this URL")
        target = BackupTarget(metadata=ObjectMeta(name=name), spec=BackupTargetSpec(url=url, **options))
        target = await _write_and_try(client, target, data)
        if target.status.phase != backups.READY:
            await _delete(client, name)
            raise CommandError(f"{printable(target.status.message)}. The target was not added")
        return target, sum(each.spec.target_name == name for each in (await client.list(ClusterBackup)).items)

    target, count = session.run(create)
    click.echo(f"target {name} added: {views.schedule_text(target)}")
    click.echo("It has 1 backup." if count == 1 else f"It has {count} backups.")
    click.echo("Keep these outside the cluster. Without them, nobody can restore anything:")
    click.echo(f"  the URL {url}")
    # The password comes first. Keys in upper case are the names of variables.
    for key in sorted(data, key=lambda key: (key != "password", key)):
        click.echo(f"  the {key}" if key.islower() else f"  the value of {key}")


@target_command.command("set")
@click.argument("name")
@_settings
@pass_session
def change(session: Session, /, name: str, **options: Any) -> None:
    """Change the settings or credentials of a backup target.

    The command also checks the target again, and looks for new backups of other clusters. Before you set a
    new password, add it to both of the target's repositories with `restic key add`.
    """
    data = read_files(options)

    async def update(client: Client) -> BackupTarget:
        target = await client.get(BackupTarget, name)
        old_keys = await keys_of(client, name)
        target.spec.MergeFrom(BackupTargetSpec(**options))
        tried = await _write_and_try(client, target, old_keys | data)
        if tried.status.phase != backups.READY:
            if data:
                # The target does not work with the new keys, so put the old ones back.
                await _write_and_try(client, target, old_keys)
            saved = "The settings are saved, but not the keys" if data else "The settings are saved"
            raise CommandError(f"{printable(tried.status.message)}. {saved}")

        return tried

    click.echo(f"target {name} changed: {views.schedule_text(session.run(update))}")


@target_command.command("ls")
@pass_session
def list_targets(session: Session) -> None:
    """List backup targets with their status, schedule and retention."""
    targets = session.run(lambda client: client.list(BackupTarget)).items
    snapshot = Snapshot(session.now)
    rows = [
        (it.metadata.name, of_target(it, snapshot).label, it.spec.url, views.schedule_text(it))
        for it in targets
    ]
    click.echo(align([("NAME", "STATUS", "URL", "PLANS"), *rows]) if rows else "No targets yet.\n", nl=False)
    for target in targets:
        for warning in (*backups.problems(target, session.now).values(), *target.status.warnings):
            print_warning(printable(f"{target.metadata.name}: {warning}"))


@target_command.command("rm")
@click.argument("name")
@pass_session
def remove(session: Session, name: str) -> None:
    """Remove a backup target and its password from the cluster. Its backups are not deleted."""
    session.run(lambda client: _delete(client, name))
    click.echo(f"target {name} removed; its backups are still there")


async def keys_of(client: Client, name: str) -> dict[str, bytes]:
    """Return the data of a target's Secret: its password and credentials. It is empty if there is no
    Secret."""
    secret, _ = await client.look_up(Secret, backups.secret_name(name), backups.NAMESPACE)
    return dict(secret.data) if secret else {}


async def _write_and_try(client: Client, target: BackupTarget, data: dict[str, bytes]) -> BackupTarget:
    """Store the target and its Secret, wait until the coordinator has tried the target, and return the
    result."""
    name = target.metadata.name
    secret = Secret(
        metadata=ObjectMeta(name=backups.secret_name(name), namespace=backups.NAMESPACE), data=data
    )

    async def write(current: tuple[BackupTarget | None, int]) -> None:
        wanted = copy.deepcopy(current[0] or target)
        wanted.spec.CopyFrom(target.spec)
        # An empty phase asks the coordinator to try the target.
        wanted.status.phase = wanted.status.message = ""
        writes = [write_operation(wanted, exists=bool(target.metadata.uid)), operations.update_status(wanted)]
        await client.commit([*writes, write_operation(secret, exists=bool(await keys_of(client, name)))])

    await read_merge_write(client, partial(client.look_up, BackupTarget, name), write)
    tried = await until(client, await client.get(BackupTarget, name), lambda it: it.status.phase)
    if tried.status.phase == backups.READY:
        for warning in tried.status.warnings:
            print_warning(printable(warning))
    return tried


async def _delete(client: Client, name: str) -> None:
    deletions = [operations.delete(BackupTarget, name)]
    if await keys_of(client, name):
        deletions.append(operations.delete(Secret, backups.secret_name(name), backups.NAMESPACE))
    await client.commit(deletions)
