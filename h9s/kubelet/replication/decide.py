"""Decides a node's next step for one replicated volume, and the verdict of its fence handler. Pure.

`h9s.api.volumes.replication_records` has the rules of the record. A node adds three of its own:

- It notes a record on its disk before it acts on it, and never acts on an older one.
- It disconnects before it commits that it is alone, and does not connect while that commit may still arrive.
- The primary stays promoted and mounted even without pods. DRBD never overwrites a promoted copy.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Mapping, Sequence
from typing import TypeAlias

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb.replication_pb2 import CopyReport, RememberedStatus, ReplicatedVolume, VolumeCopy
from h9s.api.volumes import replication
from h9s.api.volumes import replication_records as records
from h9s.api.volumes.replication import (
    CLOSED,
    CLOSING,
    CONSISTENT,
    CURRENT,
    ESTABLISHED,
    INCONSISTENT,
    OPEN,
    OUTDATED,
    UP_TO_DATE,
    copy_on,
    current_nodes,
    peer_of,
)
from h9s.kubelet.replication import turns
from h9s.kubelet.replication.observed import (
    FEEDING,
    NO_DISK,
    RESYNCING,
    STAND_ALONE,
    Attachment,
    Commit,
    Device,
    Observed,
    Step,
    endpoints_of,
)

Action: TypeAlias = Step | Commit | None

#: How long a new volume waits for its second copy, and a frozen one for its handler.
TIMEOUT_SECONDS = 20.0
_MAX_REFUSALS = 8
_DISK_ERROR = "its disk has failed"


def decide(seen: Observed, group: Sequence[Observed] = ()) -> Action:
    """Return the next action. `group`: the node's other volumes with the same `spec.group`. A commit must not
    begin while a step runs for one of its records."""
    stored, record = seen.stored, seen.record
    if stored is not None and stored.status.restored and (memory := _tell_memory(seen, stored)):
        return memory
    if seen.is_leaving or (stored is None and seen.is_listed):
        return _leave(seen)
    if record is None:
        return None
    action = _tend_copy(seen, record, group)
    if not seen.is_heard and action not in (Step.ATTACH, Step.CONNECT, Step.DEPOSE, Step.DETACH):
        # The note is enough to give a frozen primary its peer back, and for no more.
        return None
    is_former_primary = record.status.primary == seen.node and not seen.device.is_primary
    if action is Step.CONNECT and is_former_primary and not seen.is_listed:
        # It would thaw nobody, and may overwrite its peer before it knows whether it was rolled back.
        return None
    return action


def _commit(record: ReplicatedVolume, news: str = "") -> Commit:
    return Commit((record,), news)


def _tell_memory(seen: Observed, stored: ReplicatedVolume) -> Commit | None:
    if seen.files is not None:
        memory = records.memory_of(seen.files.note, seen.files.size_bytes)
    elif seen.node in records.awaited_nodes(stored):
        memory = RememberedStatus()
    else:
        return None
    if stored.status.remembered.get(seen.node) == memory:
        return None
    changed = copy.deepcopy(stored)
    changed.status.remembered[seen.node].CopyFrom(memory)
    return _commit(changed)


def _leave(seen: Observed) -> Action:
    """Put the copy away in order, and keep its files."""
    if seen.attachment is None:
        return None
    if seen.device.is_frozen or seen.attachment.is_deposed:
        return _stop(seen)
    if seen.attachment.users:
        return None
    if seen.is_mounted:
        return Step.UNMOUNT
    return Step.DEMOTE if seen.device.is_primary else Step.DETACH


def _stop(seen: Observed) -> Step:
    """End the attachment at once."""
    assert seen.attachment is not None
    device = seen.device
    is_dead = seen.attachment.is_deposed and device.disk in NO_DISK and not device.is_frozen
    return Step.DEPOSE if device.is_primary and not is_dead else Step.DETACH


def _tend_copy(seen: Observed, record: ReplicatedVolume, group: Sequence[Observed]) -> Action:
    own, attachment = copy_on(record, seen.node), seen.attachment
    for gone in record.status.retired:
        if gone.node_name == seen.node and gone.id != seen.copy_id and not records.may_need_retired(record):
            return _commit(records.without_retired(record, gone))
    if own is None or own.failure or seen.copy_id not in ("", own.id):
        if attachment is not None:
            return _stop(seen)
        return Step.REMOVE if may_remove(seen, record) else None
    is_primary = record.status.primary == seen.node
    if attachment is not None and (attachment.is_deposed or (seen.device.is_primary and not is_primary)):
        return _stop(seen)
    if not seen.copy_id and not own.public_key:
        # Only the first copy can say how a second one has to begin.
        return Step.CREATE if is_primary or any(each.public_key for each in record.status.copies) else None
    if why := _failure(seen, record, own):
        return _fail(seen, record, seen.node, why)
    if _damage(seen) and attachment is None:
        return None
    if not is_noted(seen, record):
        return Step.SAVE_NOTE
    if seen.files is not None and not own.public_key:
        return _commit(records.created(record, seen.node, seen.files.public_key))
    if attachment is None:
        return Step.ATTACH
    is_linked = seen.device.connection != STAND_ALONE
    if is_linked and (record.status.link == CLOSED or attachment.endpoints != endpoints_of(record)):
        return Step.DISCONNECT
    action = _lead(seen, record, attachment) if is_primary else _follow(seen, record, own, group)
    return action or _keep_up(seen, record, attachment)


def begins_from_zeros(record: ReplicatedVolume, node: str) -> bool:
    """Return whether CREATE gives the copy the metadata of `metadata.from_zeros`. Otherwise it gets all
    blocks."""
    if node == record.status.primary:
        return not record.status.formatted
    return any(each.from_zeros for each in record.status.copies)


def may_remove(seen: Observed, record: ReplicatedVolume) -> bool:
    """Return whether the node's copy is retired, and not worth keeping: two others are current, a new one
    needs its place, or the volume is released."""
    if all(each.id != seen.copy_id for each in record.status.retired):
        return False
    return record.spec.released or len(current_nodes(record)) == 2 or copy_on(record, seen.node) is not None


def is_noted(seen: Observed, record: ReplicatedVolume) -> bool:
    """Return whether the node would remember the record after a crash, or else have no copy any more."""
    return seen.files is None or seen.files.note.status.epoch == record.status.epoch


def is_proven(seen: Observed, record: ReplicatedVolume) -> bool:
    """Return whether the copy has stayed attached since it was known to have every confirmed write."""
    own, attachment = copy_on(record, seen.node), seen.attachment
    if own is None or attachment is None:
        return False
    return own.state == CURRENT and own.attachment == attachment.id


def _failure(seen: Observed, record: ReplicatedVolume, own: VolumeCopy) -> str:
    if seen.attachment is not None and seen.device.disk in NO_DISK:
        return _DISK_ERROR
    if own.state != CURRENT and seen.refusals >= _MAX_REFUSALS:
        return "DRBD refuses to resync it: see the kernel's log"
    # The last copy goes on for as long as the kernel holds its deleted file, or waits for it to come back.
    is_last = current_nodes(record) == [seen.node]
    if seen.attachment is not None and record.status.primary == seen.node:
        # So does a primary, until its peer can take over.
        are_proven = all(map(replication.is_proven, record.status.copies))
        is_last = is_last or not (seen.device.is_level and is_proven(seen, record) and are_proven)
    return "" if is_last and record.status.formatted else _damage(seen)


def _damage(seen: Observed) -> str:
    return seen.damage or ("its files are missing" if seen.files is None else "")


def _fail(seen: Observed, record: ReplicatedVolume, node: str, why: str) -> Commit:
    return _commit(
        records.failed(record, node, why, seen.now), f"the copy on {node} has been abandoned: {why}"
    )


def _connect(seen: Observed, record: ReplicatedVolume) -> Action:
    peer = peer_of(record, seen.node)
    is_wanted = record.status.link == OPEN and peer is not None and peer.public_key
    return Step.CONNECT if is_wanted and seen.device.connection == STAND_ALONE else None


def resync_rate(seen: Observed, record: ReplicatedVolume) -> int:
    """Return what LIMIT_RATE sets, in bytes a second; 0: the volume's own limit. DRBD passes a rate on to the
    peer, so each resync or comparison sets it anew, and takes it back at its end."""
    if seen.device.connection not in RESYNCING:
        return 0
    if seen.must_wait:
        # DRBD cannot pause a comparison.
        return 1
    peer = peer_of(record, seen.node)
    slowdown = max(seen.slowdown, peer.report.slowdown if peer is not None else 0)
    return max(record.spec.resync_bytes_per_second >> slowdown, 1)


def _keep_up(seen: Observed, record: ReplicatedVolume, attachment: Attachment) -> Action:
    device = seen.device
    if device.is_paused != (seen.must_wait and device.connection in ("SyncTarget", "PausedSyncT")):
        return Step.RESUME_RESYNC if device.is_paused else Step.PAUSE_RESYNC
    if attachment.resync_rate != resync_rate(seen, record):
        return Step.LIMIT_RATE
    return Step.GROW_FILE if seen.files and seen.files.size_bytes < record.spec.size_bytes else None


# -- the recorded primary


def _lead(seen: Observed, record: ReplicatedVolume, attachment: Attachment) -> Action:
    device, status = seen.device, record.status
    if is_proven(seen, record) and (change := _judge_peer(seen, record)):
        return change
    if status.successor in current_nodes(record):
        if not device.is_primary:
            return _commit(records.handed_over(record))
        if device.is_level and not attachment.users:
            return Step.UNMOUNT if seen.is_mounted else Step.DEMOTE
    if not is_proven(seen, record):
        if has_every_write(seen, record):
            return _commit(records.proven(record, seen.node, attachment.id))
        return _connect(seen, record)
    if not device.is_primary:
        return _promote(seen, record) or _connect(seen, record)
    return _tend_link(seen, record) or (None if device.is_frozen else _serve(seen, record, attachment))


def has_every_write(seen: Observed, record: ReplicatedVolume) -> bool:
    """Return whether the recorded primary can tell so in a new attachment: it was alone, or DRBD has compared
    it with its peer."""
    device = seen.device
    if record.status.link == CLOSED or record.status.forced or not record.status.formatted:
        return True
    has_met_peer = device.is_connected and device.peer_disk in (INCONSISTENT, UP_TO_DATE)
    return device.disk == UP_TO_DATE and (has_met_peer or device.is_primary)


def _judge_peer(seen: Observed, record: ReplicatedVolume) -> Commit | None:
    """Record what DRBD knows about the peer without calling the handler."""
    device, peer = seen.device, peer_of(record, seen.node)
    if peer is None or peer.failure or device.disk != UP_TO_DATE:
        return None
    if device.peer_disk in NO_DISK:
        return _fail(seen, record, peer.node_name, _DISK_ERROR)
    if peer.state == CURRENT and device.peer_disk in (INCONSISTENT, OUTDATED, CONSISTENT):
        return _commit(records.fenced(record, seen.now))
    # The peer's word shows that this connection is to its present attachment.
    said = peer.report
    agrees = said.connection in ESTABLISHED and said.disk == said.peer_disk == UP_TO_DATE
    if device.is_level and agrees and record.status.link == OPEN and peer.attachment != said.attachment:
        return _commit(records.proven(record, peer.node_name, said.attachment))
    return None


def _promote(seen: Observed, record: ReplicatedVolume) -> Action:
    device, status = seen.device, record.status
    if device.disk in (UP_TO_DATE, CONSISTENT):
        return Step.PROMOTE
    if status.formatted:
        return Step.FORCE_PROMOTE if status.forced else None
    if device.is_connected and device.peer_disk != INCONSISTENT:
        return None
    # An older howbelet has created the copy.
    return Step.FORCE_PROMOTE if is_disconnected(seen) else Step.DISCONNECT


def is_alone(seen: Observed, record: ReplicatedVolume) -> bool:
    """Return whether the handler would have nothing to store, as after a takeover. The peer cannot become
    current before this node connects."""
    is_recorded = record.status.link == CLOSED and current_nodes(record) == [seen.node]
    return is_recorded and is_disconnected(seen)


def _tend_link(seen: Observed, record: ReplicatedVolume) -> Action:
    device, link = seen.device, record.status.link
    if device.connection == STAND_ALONE:
        if link == CLOSING:
            return _commit(records.with_link(record, CLOSED))
        if link == CLOSED and device.is_frozen:
            return Step.THAW
        grows_first = _is_pressed(seen, record) and current_nodes(record) == [seen.node]
        return None if grows_first and seen.waited < TIMEOUT_SECONDS else _connect(seen, record)
    if device.is_frozen:
        # This makes DRBD call the handler again, in case it was killed.
        return Step.DISCONNECT if seen.waited > TIMEOUT_SECONDS else None
    peer = peer_of(record, seen.node)
    is_useful = device.is_connected and peer is not None and not peer.failure
    return Step.DISCONNECT if link == CLOSING and not is_useful else None


def _serve(seen: Observed, record: ReplicatedVolume, attachment: Attachment) -> Action:
    status, size = record.status, record.spec.size_bytes
    if status.forced:
        changed = records.next_epoch(record)
        changed.status.forced = False
        return _commit(changed)
    if not status.formatted:
        # Pods should begin with two copies. A peer that comes later gets only what they have written.
        is_time = len(status.copies) == 1 or seen.device.is_level or seen.waited > TIMEOUT_SECONDS
        return Step.FORMAT if is_time else None
    if not seen.is_mounted:
        return Step.MOUNT
    if seen.needs_repair:
        return None if attachment.users else Step.UNMOUNT
    is_idle = seen.device.is_level and seen.device.connection == "Connected"
    grown = {each.node_name for each in status.copies if each.report.size_bytes >= size}
    has_no_peer = not seen.device.is_connected and current_nodes(record) == [seen.node]
    if status.size_bytes < size and seen.device.connection == "VerifyS" and len(grown) == 2:
        # DRBD cannot grow meanwhile, and a comparison may take hours.
        return Step.STOP_COMPARISON
    if status.size_bytes < size and ((is_idle and len(grown) == 2) or (has_no_peer and seen.node in grown)):
        return Step.GROW_VOLUME
    if seen.device.is_connected and seen.device.peer_disk == INCONSISTENT and _is_pressed(seen, record):
        # Nor can it grow during a resync. That goes on afterwards.
        return Step.DISCONNECT
    return _compare(seen, record, attachment) if is_idle and len(current_nodes(record)) == 2 else None


def _is_pressed(seen: Observed, record: ReplicatedVolume) -> bool:
    """Return whether the volume fills up, and the primary's copy is ready for its next size."""
    own, status = copy_on(record, seen.node), record.status
    if own is None or own.report.problem or not seen.is_mounted or seen.device.is_frozen:
        return False
    return 0 < own.report.full_at_bytes == status.size_bytes < record.spec.size_bytes <= own.report.size_bytes


