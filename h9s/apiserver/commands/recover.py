"""`howbe-apiserver recover`: makes a new cluster from one replica when a majority is lost for good."""

from __future__ import annotations

import datetime
from contextlib import ExitStack
from pathlib import Path

import click

from h9s.apiserver.commands.options import report_errors
from h9s.apiserver.data import data_dir
from h9s.apiserver.data.data_dir import DataIdentity
from h9s.apiserver.data.quorum_recovery import (
    finish_interrupted,
    former_configuration,
    reachable_voters,
    recover,
)
from h9s.apiserver.settings import Settings
from h9s.clock import SystemClock, system_random
from h9s.errors import DamagedError, UsageError
from h9s.raft.snapshots.inspection import DataReport, inspect
from h9s.raft.snapshots.log_comparison import LogComparison, ReplicaLog

_HEADER = ("REPLICA", "LAST TERM", "LAST INDEX", "COMMITTED", "REVISION", "OBJECTS", "LAST WRITE", "DATA")


@click.command("recover")
@click.option(
    "--preview", is_flag=True, help="Only compare the data directories, and print which one is the newest."
)
@click.option(
    "--config",
    "config_path",
    type=click.Path(path_type=Path, dir_okay=False),
    help="The configuration of the replica to continue with.",
)
@click.argument("data_dirs", nargs=-1, type=click.Path(path_type=Path, file_okay=False))
@report_errors
def recover_command(preview: bool, config_path: Path | None, data_dirs: tuple[Path, ...]) -> None:
    """Recover the cluster from one replica's data after a majority of the replicas is permanently lost.

    \b
    First compare the data directories of all remaining replicas, or copies of them:
      howbe-apiserver recover --preview DATA_DIR...
    Then, on the machine of the newest one:
      howbe-apiserver recover --config apiserver.yaml

    The replica becomes a new single-member cluster, and keeps its old data. Start it, then add other
    replicas. Writes that had reached only the lost replicas cannot be recovered.
    """
    if preview:
        _preview(data_dirs, Settings.load(config_path) if config_path else None)
    elif config_path is None or data_dirs:
        raise UsageError(
            "specify the replica to continue with (--config FILE), or compare with --preview DATA_DIR..."
        )
    else:
        _recover(Settings.load(config_path))


def _preview(data_dirs: tuple[Path, ...], settings: Settings | None) -> None:
    if not data_dirs:
        raise UsageError("specify the data directories of the remaining replicas")
    comparison, folders = _compare(data_dirs, settings)
    rows = [_HEADER, *(_row(survivor, folders[survivor.replica_id]) for survivor in comparison.replicas)]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        click.echo("   ".join(text.ljust(width) for text, width in zip(row, widths, strict=True)).rstrip())
    for survivor in comparison.replicas:
        for problem in survivor.report.problems:
            click.echo(f"{survivor.replica_id} is DAMAGED: {problem}")
    most_up_to_date = comparison.most_up_to_date
    if most_up_to_date is None:
        raise DamagedError("all of these are damaged; restore a backup instead")
    click.echo(f"\nThe newest is {most_up_to_date.replica_id}: {folders[most_up_to_date.replica_id]}")
    for line in _losses(comparison, most_up_to_date):
        click.echo(line)


def _compare(data_dirs: tuple[Path, ...], settings: Settings | None) -> tuple[LogComparison, dict[str, Path]]:
    replicas: list[ReplicaLog] = []
    folders: dict[str, Path] = {}
    clusters: set[str] = set()
    for folder in data_dirs:
        identity = data_dir.read(folder)
        if identity.replica_id in folders:
            raise UsageError(
                f"{folders[identity.replica_id]} and {folder} both belong to {identity.replica_id}"
            )
        with data_dir.locked(folder):
            report = inspect(folder, cluster_id=identity.cluster_id, replica_id=identity.replica_id)
        replicas.append(ReplicaLog(identity.replica_id, report, identity.incarnation))
        folders[identity.replica_id] = folder
        clusters.add(identity.cluster_id)
    if len(clusters) > 1:
        raise UsageError(f"these belong to different clusters: {', '.join(sorted(clusters))}")
    # The first comparison only finds the newest log. Its configuration, or else the settings, name the voters
    # that the second comparison needs to tell whether committed entries may be missing.
    comparison = LogComparison(replicas)
    most_up_to_date = comparison.most_up_to_date
    configuration = most_up_to_date.report.configuration if most_up_to_date is not None else None
    if configuration is not None:
        voters = {member.id: member.incarnation for member in configuration.members if member.voter}
    else:
        voters = {replica.id: 0 for replica in settings.replicas} if settings is not None else {}
    return LogComparison(replicas, voters), folders


