"""What becomes of a replicated volume if only one of its machines returns from a blackout. Pure.

The copy that returns is the *survivor*. If it is recorded as Current, it has every confirmed write, with one
exception: its own disk has failed, the other copy has gone on confirming writes, and the power has gone
before that was recorded. `replication_records` says why nothing can rule that out. So the volume waits for a
person, unless its class accepts that risk with `PROMOTE_AFTER`. Then:

1. After the delay, the controller *grants* the promotion to the survivor. The grant lasts for one epoch.
2. The survivor's node disconnects, and checks that no resync has begun to overwrite its copy.
3. It commits `gone_on_alone`. As in a takeover, only this commit or one of the other node can win.

The other copy is then *outlived*. It is never connected again, and its node sets it aside.

One more rule keeps this the only risk: `could_be_left_behind` in `h9s.kubelet.replication.decide`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb.replication_pb2 import ReplicatedVolume, VolumeCopy
from h9s.api.volumes import replication_records as records
from h9s.api.volumes.replication import CLOSED, CONNECTED, CONSISTENT, CURRENT, UP_TO_DATE, copy_on, peer_of

#: DRBD's states of a disk that no resync has begun to overwrite.
WHOLE = (CONSISTENT, UP_TO_DATE)


def survivor_of(record: ReplicatedVolume, lost: str, ready: Collection[str]) -> VolumeCopy | None:
    """Return the copy that is recorded as Current, and waits only for the one on the node `lost`."""
    status, survivor = record.status, peer_of(record, lost)
    if status.restored or not status.formatted or copy_on(record, lost) is None or lost in ready:
        return None
    if survivor is None or survivor.node_name not in ready or survivor.state != CURRENT:
        return None
    # A copy without an attachment has not been proven since a restore of the cluster, which may have brought
    # back an outdated state. One that is still in its attachment needs no other copy.
    if survivor.attachment in ("", survivor.report.attachment):
        return None
    # Nor does a primary that was alone.
    if survivor.node_name == status.primary and status.link == CLOSED:
        return None
    report = survivor.report
    is_sound = report.disk in WHOLE and not report.problem and not survivor.failure
    return survivor if is_sound and report.connection not in CONNECTED else None


def risk(waiting: Iterable[ReplicatedVolume], lost: str) -> str:
    """Return the sentence that ends any advice to promote the survivors of these volumes."""
    text = (
        "After a blackout, a current copy lacks a write only if its own disk refused that write just before"
    )
    # Only a volume with a delay has the rule that prevents this second case.
    if any(each.status.primary == lost and not each.spec.promote_after_seconds for each in waiting):
        text += f", or if it had rebooted while {lost} ran on without the servers"
    return text


def granted(record: ReplicatedVolume, node: str) -> ReplicatedVolume:
    """Record that the survivor on this node is to go on alone. Any later epoch takes that back."""
    changed = records.next_epoch(record)
    survivor = copy_on(changed, node)
    assert survivor is not None
    survivor.promote_in_epoch = changed.status.epoch
    return changed


def grantee(record: ReplicatedVolume) -> str:
    """Return the node whose copy is to go on alone, or "" if there is none."""
    for each in record.status.copies:
        if each.promote_in_epoch and each.promote_in_epoch == record.status.epoch:
            return each.node_name
    return ""


def gone_on_alone(record: ReplicatedVolume, node: str, now: Timestamp) -> ReplicatedVolume:
    """Record that the survivor on this node has disconnected, and has outlived the other copy. The survivor
    must be the primary or the successor."""
    other = peer_of(record, node)
    assert other is not None
    changed = record if record.status.primary == node else records.handed_over(record)
    # Howbelets of all versions set a copy with this failure aside, where they would remove any other.
    changed = records.failed(changed, other.node_name, records.ROLLED_BACK, now)
    changed.status.link = CLOSED
    for each in changed.status.copies:
        each.outlived = each.node_name != node
    return changed


def awaits_delay(record: ReplicatedVolume) -> bool:
    """Return whether a survivor only has to wait. If it has its grant and is still not promoted, its howbelet
    is too old, and a person is needed after all."""
    return bool(record.spec.promote_after_seconds) and not grantee(record)
