"""Describes where the data of volumes is, and the state of each copy. Pure."""

from __future__ import annotations

from collections.abc import Collection

from h9s._pb.replication_pb2 import CopyReport, ReplicatedVolume, VolumeCopy
from h9s._pb.volumes_pb2 import PersistentVolume
from h9s.api.volumes import replication, storage
from h9s.presentation.columns.column import NONE
from h9s.syntax.durations import human_duration
from h9s.syntax.quantity import format_bytes


def claim_of(record: ReplicatedVolume) -> str:
    """Return the volume's claim, such as `default/data`."""
    return f"{record.spec.claim_namespace}/{record.spec.claim_name}"


def home_of(volume: PersistentVolume) -> str:
    """Return the node that has a local volume; "" if the volume does not name exactly one."""
    names: set[str] = set()
    for term in volume.spec.node_affinity.required.node_selector_terms:
        for each in (*term.match_expressions, *term.match_fields):
            if each.key in (storage.HOSTNAME_LABEL, "metadata.name") and each.operator == "In":
                names.update(each.values)
    return names.pop() if len(names) == 1 else ""


def resync_of(record: ReplicatedVolume) -> CopyReport | None:
    """Return the report of the copy that is being resynced, or None.

    Reports can be outdated. So this one counts only if the volume is degraded but works, and the other copy
    reports that it is the source of a resync.
    """
    reports = {each.report.connection: each.report for each in record.status.copies}
    is_confirmed = record.status.phase == replication.DEGRADED and "SyncSource" in reports
    return reports.get("SyncTarget") if is_confirmed else None


def state_of(record: ReplicatedVolume, copy: VolumeCopy, ready: Collection[str] | None = None) -> str:
    """Return the state of a copy, such as `Stale, resync 40%, 2m left`.

    `ready` has the ready nodes, if they are known.
    """
    words = ["Failed" if copy.failure else copy.state]
    # A record that has come back with a backup is not trusted until the copies have reported.
    if record.status.restored:
        words = ["Unknown"]
    elif copy.node_name == record.status.primary:
        words.append("primary")
    report = copy.report
    # The keys are DRBD's connection states for the target of a resync and the source of a comparison.
    activity = {"SyncTarget": "resync", "VerifyS": "comparison"}.get(report.connection)
    if ready is not None and copy.node_name not in ready:
        words.append("node not ready")
    elif report.waiting and record.status.phase in (replication.REPLICATED, replication.DEGRADED):
        words.append(f"{'comparison' if report.disk == replication.UP_TO_DATE else 'resync'} is queued")
        if report.bytes_left:
            words.append(f"{format_bytes(report.bytes_left)} left")
    elif activity and _is_report_current(record, report, ready):
        words.append(f"{activity} {report.percent_done}%")
        if report.seconds_left:
            words.append(f"{human_duration(report.seconds_left)} left")
    return ", ".join(words)


def _is_report_current(record: ReplicatedVolume, report: CopyReport, ready: Collection[str] | None) -> bool:
    """Return whether to believe the progress in a report whose node is not known to be down."""
    if record.status.restored:
        return False
    if ready is not None:
        return True
    # Without the list of ready nodes, the node may be down. Only the other copy can confirm the report.
    return report == resync_of(record)


def copies_of(record: ReplicatedVolume, ready: Collection[str] | None = None) -> str:
    """Return the copies of a volume with their states, such as `n1 (Current, primary), n2 (Current)`."""
    texts = (f"{each.node_name} ({state_of(record, each, ready)})" for each in record.status.copies)
    return ", ".join(texts) or NONE
