"""`howbe-apiserver verify`: checks a replica's data, or a state snapshot, for damage."""

from __future__ import annotations

import datetime
from pathlib import Path

import click

from h9s.apiserver.commands.options import report_errors
from h9s.apiserver.data import data_dir
from h9s.apiserver.settings import Settings
from h9s.errors import DamagedError, UsageError, usage_error_from_os
from h9s.files.state_snapshot import StateSnapshotReader, StateSnapshotSummary
from h9s.raft.snapshots.inspection import DataReport, inspect


@click.command("verify")
@click.option(
    "--config",
    "config_path",
    type=click.Path(path_type=Path, dir_okay=False),
    help="The configuration file of a stopped replica.",
)
@click.argument("file", required=False, type=click.Path(path_type=Path, dir_okay=False))
@report_errors
def verify(config_path: Path | None, file: Path | None) -> None:
    """Check a replica's data (--config) or the state snapshot FILE for damage. Nothing is changed."""
    if (config_path is None) == (file is None):
        raise UsageError(
            "specify what to verify: --config FILE for a replica's data, or FILE for a state snapshot"
        )
    if config_path is not None:
        _verify_data(Settings.load(config_path), config_path)
    if file is not None:
        click.echo(f"{file} is intact: {described(read_summary(file))}")


def read_summary(file: Path) -> StateSnapshotSummary:
    """Read all of a state snapshot. Raises UsageError, DamagedError, UnsupportedError."""
    with usage_error_from_os(f"cannot read {file}"), file.open("rb") as opened:
        reader = StateSnapshotReader(opened, name=str(file))
        for _ in reader:
            pass
        return reader.summary


def described(summary: StateSnapshotSummary) -> str:
    """Return what a state snapshot holds, in half a sentence."""
    header = summary.header
    made = datetime.datetime.fromtimestamp(header.made_at_ms / 1000, tz=datetime.UTC)
    keys = "and the cluster's keys, " if summary.has_keys else ""
    return (
        f"revision {header.revision} of cluster {header.cluster_id}, {summary.objects} objects, {keys}"
        f"made {made.isoformat(timespec='seconds')} by {header.replica_id} (h9s {header.version})"
    )


def _verify_data(settings: Settings, config_path: Path) -> None:
    folder = settings.data_dir
    identity = data_dir.require(folder, cluster_id=settings.cluster_id, replica_id=settings.replica_id)
    with data_dir.locked(folder):
        report = inspect(folder, cluster_id=identity.cluster_id, replica_id=identity.replica_id)
    for line in _lines(report):
        click.echo(line)
    for problem in report.problems:
        click.echo(f"DAMAGED: {problem}")
    if report.problems:
        raise DamagedError(
            f"{folder} is damaged; `howbe-apiserver repair --config {config_path}` moves the data aside and "
            "lets the replica get everything from the others"
        )
    click.echo(f"{folder} is intact: revision {report.machine.revision}, {len(report.machine)} objects")


def _lines(report: DataReport) -> list[str]:
    journal = report.journal
    lines = []
    # A damaged journal yields no segments, and then its term and vote are unknown.
    if journal.segments or not report.problems:
        lines.append(f"term {journal.term}, voted for {journal.voted_for or 'nobody'}")
    lines += [
        f"{segment.name}: {segment.size_bytes} bytes, entries up to {segment.last_index}"
        for segment in journal.segments
    ]
    if journal.entries:
        # Item 1 of an entry is its index in the log.
        first = journal.entries[0]
        last = journal.entries[-1]
        lines.append(f"log: entries {first[1]} to {last[1]}, at least {report.commit_index} committed")
    torn = journal.torn
    if torn is not None:
        lines.append(
            f"{torn.segment}: {torn.dropped_bytes} bytes from offset {torn.offset} on were never synced; the "
            "next start discards them"
        )
    lines += [f"{info.name}: up to entry {info.last_index}" for info in report.snapshots]
    return lines
