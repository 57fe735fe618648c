"""`howbe-apiserver restore`: creates the data of a new cluster from a state snapshot."""

from __future__ import annotations

from pathlib import Path

import click

from h9s.apiserver.commands.options import CONFIG, report_errors
from h9s.apiserver.commands.verify import described
from h9s.apiserver.data import data_dir
from h9s.apiserver.data.data_dir import DataIdentity
from h9s.apiserver.settings import Settings
from h9s.errors import usage_error_from_os
from h9s.files.state_snapshot import StateSnapshotReader, StateSnapshotSummary
from h9s.raft.snapshots.new_log import create_log
from h9s.store.snapshot import StateSnapshot
from h9s.store.state_snapshot import decode


@click.command("restore")
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False))
@CONFIG
@report_errors
def restore(file: Path, config_path: Path) -> None:
    """Create the data directory of a new cluster's replica from the state snapshot FILE.

    Run this instead of `init` for every replica of the new cluster, with the same FILE. The new cluster
    may have other addresses, and should have another cluster id.
    """
    settings = Settings.load(config_path)
    data_dir.require_empty(settings.data_dir)
    snapshot, summary = read_state_snapshot(file)
    create_data(settings.data_dir, snapshot, cluster_id=settings.cluster_id, replica_id=settings.replica_id)
    click.echo(f"restored {described(summary)}")
    click.echo(
        f"{settings.data_dir} holds it for replica {settings.replica_id} of cluster {settings.cluster_id}, "
        f"from revision {snapshot.revision} on"
    )
    if summary.has_keys:
        click.echo(
            "the keys in the state snapshot were not restored: the replica uses those of its configuration"
        )
    if summary.header.cluster_id == settings.cluster_id:
        click.echo(
            "warning: the cluster in the state snapshot has the same id. If one of its replicas ever runs "
            "again, it can join this cluster and mix the data of both. To prevent that, "
            f"remove {settings.data_dir}, choose another clusterId, and restore again",
            err=True,
        )


def read_state_snapshot(file: Path) -> tuple[StateSnapshot, StateSnapshotSummary]:
    """Return the state with which the new cluster begins. Raises UsageError, DamagedError,
    UnsupportedError."""
    with usage_error_from_os(f"cannot read {file}"), file.open("rb") as opened:
        reader = StateSnapshotReader(opened, name=str(file))
        return decode(reader), reader.summary


def create_data(folder: Path, snapshot: StateSnapshot, *, cluster_id: str, replica_id: str) -> None:
    """Create the data directory of a founding member. Its cluster begins with this state. Raises
    UsageError."""
    data_dir.create(folder)
    create_log(folder, snapshot, cluster_id=cluster_id, replica_id=replica_id)
    # The identity is written last, because without it nothing starts on this data.
    data_dir.write(folder, DataIdentity(cluster_id, replica_id))