def _compare(seen: Observed, record: ReplicatedVolume, attachment: Attachment) -> Action:
    last = record.status.comparison
    # In another epoch, the connection may have broken before the comparison was complete.
    if attachment.compared == (record.status.epoch, last.time.seconds):
        changed = copy.deepcopy(record)
        result = changed.status.comparison
        result.differing_bytes, result.requested = seen.device.out_of_sync_bytes, False
        result.time.seconds = max(seen.now.seconds, last.time.seconds + 1)
        return _commit(changed)
    return Step.COMPARE if turns.is_comparison_due(record, seen.now.seconds) and not seen.must_wait else None


def after(step: Step, record: ReplicatedVolume, size_bytes: int) -> Commit:
    """Return what is stored when FORMAT or GROW_VOLUME has made a file system of this size."""
    changed = records.next_epoch(record) if step is Step.FORMAT else copy.deepcopy(record)
    changed.status.formatted, changed.status.size_bytes = True, size_bytes
    return _commit(changed)


# -- its peer


def _follow(seen: Observed, record: ReplicatedVolume, own: VolumeCopy, group: Sequence[Observed]) -> Action:
    if record.status.successor == seen.node and may_have_asked_to_lead(seen, record, own):
        return _take_over(seen, record, group)
    if seen.files and seen.files.size_bytes < record.status.size_bytes:
        return None
    if record.status.link != OPEN and record.status.primary in current_nodes(record):
        return _commit(records.with_link(record, OPEN))
    return _connect(seen, record)