def _row(survivor: ReplicaLog, folder: Path) -> tuple[str, ...]:
    report = survivor.report
    if not survivor.is_undamaged:
        return (survivor.replica_id, *["-"] * 6, f"{folder} (damaged)")
    term, index = report.last
    return (
        survivor.replica_id,
        str(term),
        str(index),
        f">= {report.commit_index}",
        str(report.machine.revision),
        str(len(report.machine)),
        _time(report),
        str(folder),
    )


def _time(report: DataReport) -> str:
    moment = datetime.datetime.fromtimestamp(report.machine.time_ms / 1000, tz=datetime.UTC)
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def _losses(comparison: LogComparison, most_up_to_date: ReplicaLog) -> list[str]:
    """Return what continuing with the most up-to-date log would cost."""
    lines = []
    for survivor in comparison.replicas:
        count = comparison.uncommitted(survivor)
        if count and survivor is not most_up_to_date:
            lines.append(
                f"{count} entries of {survivor.replica_id} would be dropped: they were never committed."
            )
    if comparison.has_all_committed:
        lines.append(
            "Every possible majority included one of these replicas, so no acknowledged write would be lost."
        )
        return lines
    last = f"revision {most_up_to_date.report.machine.revision}, {_time(most_up_to_date.report)}"
    if comparison.missing_voters:
        lines.append(
            f"Writes after {last} would be lost if they were acknowledged by a majority without these "
            f"replicas: no data is left from {', '.join(comparison.missing_voters)}."
        )
    else:
        lines.append(
            f"Writes after {last} would be lost if a majority without these replicas acknowledged them. Use "
            "--config to check whether such a majority was possible."
        )
    return lines


def _recover(settings: Settings) -> None:
    folder = settings.data_dir
    identity = data_dir.require(folder, cluster_id=settings.cluster_id, replica_id=settings.replica_id)
    with ExitStack() as stack:
        stack.enter_context(data_dir.locked(folder))
        if finish_interrupted(folder, identity, clock=SystemClock()):
            click.echo(
                f"finished the interrupted recovery; the old data is kept in {folder / data_dir.SET_ASIDE}"
            )
            return
        report = inspect(folder, cluster_id=identity.cluster_id, replica_id=identity.replica_id)
        if report.problems:
            raise DamagedError(
                f"the data in {folder} is damaged; continue with another replica's, or restore a backup: "
                f"{'; '.join(report.problems)}"
            )
        reachable, enough = reachable_voters(settings.replica_id, former_configuration(settings, report))
        if enough:
            raise UsageError(
                f"{', '.join(reachable)} can be reached: together with this replica, that is a majority. "
                "Start this replica instead, or first stop the replicas that you want to give up"
            )
        new = DataIdentity(
            identity.cluster_id, identity.replica_id, data_dir.new_incarnation(system_random())
        )
        revision, aside = recover(settings, report, new, clock=SystemClock())
    name = settings.replica_id
    click.echo(f"the old data is kept in {aside}")
    click.echo(
        f"replica {name} is now a single-member cluster, and continues at revision {revision}: start it"
    )
    click.echo(
        "Then, for each additional replica, run `howbectl cluster add ID --api-address A --peer-address P`. "
        "On its machine, move its old data away, run `howbe-apiserver init --join`, and start it"
    )
