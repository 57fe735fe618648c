"""`howbectl backup target`: where backups go, and when."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

import click

from h9s._pb.cluster_backups_pb2 import BackupTarget, BackupTargetSpec
from h9s.api.backups import backups
from h9s.cli.commands.backup import views
from h9s.cli.commands.backup.waiting import warning_of_silence
from h9s.cli.errors import print_warning
from h9s.cli.interruptions import if_interrupted
from h9s.cli.options import group, pass_session
from h9s.cli.printers.tables import align
from h9s.cli.session import Session
from h9s.cli.setting_options import setting_option
from h9s.client.cluster.backup_target_actions import add_target, change_target, count_backups, remove_target
from h9s.diagnosis.snapshot import Snapshot
from h9s.diagnosis.volumes import of_target
from h9s.errors import AlreadyExistsError, CommandError, UsageError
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
        try:
            with if_interrupted("the test is cancelled, and the target is not added"):
                async with warning_of_silence(client):
                    target = await add_target(client, name, BackupTargetSpec(url=url, **options), data)
        except AlreadyExistsError as error:
            raise CommandError(f"{error.message}: change it with `howbectl backup target set`") from error
        return target, await count_backups(client, name)

    target, count = session.run(create)
    _warn_of(target)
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
        async with warning_of_silence(client):
            return await change_target(client, name, BackupTargetSpec(**options), data)

    kept = "the old keys stay, and " if data else ""
    with if_interrupted(f"{kept}the test goes on with any new settings: see `howbectl backup target ls`"):
        target = session.run(update)
    _warn_of(target)
    click.echo(f"target {name} changed: {views.schedule_text(target)}")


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
    session.run(lambda client: remove_target(client, name))
    click.echo(f"target {name} removed; its backups are still there")


def _warn_of(target: BackupTarget) -> None:
    for warning in target.status.warnings:
        print_warning(warning)
