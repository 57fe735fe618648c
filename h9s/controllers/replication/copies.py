"""Decides which nodes have a volume's copies, and which is to be the primary. Pure.

The invariant: no confirmed write depends on these decisions. The successor is only a request, which nodes
carry out when it is safe. A retired copy is kept until two others are current, a new copy needs its place,
or the volume is released.

Each decision takes one step in the record. Keeping the volume usable comes first, then letting the copies
reach each other, and last giving it a second copy in the right place. `next_record` has the steps.

The *peer* is the copy that is not the primary, and the *successor* is the node that is to become the primary.
The record's *link* is Open while the copies may connect, Closing while the primary is to disconnect, and
Closed once it has.
"""

from __future__ import annotations

import copy
from dataclasses import replace

from h9s._pb.replication_pb2 import ReplicatedVolume, VolumeCopy
from h9s.api.network.paths import has_bad_network
from h9s.api.volumes import blackouts, pools, replication
from h9s.api.volumes import replication_records as records
from h9s.api.volumes.replication import CLOSED, CLOSING, CURRENT, NEW, OPEN, copy_on, peer_of
from h9s.controllers.replication import failover, placement
from h9s.controllers.replication.observed import Member, ObservedVolume, is_broken

#: How long to wait before a broken copy is replaced. Without a pause, a bad disk would be filled again and
#: again.
_BROKEN_SECONDS = 20.0


def next_record(observed: ObservedVolume) -> ReplicatedVolume:
    """Return the record after the next step, or the same record if there is none."""
    record = observed.record
    # A record from a backup says nothing about the copies, so not even a release can rely on it.
    if record.status.restored:
        return _after_restore(observed)
    if record.spec.released:
        return _release(observed)
    primary = copy_on(record, record.status.primary)
    if primary is None:
        return _first_copies(observed)
    return _next_with_primary(observed, primary, peer_of(record, record.status.primary))


def _next_with_primary(
    observed: ObservedVolume, primary: VolumeCopy, peer: VolumeCopy | None
) -> ReplicatedVolume:
    """Return the next record of a volume that has a primary."""
    record, status = observed.record, observed.record.status
    # Name the successor first, since pods wait for it when the primary is lost.
    successor = _successor(observed, primary, peer)
    if successor != status.successor:
        changed = records.next_epoch(record)
        changed.status.successor = successor
        return changed

    # A grant ends with its epoch, so no other step is taken while a survivor is to go on alone.
    survivor = observed.survivor
    if survivor is not None and seconds_until_promotion(observed) == 0:
        is_granted = blackouts.grantee(record) == survivor.node_name
        return record if is_granted else blackouts.granted(record, survivor.node_name)
    if blackouts.grantee(record):
        # The other machine has returned after all, and the survivor has to connect to it again.
        return records.next_epoch(record)

    # Nothing was written to a volume without a file system, so it can begin again elsewhere.
    if not status.formatted and _is_first_copy_lost(observed, primary) and placement.best_node(observed):
        return _without_copies(observed)

    # A primary that was attached anew before it had closed the link cannot tell whether it is current until
    # it has connected to its old peer. So that retired copy becomes the peer again.
    if records.may_need_retired(record) and not _is_in_proven_attachment(primary):
        return records.recalled(record)

    # Close the link to a stale peer that is away, so that the primary starts by itself after a reboot.
    # A primary that needs its peer keeps one with a bad network, since even a poor connection may do.
    if peer is not None and peer.state != CURRENT and status.link == OPEN:
        may_prove_primary = records.needs_peer(record) and not observed.is_silent(peer.node_name)
        if _is_away(observed, peer.node_name) and not may_prove_primary:
            return records.with_link(record, CLOSING)

    # A copy that is away may only need a new address, so addresses come before replacements.
    readdressed = _with_addresses(observed)
    if readdressed is not None:
        return readdressed

    # A new copy gets its data from the primary, so the peer is changed only while the primary is sound.
    return _with_peer(observed, primary, peer) if observed.can_serve(primary) else record


def _is_away(observed: ObservedVolume, name: str) -> bool:
    return observed.is_silent(name) or has_bad_network(observed.nodes.get(name))


