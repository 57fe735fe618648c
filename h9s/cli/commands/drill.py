"""`howbectl drill`."""

from __future__ import annotations

from typing import Any

import click

from h9s._pb.maintenance_pb2 import MaintenanceSpec
from h9s.api.machines.maintenance import DRILL
from h9s.cli.completion import complete_nodes
from h9s.cli.maintenance import carry_out, maintenance_options
from h9s.cli.options import command, pass_session
from h9s.cli.session import Session
from h9s.errors import UsageError
from h9s.programs.command_line import Duration
from h9s.syntax.durations import parse_duration


@command("drill")
@click.argument("node", required=False, shell_complete=complete_nodes)
@click.option(
    "--duration",
    type=Duration(parse_duration),
    default="1m",
    show_default=True,
    help="How long the machine stays cut off, from 20s to 5m.",
)
@maintenance_options
@pass_session
def drill_command(session: Session, /, node: str | None, duration: float, **options: Any) -> None:
    """Cut a machine off from the cluster and its clients, and compare what happens with the plan.

    A drill is a real outage of that machine, so the command shows the plan and asks for confirmation. It is
    refused while anything is unhealthy, or if the servers would lose their majority. SSH stays open, and the
    machine's kernel restores the network when the time is up. Only administrators may run a drill.

    The exit code is 0 if everything went as planned, 1 if the drill was refused or failed, and 3 if a result
    differed from the plan.

    \b
    howbectl drill m2
    howbectl drill --status -o json
    """
    if not (node or options["status"] or options["cancel"]):
        raise UsageError("name the machine to cut off")
    if not 20 <= duration <= 300:
        raise UsageError("--duration must be from 20s to 5m")
    machines = [node.removeprefix("node/")] if node else []
    carry_out(session, MaintenanceSpec(action=DRILL, machines=machines, cut_seconds=int(duration)), **options)