def may_have_asked_to_lead(seen: Observed, record: ReplicatedVolume, own: VolumeCopy) -> bool:
    """Return whether a takeover may be on its way, even from before a reboot. A newer report makes that one
    fail."""
    assert seen.attachment is not None
    return is_proven(seen, record) or own.report.attachment != seen.attachment.id


def _take_over(seen: Observed, record: ReplicatedVolume, group: Sequence[Observed]) -> Action:
    """Depose a primary that is lost, for all volumes of its pods at once; or one whose copy has failed."""
    members, old = [(seen, record)], record.status.primary
    if old in current_nodes(record):
        members += [
            (each, other)
            for each in group
            if (other := each.record) is not None
            if other.status.primary == old and seen.node in current_nodes(other)
        ]
        if all(each.device.is_connected for each, _ in members):
            return None
    if not all(_can_lead(*member) for member in members):
        return None
    if not all(is_disconnected(each) for each, _ in members):
        return None if is_disconnected(seen) else Step.DISCONNECT
    changes = tuple(records.taken_over(other, seen.now) for _, other in members)
    return Commit(changes, f"{seen.node} takes the volume over from {old}")


def is_disconnected(seen: Observed) -> bool:
    """Return whether the peer cannot come back, which would thaw it."""
    return seen.device.connection == STAND_ALONE


