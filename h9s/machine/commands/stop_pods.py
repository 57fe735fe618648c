"""`h9s stop-pods`: what systemd runs before the machine shuts down."""

from __future__ import annotations

import click

from h9s.clock import SystemClock
from h9s.machine.supervisor.stop_pods import stop_pods
from h9s.machine_parts.layout import Layout


@click.command()
def command() -> None:
    """Stop this machine's pods gracefully, so that they are replaced on other machines."""
    if not stop_pods(Layout(), clock=SystemClock()):
        click.echo("h9s is not running on this machine")
