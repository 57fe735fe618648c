"""The changes of a replicated volume's record. Pure: each returns a changed copy.

The record is the ReplicatedVolume. Its *primary* is the only node that may write, and the *peer* has the
other copy. The *successor* is to become the primary. The *link* says whether the copies may connect. The
*epoch* rises with each change. A copy's *attachment* lasts from when DRBD gets its files until it gives them
back or the machine reboots. A copy is *proven* once the primary has seen that it has every confirmed write.
`fenced`, `taken_over` and `proven` below are the functions of this module that record such steps.

Every change is written by compare-and-swap on the version that was read, and may arrive late. No copy that
has missed a confirmed write is promoted, because:

1. A primary that loses its peer confirms nothing until `fenced` is stored. A peer that takes its place stores
   `taken_over` first. Only one of the two can win.
2. `fenced` always raises the epoch. So a `proven` that was decided before the peer was lost fails.
3. A disk that fails stops no write, and may look well after a reboot. So Current is not enough: a copy is
   promoted only in the attachment that the record names.
4. Even a stale peer may have caught up, and then have taken the writes of a primary without a disk. So the
   record names a copy *alone* only while the link is Closed, which a disconnected primary stores.
5. A record from a backup counts for nothing until the copies have said what they remember.

Because of 3, a copy that returns from a blackout without its peer waits for a person, unless its class
accepts the risk (`blackouts`). There would be none if a failed disk were always recorded before another write
is confirmed, but DRBD 8.4 cannot do that.

It confirms a write that either disk has taken, and does not wait for its handler `local-io-error`. A primary
goes on confirming while that handler runs on its peer. On the primary itself the handler holds later writes
back, but not the one that the disk has refused. So neither survivor can tell that it has every confirmed
write, and a disk that fails just before the power does is no unlikely case. Waiting longer would prove
nothing either. `tests/sim/test_blackout.py` shows the loss for both, and `tests/lab/volumes/test_drbd.py`
what DRBD does.
"""

from __future__ import annotations

import copy
from collections.abc import Collection

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb.replication_pb2 import RememberedStatus, ReplicatedVolume, VolumeCopy
from h9s.api.volumes.replication import (
    CLOSED,
    CLOSING,
    CURRENT,
    NEW,
    OPEN,
    STALE,
    UNAVAILABLE,
    copy_on,
    is_proven,
    peer_of,
)
from h9s.errors import RefusedError

#: After a restore the epoch continues this much higher, beyond what a node that is away can remember.
_EPOCH_GAP = 10**6
#: The failure of a copy that is set aside instead of removed: a person may have wanted its old content.
#: Records store this value, and howbelets of all versions compare it as a whole. So it never changes.
ROLLED_BACK = "its machine was rolled back"
#: A node keeps the counter of its disk (`kubelet.replication.rollbacks`) in a Lease whose name is this prefix
#: and the node's name.
DISK_LEASE_PREFIX = "h9s-disk-"


def next_epoch(record: ReplicatedVolume) -> ReplicatedVolume:
    """Return a copy of the record in the next epoch, for the caller to change."""
    changed = copy.deepcopy(record)
    changed.status.epoch += 1
    return changed


def with_link(record: ReplicatedVolume, link: str) -> ReplicatedVolume:
    """Open or close the link.

    The peer opens it, and only a primary that is proven and disconnected may close it.
    """
    changed = next_epoch(record)
    changed.status.link = link
    return _with_peer_met(changed) if link == OPEN else changed


def _with_peer_met(record: ReplicatedVolume) -> ReplicatedVolume:
    """Record that the copies have met, in place, and return the same record.

    `from_zeros` marks a first copy that has never had a peer, so it is cleared.
    """
    for each in record.status.copies:
        each.from_zeros = False
    return record


def created(record: ReplicatedVolume, node: str, public_key: str) -> ReplicatedVolume:
    """Record that the node has made its copy's files.

    The primary's copy is current at once if the volume has no file system, because nothing was written yet.
    """
    changed = next_epoch(record)
    own = _copy(changed, node)
    own.public_key = public_key
    if node == record.status.primary and not record.status.formatted:
        own.state = CURRENT
        own.from_zeros = True
    return changed


def proven(record: ReplicatedVolume, node: str, attachment: str) -> ReplicatedVolume:
    """Record that the primary has seen that the copy on this node has every confirmed write."""
    changed = next_epoch(record)
    volume_copy = _copy(changed, node)
    volume_copy.state = CURRENT
    volume_copy.attachment = attachment
    volume_copy.ClearField("stale_since")
    # A proven peer has met the primary. An older howbelet does not record that when it opens the link.
    return changed if node == record.status.primary else _with_peer_met(changed)


def fenced(record: ReplicatedVolume, now: Timestamp) -> ReplicatedVolume:
    """Record that the primary goes on without its peer."""
    changed = next_epoch(record)
    if (peer := peer_of(changed, record.status.primary)) is not None:
        _make_stale(changed, peer, now)
    return changed


