"""Decides how a replicated volume is formatted, mounted, enlarged, compared and resynced. Pure.

`decide` asks this module for a step last, when it has none to take now for the copy's role or its link.
Nothing here changes which copy may be written.

Two copies are *level* if they have the same data and get every write. Resyncs and comparisons take turns:
`seen.must_wait` says that this volume has to wait for another one.
"""

from __future__ import annotations

import copy

from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.volumes import replication_records as records
from h9s.api.volumes.replication import (
    COPY_COUNT,
    INCONSISTENT,
    copy_on,
    current_nodes,
    peer_of,
)
from h9s.kubelet.replication import turns
from h9s.kubelet.replication.observed import (
    RECEIVING,
    SETS_PACE,
    Attachment,
    Commit,
    Device,
    Observed,
    Step,
)

#: How long a new volume waits for its second copy.
_SECOND_COPY_SECONDS = 20.0


def serve(seen: Observed, record: ReplicatedVolume, attachment: Attachment) -> Step | Commit | None:
    """Return the next action for the file system of a primary that is promoted and not frozen.

    What pods wait for comes first: a file system, a mount, and room. A comparison runs only if the volume
    needs nothing else.
    """
    status = record.status
    # `forced` says that a person has chosen this copy as the primary. The choice is good for one promotion,
    # so it is cleared before anybody can write.
    if status.forced:
        changed = records.next_epoch(record)
        changed.status.forced = False
        return Commit((changed,))
    if not status.formatted:
        # Pods should begin with two copies. A peer that comes later gets only what they have written.
        is_time = len(status.copies) == 1 or seen.device.is_level or seen.waited > _SECOND_COPY_SECONDS
        return Step.FORMAT if is_time else None
    if not seen.is_mounted:
        return Step.MOUNT
    if seen.needs_repair:
        # A person can run e2fsck only on a file system that is not mounted.
        return None if attachment.users else Step.UNMOUNT
    return _grow(seen, record) or _compare(seen, record, attachment)


def _is_idle(device: Device) -> bool:
    """Return whether both copies have the same data, and no comparison runs."""
    return device.is_level and device.connection == "Connected"


def _grow(seen: Observed, record: ReplicatedVolume) -> Step | None:
    """Return the next step towards the size of the spec.

    A volume grows when the files of the copies that get its writes have grown, and DRBD is neither comparing
    nor resyncing.
    """
    device, status = seen.device, record.status
    if status.size_bytes >= record.spec.size_bytes:
        return None
    grown = {each.node_name for each in status.copies if each.report.size_bytes >= record.spec.size_bytes}
    if len(grown) == COPY_COUNT and device.connection == "VerifyS":
        # A comparison may take hours.
        return Step.STOP_COMPARISON
    if len(grown) == COPY_COUNT and _is_idle(device):
        return Step.GROW_VOLUME
    has_no_peer = not device.is_connected and current_nodes(record) == [seen.node]
    if has_no_peer and seen.node in grown:
        return Step.GROW_VOLUME
    is_resyncing = device.is_connected and device.peer_disk == INCONSISTENT
    if is_resyncing and must_grow_soon(seen, record):
        # Once disconnected, the primary grows without its peer, and the resync goes on afterwards.
        return Step.DISCONNECT
    return None


def must_grow_soon(seen: Observed, record: ReplicatedVolume) -> bool:
    """Return whether the volume fills up, and the primary's copy is ready for its next size."""
    own = copy_on(record, seen.node)
    if own is None or own.report.problem or not seen.is_mounted or seen.device.is_frozen:
        return False
    size, next_size = record.status.size_bytes, record.spec.size_bytes
    is_filling_up = size > 0 and own.report.full_at_bytes == size
    return is_filling_up and size < next_size <= own.report.size_bytes


def _compare(seen: Observed, record: ReplicatedVolume, attachment: Attachment) -> Step | Commit | None:
    """Return the commit with the result of a comparison that has ended, or else COMPARE if one is due."""
    if not _is_idle(seen.device) or len(current_nodes(record)) != COPY_COUNT:
        return None
    last = record.status.comparison
    # `compared` has the epoch and the time of the last result as they were when this node began a comparison.
    # If both are unchanged, that comparison has ended and its result is not stored yet. If the epoch has
    # changed, the connection may have broken before the comparison was complete.
    if attachment.compared == (record.status.epoch, last.time.seconds):
        changed = copy.deepcopy(record)
        result = changed.status.comparison
        result.differing_bytes, result.requested = seen.device.out_of_sync_bytes, False
        # The time has to change, or the same result would be stored again.
        result.time.seconds = max(seen.now.seconds, last.time.seconds + 1)
        return Commit((changed,))
    if turns.is_comparison_due(record, seen.now.seconds) and not seen.must_wait:
        return Step.COMPARE
    return None


def keep_up(seen: Observed, record: ReplicatedVolume, attachment: Attachment) -> Step | None:
    """Return the next step of either copy that sets the pace of a resync, or enlarges the copy's file."""
    device = seen.device
    should_pause = seen.must_wait and device.connection in RECEIVING
    if device.is_paused != should_pause:
        return Step.PAUSE_RESYNC if should_pause else Step.RESUME_RESYNC
    if attachment.resync_rate != resync_rate(seen, record):
        return Step.LIMIT_RATE
    if seen.files and seen.files.size_bytes < record.spec.size_bytes:
        return Step.GROW_FILE
    return None


def resync_rate(seen: Observed, record: ReplicatedVolume) -> int:
    """Return the rate that LIMIT_RATE sets, in bytes a second. 0 stands for the volume's own limit.

    DRBD passes a rate on to the peer, so each resync or comparison sets it anew, and takes it back at its
    end.
    """
    if seen.device.connection not in SETS_PACE:
        return 0
    if seen.must_wait:
        # DRBD cannot pause a comparison, so it gets the lowest rate. `drbd.rate_option` raises 1 to that.
        return 1
    peer = peer_of(record, seen.node)
    halvings = max(seen.slowdown, peer.report.slowdown if peer is not None else 0)
    return max(record.spec.resync_bytes_per_second >> halvings, 1)
