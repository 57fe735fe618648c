"""`h9s check-files`: what `h9s upgrade` asks the other version before it switches to it."""

from __future__ import annotations

import asyncio

import click

from h9s.machine.upgrade.closing_ingresses import check_ingresses
from h9s.machine.upgrade.compatibility import require_compatible
from h9s.machine_parts.layout import Layout


@click.command()
@click.option(
    "--feature-level", type=int, required=True, help="The feature level that the cluster has reached."
)
@click.option(
    "--replicated-volumes",
    is_flag=True,
    expose_value=False,
    help="Require support for replicated volumes. Versions without it reject this option.",
)
def command(feature_level: int) -> None:
    """Check that this version can read this machine's files, and will not block an Ingress without
    warning."""
    require_compatible(Layout(), feature_level=feature_level)
    asyncio.run(check_ingresses(Layout(), feature_level=feature_level))