def _is_first_copy_lost(observed: ObservedVolume, primary: VolumeCopy) -> bool:
    """Return whether a new volume's primary has failed, or cannot go on and has no successor."""
    if primary.failure:
        return True
    if observed.record.status.successor:
        return False
    # A copy gets its public key when its files exist.
    cannot_be_created = is_broken(primary) and not primary.public_key
    has_no_room = cannot_be_created and bool(placement.obstacle(observed, primary.node_name))
    return has_no_room or _is_away(observed, primary.node_name)


def _is_in_proven_attachment(volume_copy: VolumeCopy) -> bool:
    """Return whether the copy is still in the attachment in which it was known to have every confirmed write.
    An attachment ends when DRBD gives the copy's files back, or the machine reboots."""
    return volume_copy.attachment == volume_copy.report.attachment


def seconds_until_replacement(observed: ObservedVolume) -> float | None:
    """Return in how many seconds the absent copy is given up, or None if no copy is absent."""
    absent = observed.absent_copy
    if absent is None:
        return None
    if absent.node_name not in observed.nodes:
        return 0.0
    limit = replication.replace_after(observed.storage_class)
    is_lost = is_broken(absent) and not _waits_for_disk(absent, observed.record.spec.pool)
    if is_lost or _is_move_stranded(observed, absent):
        limit = min(limit, _BROKEN_SECONDS)
    return max(limit - observed.absent_seconds, 0.0)


def _waits_for_disk(absent: VolumeCopy, pool: str) -> bool:
    """Return whether the copy exists, and lacks only the disk of its pool.

    The copy's own report decides. The Node may say that the disk is back before the copy has noticed.
    """
    return bool(absent.public_key) and not absent.failure and pools.is_blamed(absent.report.problem, pool)


def _is_move_stranded(observed: ObservedVolume, absent: VolumeCopy) -> bool:
    """Return whether the node of a copy that never had the data is lost, while the node that has given way to
    it is ready."""
    if absent.state != NEW or not observed.is_silent(absent.node_name):
        return False
    return any(observed.is_ready(each.node_name) for each in observed.record.status.retired)


def seconds_until_promotion(observed: ObservedVolume) -> float | None:
    """Return in how many seconds the survivor of a blackout goes on alone, or None if none will."""
    limit = observed.record.spec.promote_after_seconds
    if not limit or observed.survivor is None:
        return None
    return max(limit - observed.survivor_seconds, 0.0)


def _after_restore(observed: ObservedVolume) -> ReplicatedVolume:
    """Return the record that the copies remember, once all of them have reported after a restore."""
    record = observed.record
    if (recovered := records.recovered(record)) is not None:
        return recovered
    unheard = set(records.awaited_nodes(record)).difference(record.status.remembered)
    if not record.spec.released or unheard.intersection(observed.nodes):
        return record
    # The volume is released, and each awaited node has reported or has left the cluster. Clearing the status
    # lets the record go. A copy that a node may still have is left there.
    changed = copy.deepcopy(record)
    changed.ClearField("status")
    return changed


def _release(observed: ObservedVolume) -> ReplicatedVolume:
    """Return the record with all copies retired, and without those whose nodes no longer exist."""
    record = _without_copies(observed)
    for each in list(record.status.retired):
        if each.node_name not in observed.nodes:
            record = records.without_retired(record, each)
    return record


def _without_copies(observed: ObservedVolume) -> ReplicatedVolume:
    """Return the record with all copies retired."""
    record = observed.record
    for each in observed.record.status.copies:
        record = records.retired(record, each.node_name, observed.now)
    return record


def _first_copies(observed: ObservedVolume) -> ReplicatedVolume:
    """Return the record with a port, or else with both copies at once: two empty ones need no resync."""
    record = observed.record
    if record.status.formatted:
        # Empty copies must never stand in for data that existed.
        return record
    port = placement.free_port(observed)
    if port != record.spec.port or not port:
        changed = copy.deepcopy(record)
        changed.spec.port = port
        return changed
    with_first = _with_copy(observed)
    return _with_copy(replace(observed, record=with_first))


def _with_copy(observed: ObservedVolume) -> ReplicatedVolume:
    """Return the record with one more copy, on the best node, if any can take it."""
    record, name = observed.record, placement.best_node(observed)
    if not name:
        return record
    # The suffix tells the two copies apart that one decision adds to a new volume.
    copy_id = f"{observed.new_id}{len(record.status.copies)}"
    return records.with_new_copy(record, name, copy_id, placement.address_of(observed, observed.nodes[name]))


