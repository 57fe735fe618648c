"""`h9s state-snapshot`: saves the cluster's objects and keys, or lists this server's state snapshots."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime
from pathlib import Path

import click

from h9s.cli.cluster_status import format_size
from h9s.cli.printers.tables import align
from h9s.client import Client
from h9s.client.daemons.configuration import with_generation
from h9s.clock import SystemClock, system_random
from h9s.config import ClientConfig
from h9s.errors import UsageError
from h9s.files.state_snapshot import StateSnapshotSummary
from h9s.machine.identity import SERVER, MachineIdentity
from h9s.machine.state_snapshots.create import create_state_snapshot
from h9s.machine.state_snapshots.files import list_state_snapshots, new_path
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import load_settings


@click.command("state-snapshot")
@click.argument("file", required=False, type=click.Path(path_type=Path, dir_okay=False))
@click.option("--list", "lists", is_flag=True, help="List the state snapshots on this machine instead.")
def command(file: Path | None, lists: bool) -> None:
    """Save the cluster's objects and keys to FILE, or next to this server's scheduled state snapshots.

    A state snapshot does not contain volumes; use `howbectl backup` for those. The former name `h9s backup`
    works too.

    `h9s server --restore FILE` creates a new cluster from it. This requires the cluster's server join token.
    """
    layout = Layout()
    try:
        identity = MachineIdentity.load(layout.identity)
    except PermissionError as error:
        raise UsageError(f"only root can read {layout.state}: run this command as root") from error
    if identity is None or identity.role != SERVER:
        raise UsageError(
            "only servers have state snapshots, and this machine is not a server: run this command on a "
            "server"
        )
    settings = load_settings(layout.configuration).state_snapshots
    directory = settings.directory or layout.state_snapshots
    if lists:
        if file is not None:
            raise UsageError("--list does not take a FILE: it lists the scheduled state snapshots")
        click.echo(_table(directory), nl=False)
        return
    path = file or new_path(directory, now=SystemClock().wall())
    summary = asyncio.run(_save(path, layout))
    click.echo(
        f"{path}: revision {summary.header.revision} of cluster {summary.header.cluster_id}, "
        f"{summary.objects} objects, {format_size(path.stat().st_size)}"
    )
    click.echo(
        f"Keep a copy of the server token from {layout.join_tokens} somewhere else. Without it, the keys "
        "cannot be restored."
    )


async def _save(path: Path, layout: Layout) -> StateSnapshotSummary:
    rng = system_random()
    config = ClientConfig.load(layout.admin_config)
    # `with_generation` binds the client to the cluster's generation that its certificate names, if any.
    async with Client(with_generation(config), clock=SystemClock(), rng=rng, name="state-snapshot") as client:
        return await create_state_snapshot(client.backup(), path, layout=layout, rng=rng)


def _table(directory: Path) -> str:
    rows = [
        (
            datetime.fromtimestamp(snapshot.made_at, UTC).isoformat(" ").removesuffix("+00:00"),
            format_size(snapshot.path.stat().st_size),
            str(snapshot.path),
        )
        for snapshot in reversed(list_state_snapshots(directory))
    ]
    return (
        align([("MADE (UTC)", "SIZE", "FILE"), *rows])
        if rows
        else f"{directory} has no state snapshots yet\n"
    )
