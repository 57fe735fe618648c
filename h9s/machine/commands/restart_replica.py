"""`h9s restart-replica`: what the gateways of `h9s up` run to kill the leader."""

from __future__ import annotations

from pathlib import Path

import click

from h9s.local_cluster.layout import Layout
from h9s.local_cluster.restarts import kill_for_a_while, start_after_a_while


@click.command()
@click.option("--state-dir", type=click.Path(path_type=Path, file_okay=False), required=True)
@click.option(
    "--killed", is_flag=True, help="The replica has already been killed. Only wait, and then start it."
)
@click.argument("replica")
def command(state_dir: Path, killed: bool, replica: str) -> None:
    """Kill a replica of the local cluster with SIGKILL. It is started again a few seconds later."""
    if killed:
        start_after_a_while(Layout(state_dir), replica)
    else:
        kill_for_a_while(Layout(state_dir), replica)