def _with_addresses(observed: ObservedVolume) -> ReplicatedVolume | None:
    """Return the record with the present addresses of its nodes, or None if it has them already."""
    changed = records.next_epoch(observed.record)
    for each in changed.status.copies:
        if each.node_name in observed.nodes:
            each.address = placement.address_of(observed, observed.nodes[each.node_name]) or each.address
    return changed if changed.status.copies != observed.record.status.copies else None


def _with_peer(observed: ObservedVolume, primary: VolumeCopy, peer: VolumeCopy | None) -> ReplicatedVolume:
    """Return the record with a second copy, or without one that is away or in the wrong place."""
    record = observed.record
    if peer is None:
        # The primary must have let go of its last peer before it gets a new one.
        return _with_copy(observed) if record.status.link == CLOSED else record
    if _is_peer_needed(record, primary, peer):
        return record
    if peer.state == CURRENT and placement.would_wait_for_resync(observed):
        # The new copy could not catch up yet, and the volume would have one current copy for longer.
        return record
    if _is_misplaced(observed, peer) or _is_overdue(observed, peer) or _is_unfit(observed, peer):
        return records.retired(record, peer.node_name, observed.now)
    return record


def _is_peer_needed(record: ReplicatedVolume, primary: VolumeCopy, peer: VolumeCopy) -> bool:
    """Return whether the volume cannot do without this peer now, wherever it is."""
    if not primary.report.mounted or not _is_in_proven_attachment(primary):
        # A primary that has rebooted may need even a stale peer to prove that it is current.
        return True
    if record.status.successor:
        return True
    # The peer may be the only sound copy.
    return peer.state == CURRENT and bool(primary.report.problem)


def _is_misplaced(observed: ObservedVolume, peer: VolumeCopy) -> bool:
    """Return whether the peer is on a node that is not wanted, while a wanted one could take a copy."""
    wanted = placement.wanted_nodes(observed)
    if peer.node_name in wanted:
        return False
    return any(
        copy_on(observed.record, name) is None and not placement.obstacle(observed, name) for name in wanted
    )


def _is_unfit(observed: ObservedVolume, peer: VolumeCopy) -> bool:
    """Return whether the pods' images lack the architecture of the peer's node, while the node that would get
    a new copy could run the pods."""
    if not placement.has_wrong_architecture(observed, peer.node_name):
        return False
    best = placement.best_node(observed)
    return placement.suits_pods(observed, best) and not placement.has_wrong_architecture(observed, best)


def _is_overdue(observed: ObservedVolume, peer: VolumeCopy) -> bool:
    """Return whether the peer has been away for too long, and a new copy would be better."""
    if seconds_until_replacement(observed) != 0:
        return False
    best = placement.best_node(observed)
    # On the same node, only a copy that has failed is worth creating anew.
    return bool(best) and (best != peer.node_name or bool(peer.failure))


def _successor(observed: ObservedVolume, primary: VolumeCopy, peer: VolumeCopy | None) -> str:
    """Return the node that should become the primary, or "" if the primary should stay."""
    if peer is not None and observed.can_serve(peer) and _is_peer_better(observed, primary, peer):
        return peer.node_name
    return ""


def _is_peer_better(observed: ObservedVolume, primary: VolumeCopy, peer: VolumeCopy) -> bool:
    """Return whether a peer that could serve is the better primary. The most urgent reason decides."""
    # 1. The primary cannot serve. One with a bad network still serves better than a peer without pods.
    if has_bad_network(observed.nodes.get(primary.node_name)) and not is_broken(primary):
        if observed.nodes[peer.node_name].spec.unschedulable:
            return False
        return not failover.obstacle(observed, peer.node_name)
    if is_broken(primary) or not observed.is_ready(primary.node_name):
        return True
    # 2. The volume follows its pods, and never leaves one behind for a lesser reason.
    pod_nodes = Member(observed.record, observed.pods).pod_nodes
    if pod_nodes:
        return peer.node_name in pod_nodes and primary.node_name not in pod_nodes
    # 3. Only one of the two is where future pods can run.
    wanted = placement.wanted_nodes(observed)
    if (primary.node_name in wanted) != (peer.node_name in wanted):
        return peer.node_name in wanted
    # 4. Only the primary's node is cordoned, and so may be about to go.
    nodes = observed.nodes
    return nodes[primary.node_name].spec.unschedulable and not nodes[peer.node_name].spec.unschedulable