def failed(record: ReplicatedVolume, node: str, why: str, now: Timestamp) -> ReplicatedVolume:
    """Record that the copy on this node is never used again, unless a person promotes it."""
    changed = next_epoch(record)
    volume_copy = _copy(changed, node)
    volume_copy.failure = why
    _make_stale(changed, volume_copy, now)
    return changed


def rolled_back(record: ReplicatedVolume, node: str, now: Timestamp) -> ReplicatedVolume | None:
    """Record that the node's disk is older than it once was.

    Return None if that changes nothing, for example if the node has the volume's only copy.
    """
    changed = next_epoch(record)
    # Retired copies count too, because they may be recalled.
    everything = (*changed.status.copies, *changed.status.retired)
    # A copy has a public key once its files exist. One that has failed already keeps its failure.
    own = [each for each in everything if each.node_name == node and each.public_key and not each.failure]
    if not own or len(everything) == 1 or record.status.restored:
        return None
    for each in own:
        each.failure = ROLLED_BACK
        if each in changed.status.copies:
            _make_stale(changed, each, now)
    return changed


def handed_over(record: ReplicatedVolume) -> ReplicatedVolume:
    """Record that the primary has stopped writing, and leaves its place to the successor."""
    changed = next_epoch(record)
    changed.status.primary = record.status.successor
    changed.status.successor = ""
    return changed


def taken_over(record: ReplicatedVolume, now: Timestamp) -> ReplicatedVolume:
    """Record that the successor has disconnected, and deposes the primary."""
    changed = handed_over(record)
    _make_stale(changed, _copy(changed, record.status.primary), now)
    changed.status.link = CLOSED
    return changed


def with_new_copy(record: ReplicatedVolume, node: str, copy_id: str, address: str) -> ReplicatedVolume:
    """Add a first copy, or a second one while the link is closed."""
    changed = with_link(record, CLOSED)
    changed.status.copies.add(node_name=node, id=copy_id, state=NEW, address=address)
    changed.status.primary = record.status.primary or node
    changed.status.comparison.differing_bytes = 0
    return changed


def retired(record: ReplicatedVolume, node: str, now: Timestamp) -> ReplicatedVolume:
    """Retire the copy on this node, to make room for another."""
    changed = next_epoch(record)
    volume_copy = _copy(changed, node)
    _make_stale(changed, volume_copy, now)
    changed.status.retired.append(volume_copy)
    changed.status.copies.remove(volume_copy)
    if node == record.status.primary:
        changed.status.primary = ""
    return changed


def may_need_retired(record: ReplicatedVolume) -> bool:
    """Return whether the primary has yet to close the link to the copy that was retired last.

    Until then, `recalled` can make that copy the peer again.
    """
    status = record.status
    return len(status.copies) == 1 and status.link != CLOSED and bool(status.retired)


def needs_peer(record: ReplicatedVolume) -> bool:
    """Return whether the primary was attached anew before it had closed the link, going by its last report.
    Only a connection to its peer can then prove that it is current."""
    primary = copy_on(record, record.status.primary)
    if primary is None or record.status.link == CLOSED:
        return False
    return primary.attachment != primary.report.attachment


def recalled(record: ReplicatedVolume) -> ReplicatedVolume:
    """Make the copy that was retired last the peer again, so that the primary can prove itself."""
    changed = next_epoch(record)
    changed.status.copies.append(changed.status.retired.pop())
    return changed


def without_retired(record: ReplicatedVolume, gone: VolumeCopy) -> ReplicatedVolume:
    """Record that a retired copy does not exist any more."""
    changed = next_epoch(record)
    changed.status.retired.remove(gone)
    return changed


def promoted_by_hand(record: ReplicatedVolume, node: str, now: Timestamp) -> ReplicatedVolume:
    """Record that a person gives up all writes that the copy on this node lacks.

    The copy may be a retired one. If it is recorded as current, nobody knows whether any write is given up,
    so its peer is set aside instead of removed. By rule 4, that includes a stale peer.

    Raises RefusedError if the node has no copy that ever had the data.
    """
    changed = _as_remembered(record, newest_memory(record)) if record.status.restored else next_epoch(record)
    status = changed.status
    everything = [copy.deepcopy(each) for each in (*status.copies, *status.retired)]
    chosen = next((each for each in everything if each.node_name == node and each.state != NEW), None)
    if chosen is None:
        raise RefusedError(f"node {node!r} has no copy that ever had the data")
    everything.remove(chosen)
    peer = peer_of(changed, node) if chosen.state == CURRENT else None
    for other in everything:
        if other == peer and not other.failure:
            other.failure, other.outlived = ROLLED_BACK, True
        _make_stale(changed, other, now)
    chosen.state = CURRENT
    chosen.attachment = ""
    chosen.failure = ""
    chosen.outlived = False
    chosen.ClearField("stale_since")
    del status.copies[:], status.retired[:]
    status.copies.append(chosen)
    status.retired.extend(everything)
    status.primary = node
    status.successor = ""
    status.link = CLOSED
    status.forced = True
    return changed


