"""Decides what a node says about its copy in the record of a replicated volume. Pure.

A report does not raise the record's epoch. Controllers, the peer and people read it.
"""

from __future__ import annotations

import copy

from h9s._pb.replication_pb2 import CopyReport
from h9s.api.volumes.replication import (
    INCONSISTENT,
    copy_on,
)
from h9s.kubelet.replication.decide import damage_of, may_remove
from h9s.kubelet.replication.observed import (
    FOLLOWS_PACE,
    NO_DISK,
    RECEIVING,
    Commit,
    Observed,
)

_MEBIBYTE = 1 << 20


def report(seen: Observed, *, problem: str = "", full_at_bytes: int = 0) -> Commit | None:
    """Return the commit that brings the copy's report up to date, or None if there is nothing to write.

    `full_at_bytes` is for a volume that grows by itself: the size at which it was found to fill up.
    """
    record = seen.record
    # `is_heard` is false if the stored record is missing, from a backup, or older than the node's own note.
    if record is None or not seen.is_heard:
        return None
    own = copy_on(record, seen.node)
    if own is None:
        return None
    # A copy gets its public key when its files are created. Until then, missing files are no damage.
    damage = damage_of(seen) if own.public_key else ""
    new_report = CopyReport(problem=damage or problem)
    if seen.copy_id == own.id:
        _describe_copy(new_report, seen, full_at_bytes)
        if own.report.disk == INCONSISTENT and new_report.disk in ("", *NO_DISK):
            # A person who promotes the copy must learn that it is half resynced.
            new_report.disk = INCONSISTENT
    elif seen.copy_id and not may_remove(seen, record):
        new_report.problem = "a copy that the cluster does not know is in its place"
    if own.report == new_report:
        return None
    changed = copy.deepcopy(record)
    changed.status.copies[list(record.status.copies).index(own)].report.CopyFrom(new_report)
    return Commit((changed,))


def _describe_copy(new_report: CopyReport, seen: Observed, full_at_bytes: int) -> None:
    """Fill a report with the size of the node's copy and, if it is attached, the state of its device."""
    if seen.files is not None:
        new_report.size_bytes = seen.files.size_bytes
    if seen.attachment is None:
        return
    device = seen.device
    new_report.attachment, new_report.mounted = seen.attachment.id, seen.is_mounted
    new_report.connection = device.connection if device.is_connected else "Unconnected"
    new_report.disk, new_report.peer_disk = device.disk, device.peer_disk
    new_report.percent_done, new_report.seconds_left = device.percent_done, device.seconds_left
    new_report.full_at_bytes, new_report.waiting = full_at_bytes, seen.must_wait
    if device.connection in RECEIVING:
        # It is rounded down to mebibytes, so that it seldom changes during a pause.
        new_report.bytes_left = device.out_of_sync_bytes // _MEBIBYTE * _MEBIBYTE
    elif device.connection in FOLLOWS_PACE and device.connection != "PausedSyncS":
        # The peer sets the rate of a running resync or comparison. This says how often it is to halve it.
        new_report.slowdown = seen.slowdown
