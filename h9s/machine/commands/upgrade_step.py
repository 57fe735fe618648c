"""`h9s upgrade-step`: started by the machine controller when it is this machine's turn in an upgrade."""

from __future__ import annotations

from contextlib import closing

import click

from h9s.machine.maintenance.upgrade_steps import do_upgrade_step
from h9s.machine.upgrade.machine import load_upgrade


@click.command()
@click.argument("maintenance")
def command(maintenance: str) -> None:
    """Do the step of a Maintenance that this machine has agreed to, and report the result."""
    with closing(load_upgrade()) as upgrade:
        upgrade.ask(lambda client: do_upgrade_step(client, maintenance, upgrade))
