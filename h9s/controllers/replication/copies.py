"""Decides which nodes have a volume's copies, and which is to be the primary. Pure.

No confirmed write depends on these decisions: a successor is only a wish, which the nodes carry out when it
is safe, and a retired copy is kept until two others are current.
"""

from __future__ import annotations

import copy
from dataclasses import replace

from h9s._pb.replication_pb2 import ReplicatedVolume, VolumeCopy
from h9s.api.volumes import replication
from h9s.api.volumes import replication_records as records
from h9s.api.volumes.replication import CLOSED, CLOSING, CURRENT, OPEN, copy_on, peer_of
from h9s.controllers.replication import placement
from h9s.controllers.replication.observed import Member, ObservedVolume, is_broken

#: A broken copy is replaced after so long. Without a pause, a bad disk would be filled again and again.
_BROKEN_SECONDS = 20.0


def next_record(observed: ObservedVolume) -> ReplicatedVolume:
    """Return the record after the next step; the same one if there is none."""
    record = observed.record
    status = record.status
    if status.restored:
        return _after_restore(observed)
    if record.spec.released:
        return _release(observed)
    own, peer = copy_on(record, status.primary), peer_of(record, status.primary)
    if own is None:
        return _found(observed)
    if (successor := _successor(observed, own, peer)) != status.successor:
        changed = records.next_epoch(record)
        changed.status.successor = successor
        return changed
    has_no_room = is_broken(own) and not own.public_key and placement.obstacle(observed, own.node_name)
    is_lost = own.failure or (not successor and (has_no_room or observed.is_silent(own.node_name)))
    if is_lost and not status.formatted and placement.best_node(observed):
        # Nothing was written yet, so it can begin again elsewhere.
        return _without_copies(observed)
    if records.may_need_retired(record) and own.attachment != own.report.attachment:
        return records.recalled(record)
    if peer and peer.state != CURRENT and status.link == OPEN and observed.is_silent(peer.node_name):
        # So that the primary starts again by itself after a reboot.
        return records.with_link(record, CLOSING)
    return _with_addresses(observed) or (_with_peer(observed, peer) if observed.can_serve(own) else record)


def seconds_until_replacement(observed: ObservedVolume) -> float | None:
    """When the absent copy is given up; None if there is none."""
    absent = observed.absent_copy
    if absent is None:
        return None
    if absent.node_name not in observed.nodes:
        return 0.0
    limit = replication.replace_after(observed.storage_class)
    return max((min(limit, _BROKEN_SECONDS) if is_broken(absent) else limit) - observed.absent_seconds, 0.0)


def _after_restore(observed: ObservedVolume) -> ReplicatedVolume:
    record = observed.record
    if (recovered := records.recovered(record)) is not None:
        return recovered
    unheard = set(records.awaited_nodes(record)).difference(record.status.remembered)
    if not record.spec.released or unheard.intersection(observed.nodes):
        return record
    # Its claim is deleted, and its data is not where it was. What other nodes may have stays, as unknown.
    changed = copy.deepcopy(record)
    changed.ClearField("status")
    return changed


def _release(observed: ObservedVolume) -> ReplicatedVolume:
    record = _without_copies(observed)
    for each in list(record.status.retired):
        if each.node_name not in observed.nodes:
            record = records.without_retired(record, each)
    return record


def _without_copies(observed: ObservedVolume) -> ReplicatedVolume:
    record = observed.record
    for each in observed.record.status.copies:
        record = records.retired(record, each.node_name, observed.now)
    return record


def _found(observed: ObservedVolume) -> ReplicatedVolume:
    """Choose the port, then both nodes at once: two empty copies need no resync."""
    record = observed.record
    if record.status.formatted:
        return record
    if (port := placement.free_port(observed)) != record.spec.port or not port:
        changed = copy.deepcopy(record)
        changed.spec.port = port
        return changed
    return _with_copy(replace(observed, record=_with_copy(observed)))


def _with_copy(observed: ObservedVolume) -> ReplicatedVolume:
    record, name = observed.record, placement.best_node(observed)
    if not name:
        return record
    copy_id = f"{observed.new_id}{len(record.status.copies)}"
    return records.with_new_copy(record, name, copy_id, placement.address_of(observed, observed.nodes[name]))


def _with_addresses(observed: ObservedVolume) -> ReplicatedVolume | None:
    changed = records.next_epoch(observed.record)
    for each in changed.status.copies:
        if each.node_name in observed.nodes:
            each.address = placement.address_of(observed, observed.nodes[each.node_name]) or each.address
    return changed if changed.status.copies != observed.record.status.copies else None


def _with_peer(observed: ObservedVolume, peer: VolumeCopy | None) -> ReplicatedVolume:
    """Add a second copy, or retire one that is away or in the wrong place."""
    record = observed.record
    if peer is None:
        return _with_copy(observed) if record.status.link == CLOSED else record
    own = copy_on(record, record.status.primary)
    # A primary that has rebooted may need even a stale peer to prove itself.
    is_serving = own is not None and own.report.mounted and own.attachment == own.report.attachment
    if not is_serving or record.status.successor:
        return record
    if peer.state == CURRENT and any(each.report.problem for each in record.status.copies if each != peer):
        # It may be the only sound copy.
        return record
    is_misplaced = _missing_nodes(observed) and peer.node_name not in placement.wanted_nodes(observed)
    is_overdue = False
    if seconds_until_replacement(observed) == 0:
        better = placement.best_node(observed)
        is_overdue = bool(better) and (better != peer.node_name or bool(peer.failure))
    return records.retired(record, peer.node_name, observed.now) if is_misplaced or is_overdue else record


def _missing_nodes(observed: ObservedVolume) -> list[str]:
    return [
        name
        for name in placement.wanted_nodes(observed)
        if copy_on(observed.record, name) is None and not placement.obstacle(observed, name)
    ]


def _successor(observed: ObservedVolume, own: VolumeCopy, peer: VolumeCopy | None) -> str:
    if peer is None or not observed.can_serve(peer):
        return ""
    if is_broken(own) or not observed.is_ready(own.node_name):
        return peer.node_name
    if pod_nodes := Member(observed.record, observed.pods).pod_nodes:
        return peer.node_name if peer.node_name in pod_nodes and own.node_name not in pod_nodes else ""
    wanted = placement.wanted_nodes(observed)
    if (own.node_name in wanted) != (peer.node_name in wanted):
        return peer.node_name if peer.node_name in wanted else ""
    cordoned = [observed.nodes[each.node_name].spec.unschedulable for each in (own, peer)]
    return peer.node_name if cordoned == [True, False] else ""
