"""`h9s prune-backups`: removes old backups from a target on which the cluster itself may not delete."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime
from typing import Any

import click

from h9s._pb.cluster_backups_pb2 import BackupTargetSpec
from h9s.api.backups import backups
from h9s.backups import prune
from h9s.backups.state import NAME_TAG
from h9s.cli.options import DURATION
from h9s.cli.printers.tables import align
from h9s.cli.setting_options import setting_option
from h9s.clock import SystemClock
from h9s.errors import UsageError
from h9s.restic.credentials import access_to, ask_for_missing, credential_options, read_files
from h9s.restic.repository import Repository
from h9s.settings.table import BackupTargets


@click.command("prune-backups")
@click.argument("url")
@credential_options
@click.option(
    "--keep-within",
    type=DURATION,
    default="720h",
    help="Keep all backups that are newer than this. Default: 720h.",
)
@setting_option(BackupTargets, "keepDaily")
@setting_option(BackupTargets, "keepWeekly")
@setting_option(BackupTargets, "keepMonthly")
@click.option(
    "--backup", "names", multiple=True, metavar="NAME", help="Remove only this backup; may be repeated."
)
@click.option("--dry-run", is_flag=True, help="Only show what would be removed.")
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
def command(
    url: str, keep_within: float, names: tuple[str, ...], dry_run: bool, yes: bool, **options: Any
) -> None:
    """Remove old scheduled backups, and data left by failed backups, from an append-only target.

    Run it on a trusted machine outside the cluster, with a URL and keys that are allowed to delete, such as
    the REST server's own folder. It shows what it would remove, and asks for confirmation.
    """
    if problem := backups.url_problem(url):
        raise UsageError(f"the URL {problem}")
    if keep_within < 0:
        raise UsageError("--keep-within must not be negative")
    keys = read_files(options)
    ask_for_missing(url, keys, is_new=False)
    spec = BackupTargetSpec(url=url, timeout_seconds=BackupTargets().timeout_seconds, **options)

    def repository(name: str) -> Repository:
        """Return one of the target's restic repositories, such as "volumes"."""
        return Repository(access_to(spec, keys, name))

    contents = asyncio.run(prune.read_contents(repository))
    cutoff = SystemClock().wall() - keep_within
    # With --backup, exactly the named backups are removed. Otherwise the keep options decide.
    doomed = list({prune.named(contents, name) for name in names}) or prune.expired(contents, spec, cutoff)
    rows = [("ACTION", "NAME", "MADE (UTC)", "CLUSTER")]
    for each in contents.listed:
        made = f"{datetime.fromtimestamp(each.time, UTC):%F %R}"
        rows.append(("remove" if each in doomed else "keep", each.tag(NAME_TAG), made, each.host))
    click.echo(align(rows), nl=False)
    if dry_run:
        return
    count = f"{len(doomed)} of {len(contents.listed)} backups"
    if not yes:
        click.confirm(f"Remove {count}, and the data that no other backup needs?", abort=True)
    asyncio.run(prune.remove(repository, contents, doomed, cutoff))
    click.echo(f"{count} removed")
