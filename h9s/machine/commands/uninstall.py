"""`h9s uninstall`: removes h9s from this machine."""

from __future__ import annotations

import asyncio
import sys

import click

from h9s.clock import SystemClock
from h9s.kubelet.kernel.pool_disks import noted_directories
from h9s.machine import clones, environment
from h9s.machine.identity import WORKER, MachineIdentity
from h9s.machine.installation import Installation
from h9s.machine.takeover.record import taken_over_paths
from h9s.machine.uninstall import Uninstallation
from h9s.machine_parts.layout import HOWBELET, Layout
from h9s.programs.progress import Progress


@click.command()
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@click.option(
    "--force",
    is_flag=True,
    help="Uninstall even if the cluster does not respond, or currently depends on this server.",
)
@click.option(
    "--allow-last-copy",
    is_flag=True,
    help="Uninstall even if that deletes the last up-to-date copy of a replicated volume.",
)
@click.option(
    "--keep-copies",
    is_flag=True,
    help="Keep the copies of replicated volumes, so that the machine can join a restored cluster with them.",
)
def command(yes: bool, force: bool, allow_last_copy: bool, keep_copies: bool) -> None:
    """Remove h9s from this machine, including its pods, volumes and state snapshots.

    A server also leaves its cluster. Of a pool, only the directory that h9s has created there is removed.
    """
    layout = Layout()
    identity = MachineIdentity.load(layout.identity)
    if not yes:
        volumes = "local volumes" if keep_copies else "volumes"
        for directory, name in noted_directories(layout.data(HOWBELET)).items():
            click.echo(f"The pool {name} has volumes in {directory}. The other files of its disk stay.")
        click.confirm(f"Remove h9s, and all pods, {volumes} and state snapshots on this machine?", abort=True)
    environment.load(layout.environment)
    installation = Installation()
    # Read all that the final messages need now, because the uninstallation removes those files.
    kept = taken_over_paths(layout)
    is_clone = identity is not None and asyncio.run(clones.is_clone(identity, layout, clock=SystemClock()))
    if is_clone:
        click.echo("This machine is a clone, so its original stays in the cluster")
    is_installed_for_all = bool(installation.versions)
    uninstallation = Uninstallation(
        layout, installation=installation, progress=Progress(), clock=SystemClock()
    )
    uninstallation.run(identity, force=force, allow_last_copy=allow_last_copy, keep_copies=keep_copies)
    if identity is not None and identity.role == WORKER and not is_clone:
        click.echo(f"On a server, `howbectl delete node {identity.node_name}` removes its entry")
    if kept:
        click.echo("Not removed, because it existed before `--adopt`:")
        for path in kept:
            click.echo(f"  {path}")
    if not is_installed_for_all:
        click.echo(f"The program itself is still in {sys.prefix}: remove it with the tool that installed it")
