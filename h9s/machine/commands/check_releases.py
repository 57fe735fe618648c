"""`h9s check-releases`: what the installer asks a version before it switches to it.

The installers of other versions look for this file, and call this command. Both must keep their names.
"""

from __future__ import annotations

import asyncio

import click

from h9s.machine.installation import Installation
from h9s.machine.upgrade import skipped_releases
from h9s.machine_parts.layout import Layout


@click.command()
def command() -> None:
    """Check that no machine of this machine's cluster is older than the previous release."""
    skipped_releases.check_this_machine(Layout(), Installation())
    asyncio.run(skipped_releases.check_own_cluster(Layout()))
