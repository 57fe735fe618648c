"""`h9s join-command`: prints how other machines join."""

from __future__ import annotations

import asyncio

import click

from h9s.machine.join_commands import cluster_has_defaults, join_commands
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import load_settings


@click.command()
def command() -> None:
    """Print the commands that join other servers and workers to the cluster. They contain the secret
    tokens."""
    layout = Layout()
    has_defaults = asyncio.run(cluster_has_defaults(layout))
    click.echo(join_commands(load_settings(layout.configuration), layout, has_defaults=has_defaults))
