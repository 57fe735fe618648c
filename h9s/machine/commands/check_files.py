"""`h9s check-files`: what `h9s upgrade` asks the other version before it switches to it."""

from __future__ import annotations

import asyncio

import click

from h9s.machine.installation import Installation
from h9s.machine.upgrade import skipped_releases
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
    help="Has no effect. h9s 0.4.0 and 0.3.0 pass it on a machine with replicated volumes.",
)
def command(feature_level: int) -> None:
    """Check that this version can read this machine's files, and that the upgrade skips no release."""
    layout = Layout()
    skipped_releases.check_this_machine(layout, Installation())
    require_compatible(layout, feature_level=feature_level)
    # A reload and a repair pass level 0. They skip this check, so that old machines cannot block them.
    if feature_level:
        asyncio.run(skipped_releases.check_own_cluster(layout))
