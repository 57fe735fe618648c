"""Reads the data of an apiserver that does not run."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from h9s.apiserver.settings import Settings
from h9s.diagnosis.verdict import Verdict, fault
from h9s.raft.snapshots.inspection import JOURNAL, SNAPSHOTS, inspect

#: More data than this is not checked, because reading it would take too long. An empty journal has 64 MiB
#: already.
_MAX_BYTES = 160 << 20


@dataclass(frozen=True)
class ReplicaData:
    """The result of reading a replica's data. `last` is the term and index of the last log entry, or None if
    the data are too large to be read quickly."""

    last: tuple[int, int] | None
    findings: tuple[str, ...] = ()


def read_replica_data(settings: Settings) -> ReplicaData:
    """Read the data of a stopped replica without changing them. The call blocks."""
    folders = (settings.data_dir / JOURNAL, settings.data_dir / SNAPSHOTS)
    size = sum(path.stat().st_size for folder in folders for path in folder.glob("*"))
    if size > _MAX_BYTES:
        return ReplicaData(None)
    report = inspect(settings.data_dir, cluster_id=settings.cluster_id, replica_id=settings.replica_id)
    return ReplicaData(report.last, tuple(report.problems))


def replica_data_findings(data: ReplicaData, settings: Settings) -> Iterator[Verdict]:
    """Judge the data that were read from a stopped replica."""
    for finding in data.findings:
        yield fault(
            f"the data of this server is damaged: {finding}",
            f"while the others have a majority, run `howbe-apiserver repair --config {settings.source}`",
        )
