"""`h9s down`: stops the cluster that `h9s up` started."""

from __future__ import annotations

import os.path
from pathlib import Path

import click

from h9s.errors import UsageError
from h9s.local_cluster import layout
from h9s.local_cluster.manager import take_down
from h9s.local_cluster.summary import down_summary
from h9s.machine_parts.layout import Layout as MachineLayout


@click.command("down")
@click.option(
    "--wipe",
    is_flag=True,
    help="Also remove the cluster's state and its kubectl context. All objects are lost.",
)
@click.option(
    "--state-dir",
    type=click.Path(path_type=Path, file_okay=False),
    help="The state directory of the cluster.  [default: ~/.h9s]",
)
def command(wipe: bool, state_dir: Path | None) -> None:
    """Stop the local cluster (`h9s up`) and its pods. The state is kept, so `h9s up` resumes with all
    objects."""
    identity = MachineLayout().identity
    # os.path.exists is false for a user who may not read that folder. That is intended, because such a user
    # can only mean a local cluster.
    if state_dir is None and os.path.exists(identity):
        raise UsageError(
            f"this machine is part of a cluster of several machines ({identity}); `h9s uninstall` removes "
            "it. To stop a cluster of `h9s up`, specify its --state-dir"
        )
    local = layout.Layout((state_dir or layout.default_state_dir()).expanduser().resolve())
    click.echo(down_summary(take_down(local, wipe_state=wipe), local, wiped=wipe))