def failure_of(volume_copy: VolumeCopy) -> str:
    """Return for people why the copy is never used again, or "" if it has not failed."""
    if volume_copy.outlived:
        return "the other copy has gone on without it after an outage, so it is set aside"
    return volume_copy.failure


def promote_all_command(node: str) -> str:
    """Return the command with which a person promotes the other copies of all volumes that wait for this
    node."""
    return f"`howbectl volume promote --lost-node {node}`"


def waits_for(record: ReplicatedVolume, node: str, ready: Collection[str]) -> bool:
    """Return whether the volume is unavailable until this node returns, or a person gives it up in favor of
    the copy on one of the `ready` nodes."""
    status = record.status
    other_copy = peer_of(record, node)
    if status.phase != UNAVAILABLE or status.restored or copy_on(record, node) is None:
        return False
    if other_copy is None or other_copy.node_name not in ready or other_copy.state == NEW:
        return False
    # If the node is the primary, the volume waits for it unless a proven successor is about to take over. If
    # it is the peer, the volume waits if the primary's attachment has changed while the link was not closed.
    if status.primary == node:
        return not (status.successor and is_proven(other_copy))
    return other_copy.attachment != other_copy.report.attachment and status.link != CLOSED


def _copy(record: ReplicatedVolume, node: str) -> VolumeCopy:
    volume_copy = copy_on(record, node)
    assert volume_copy is not None
    return volume_copy


def _make_stale(record: ReplicatedVolume, volume_copy: VolumeCopy, now: Timestamp) -> None:
    """Mark a copy of the record as lacking writes, in place.

    It can no longer be the successor, and the primary is told to disconnect.
    """
    volume_copy.attachment = ""
    if volume_copy.state == CURRENT:
        volume_copy.state = STALE
    if not volume_copy.HasField("stale_since"):
        volume_copy.stale_since.CopyFrom(now)
    if record.status.successor == volume_copy.node_name:
        record.status.successor = ""
    if record.status.link == OPEN:
        record.status.link = CLOSING


# -- a restored backup of the cluster


def from_backup(record: ReplicatedVolume) -> ReplicatedVolume:
    """Return what a restore, or any other step that may lose commits, stores in place of the record."""
    changed = copy.deepcopy(record)
    changed.status.restored = True
    changed.status.remembered.clear()
    changed.spec.node_name = ""
    return changed


def memory_of(record: ReplicatedVolume, size_bytes: int) -> RememberedStatus:
    """Return what a copy of this size reports, if this is the last record that it has acted on."""
    status = record.status
    return RememberedStatus(
        epoch=status.epoch,
        primary=status.primary,
        copies=status.copies,
        link=status.link,
        formatted=status.formatted,
        retired=status.retired,
        size_bytes=size_bytes,
        port=record.spec.port,
    )


def newest_memory(record: ReplicatedVolume) -> RememberedStatus:
    """Return the latest state that the backup or any node knows of."""
    reported = (each for _, each in sorted(record.status.remembered.items()))
    return max((memory_of(record, record.spec.size_bytes), *reported), key=lambda each: each.epoch)


def awaited_nodes(record: ReplicatedVolume) -> list[str]:
    """Return the nodes that have yet to report, or that lack a copy which may have had the data.

    If such a copy is gone, the data may have moved on to nodes that nobody knows of.
    """
    newest = newest_memory(record)
    reports = record.status.remembered
    awaited = []
    for each in newest.copies:
        if each.node_name not in reports:
            awaited.append(each.node_name)
            continue
        # A node without a copy sends an empty report, whose epoch is 0.
        lacks_copy = not reports[each.node_name].epoch
        may_have_had_data = each.state == CURRENT or each.node_name == newest.primary
        if lacks_copy and may_have_had_data:
            awaited.append(each.node_name)
    return awaited


def recovered(record: ReplicatedVolume) -> ReplicatedVolume | None:
    """Return the record as the copies remember it, or None while any node is awaited."""
    newest = newest_memory(record)
    if awaited_nodes(record) or not newest.copies:
        return None
    return _as_remembered(record, newest)


def _as_remembered(record: ReplicatedVolume, memory: RememberedStatus) -> ReplicatedVolume:
    """Return the record with the status in `memory`, in a much later epoch, and without `restored`."""
    changed = copy.deepcopy(record)
    sizes = (each.size_bytes for each in record.status.remembered.values())
    changed.spec.size_bytes = max((record.spec.size_bytes, *sizes))
    changed.spec.port = memory.port
    status = changed.status
    status.epoch = memory.epoch + _EPOCH_GAP
    status.primary = memory.primary
    status.successor = ""
    status.link = memory.link
    status.formatted = memory.formatted
    status.restored = status.forced = False
    status.remembered.clear()
    del status.copies[:], status.retired[:]
    status.copies.extend(memory.copies)
    status.retired.extend(memory.retired)
    for each in status.copies:
        # The fence handler may have fenced the peer after the primary last saved the record on its disk. So
        # both copies have to be proven again.
        each.attachment = ""
        each.ClearField("report")
    return changed
