"""`h9s follow-upgrade-order`: started when an order in the way of 0.4.0 names this machine."""

from __future__ import annotations

from contextlib import closing

import click

from h9s.machine.upgrade.machine import load_upgrade
from h9s.machine.upgrade.previous_release import follow_order


@click.command()
def command() -> None:
    """Upgrade this machine to the wheel named in the cluster's upgrade order, and report the result."""
    with closing(load_upgrade()) as upgrade:
        upgrade.ask(lambda client: follow_order(client, upgrade))
