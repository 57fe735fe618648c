"""`h9s run-backups`: a further coordinator of backups, for scripts that still start one."""

from __future__ import annotations

import os
import socket
from pathlib import Path

import click

from h9s.backups.__main__ import main
from h9s.clock import SystemClock
from h9s.local_cluster.layout import Layout, default_state_dir
from h9s.local_cluster.machines import machines
from h9s.local_cluster.manager import existing_cluster
from h9s.machine_parts.certificates import write_missing_clients
from h9s.machine_parts.layout import BACKUPS


@click.command("run-backups")
@click.option(
    "--state-dir",
    type=click.Path(path_type=Path, file_okay=False),
    default=default_state_dir,
    show_default="~/.h9s",
    help="The state directory of the cluster.",
)
def command(state_dir: Path) -> None:
    """Run an additional backup coordinator for the local cluster (`h9s up`), until it is interrupted.

    You do not need this command, because `h9s up` starts a coordinator.
    """
    cluster = existing_cluster(Layout(state_dir.expanduser().resolve()))
    first = machines(cluster.layout, cluster.settings)[0]
    # If an earlier version started the cluster, the coordinator has no client configuration yet.
    write_missing_clients(first, [BACKUPS], clock=SystemClock())
    # These options override the earlier ones, so that this coordinator shares neither its identity nor a
    # metrics port with that of `h9s up`.
    own = (f"--identity={socket.gethostname()}-{os.getpid()}", "--metrics-address=")
    main([*cluster.components[BACKUPS].arguments, *own])