def _can_lead(seen: Observed, record: ReplicatedVolume) -> bool:
    is_asked = seen.is_heard and record.status.successor == seen.node and is_noted(seen, record)
    return is_asked and is_proven(seen, record) and seen.device.disk == UP_TO_DATE


# -- reports, and the handler


def report(seen: Observed, *, problem: str = "", full_at_bytes: int = 0) -> Commit | None:
    """Return the commit that brings the copy's report up to date; None if it is."""
    record = seen.record
    if record is None or not seen.is_heard or (own := copy_on(record, seen.node)) is None:
        return None
    found = CopyReport(problem=(_damage(seen) if own.public_key else "") or problem)
    if seen.copy_id == own.id:
        found.size_bytes = seen.files.size_bytes if seen.files is not None else 0
        if seen.attachment is not None:
            device = seen.device
            found.attachment, found.mounted = seen.attachment.id, seen.is_mounted
            found.connection = device.connection if device.is_connected else "Unconnected"
            found.disk, found.peer_disk = device.disk, device.peer_disk
            found.percent_done, found.seconds_left = device.percent_done, device.seconds_left
            found.full_at_bytes, found.waiting = full_at_bytes, seen.must_wait
            if device.connection in ("SyncTarget", "PausedSyncT"):
                # In whole mebibytes, so that it seldom changes during a pause.
                found.bytes_left = device.out_of_sync_bytes >> 20 << 20
            elif device.connection in FEEDING and device.connection != "PausedSyncS":
                found.slowdown = seen.slowdown
        if own.report.disk == INCONSISTENT and found.disk in ("", *NO_DISK):
            # A person who promotes it must learn that it is half resynced.
            found.disk = INCONSISTENT
    elif seen.copy_id and not may_remove(seen, record):
        found.problem = "a copy that the cluster does not know is in its place"
    if own.report == found:
        return None
    changed = copy.deepcopy(record)
    changed.status.copies[list(record.status.copies).index(own)].report.CopyFrom(found)
    return _commit(changed)


def fence(
    name: str, node: str, stored: Iterable[ReplicatedVolume], devices: Mapping[int, Device], now: Timestamp
) -> Commit | None:
    """Return what the handler must store before this volume may go on without its peer; None if it may not.
    `stored` must have been read after the handler was called, and `devices`, by port, after that."""
    led = {
        each.metadata.name: each
        for each in stored
        if each.status.primary == node and node in current_nodes(each) and not each.status.restored
        if devices.get(each.spec.port, Device()).disk not in NO_DISK
    }
    if (record := led.pop(name, None)) is None:
        return None
    others = [
        each
        for each in led.values()
        if record.spec.group and each.spec.group == record.spec.group
        if len(current_nodes(each)) == 2 and current_nodes(each) == current_nodes(record)
    ]
    return Commit(tuple(records.fenced(each, now) for each in (record, *others)))
