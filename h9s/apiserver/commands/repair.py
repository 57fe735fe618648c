"""`howbe-apiserver repair`: a replica with damaged data gets everything from the others."""

from __future__ import annotations

from pathlib import Path

import click

from h9s.apiserver.commands.options import CONFIG, report_errors
from h9s.apiserver.data import data_dir
from h9s.apiserver.data.replica_repair import discard_data, is_needed
from h9s.apiserver.settings import Settings
from h9s.clock import SystemClock, system_random
from h9s.errors import UsageError
from h9s.raft.errors import JournalCorruptError, SnapshotCorruptError
from h9s.raft.snapshots.inspection import inspect


@click.command("repair")
@CONFIG
@click.option("--wipe", is_flag=True, help="Delete the old data instead of keeping it in set-aside/.")
@click.option(
    "--force", is_flag=True, help="Repair even if the data is not damaged, or there are no other replicas."
)
@report_errors
def repair(config_path: Path, wipe: bool, force: bool) -> None:
    """Reset a replica whose data is damaged, so that it can start again.

    The replica copies all data from the others, and becomes a voter again once it has caught up. Repair one
    replica at a time, while a majority of the others is healthy.
    """
    settings = Settings.load(config_path)
    folder = settings.data_dir
    identity = data_dir.require(folder, cluster_id=settings.cluster_id, replica_id=settings.replica_id)
    with data_dir.locked(folder):
        if not force:
            report = inspect(folder, cluster_id=identity.cluster_id, replica_id=identity.replica_id)
            if not report.problems:
                raise UsageError(f"the data in {folder} is not damaged, so there is nothing to repair")
            if _is_needed(settings, identity.incarnation):
                raise UsageError(
                    "the other replicas are not a majority without this one, so it could not get the data "
                    "back from them; use --force to discard the data anyway"
                )
            for problem in report.problems:
                click.echo(f"DAMAGED: {problem}")
        _, aside = discard_data(folder, clock=SystemClock(), rng=system_random(), wipe=wipe)
    click.echo("the old data was deleted" if aside is None else f"the old data is kept in {aside}")
    click.echo(f"replica {identity.replica_id} will rejoin as a learner: start it")


def _is_needed(settings: Settings, incarnation: int) -> bool:
    try:
        return is_needed(settings, incarnation=incarnation)
    except (JournalCorruptError, SnapshotCorruptError):
        # Nothing in the damaged data says that this replica is needed.
        return False
