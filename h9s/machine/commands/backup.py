"""`h9s backup`: backs up the cluster with its keys, or lists this machine's backups."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime
from pathlib import Path

import click

from h9s.cli.cluster_status import format_size
from h9s.cli.printers.tables import align
from h9s.client import Client
from h9s.client.configuration import with_generation
from h9s.clock import SystemClock, system_random
from h9s.config import ClientConfig
from h9s.errors import UsageError
from h9s.files.backup_file import BackupSummary
from h9s.host.layout import Layout
from h9s.host.settings import load_settings
from h9s.machine.backups.create import create_backup
from h9s.machine.backups.files import list_backups, new_path
from h9s.machine.identity import SERVER, MachineIdentity


@click.command("backup")
@click.argument("file", required=False, type=click.Path(path_type=Path, dir_okay=False))
@click.option("--list", "lists", is_flag=True, help="List the backups on this machine instead.")
def command(file: Path | None, lists: bool) -> None:
    """Back up the cluster with its keys, to FILE or among this server's regular backups.

    `h9s server --restore FILE` makes a new cluster of it. That takes the cluster's join token for servers.
    """
    layout = Layout()
    try:
        identity = MachineIdentity.load(layout.identity)
    except PermissionError as error:
        raise UsageError(f"only root may read {layout.state}: run this command as root") from error
    if identity is None or identity.role != SERVER:
        raise UsageError("only servers have backups, and this machine is none: run this command on a server")
    settings = load_settings(layout.configuration).backups
    directory = settings.directory or layout.backups
    if lists:
        if file is not None:
            raise UsageError("--list takes no FILE: it lists the regular backups")
        click.echo(_table(directory), nl=False)
        return
    path = file or new_path(directory, now=SystemClock().wall())
    summary = asyncio.run(_back_up(path, layout))
    click.echo(
        f"{path}: revision {summary.header.revision} of cluster {summary.header.cluster_id}, "
        f"{summary.objects} objects, {format_size(path.stat().st_size)}"
    )
    click.echo(
        f"Keep the token for servers in {layout.join_tokens} elsewhere too: without it, the keys are lost."
    )


async def _back_up(path: Path, layout: Layout) -> BackupSummary:
    rng = system_random()
    config = ClientConfig.load(layout.admin_config)
    async with Client(with_generation(config), clock=SystemClock(), rng=rng, name="backup") as client:
        return await create_backup(client.backup(), path, layout=layout, rng=rng)


def _table(directory: Path) -> str:
    rows = [
        (
            datetime.fromtimestamp(backup.made_at, UTC).isoformat(" ").removesuffix("+00:00"),
            format_size(backup.path.stat().st_size),
            str(backup.path),
        )
        for backup in reversed(list_backups(directory))
    ]
    return align([("MADE (UTC)", "SIZE", "FILE"), *rows]) if rows else f"{directory} has no backups yet\n"
