"""`howbectl cluster reboot`."""

from __future__ import annotations

from typing import Any

import click

from h9s._pb.maintenance_pb2 import MaintenanceSpec
from h9s.api.machines.maintenance import REBOOT
from h9s.cli.completion import complete_nodes
from h9s.cli.maintenance import carry_out, maintenance_options
from h9s.cli.options import command, pass_session
from h9s.cli.session import Session


@command("reboot")
@click.argument("nodes", nargs=-1, shell_complete=complete_nodes)
@click.option(
    "--if-required",
    is_flag=True,
    help="Reboot only machines that have a new kernel or the file /run/reboot-required.",
)
@click.option(
    "--delete-emptydir-data",
    "delete_empty_dir_data",
    is_flag=True,
    help="Also evict pods with emptyDir volumes; their data is deleted.",
)
@click.option(
    "--force", is_flag=True, help="Also evict pods that have no controller. They are not recreated."
)
@click.option("--ignore-unready", is_flag=True, help="Do not wait for workloads that are already unhealthy.")
@maintenance_options
@pass_session
def reboot_command(session: Session, /, nodes: tuple[str, ...], **options: Any) -> None:
    """Reboot all machines or the named ones, one at a time.

    Each machine is drained, rebooted and uncordoned. The next one starts when all servers, workloads and
    volumes are healthy again. The cluster does the work itself, so you can run the command on one of the
    machines. If a machine does not come back, the remaining ones are not rebooted. Only administrators may
    reboot machines.

    \b
    howbectl cluster reboot --if-required
    howbectl cluster reboot --status
    """
    flags = {
        it: options.pop(it) for it in ("if_required", "delete_empty_dir_data", "force", "ignore_unready")
    }
    machines = [name.removeprefix("node/") for name in nodes]
    carry_out(session, MaintenanceSpec(action=REBOOT, machines=machines, **flags), **options)
