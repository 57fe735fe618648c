"""Says how a replicated volume is, and what a person can do about it. Pure."""

from __future__ import annotations

from collections import defaultdict

from h9s._pb.replication_pb2 import VolumeCopy
from h9s.api.nodes.heartbeats import GIVE_UP_SECONDS, give_up_time
from h9s.api.volumes import replication
from h9s.api.volumes import replication_records as records
from h9s.api.volumes.replication import (
    CONNECTED,
    CREATING,
    CURRENT,
    DEGRADED,
    DELETING,
    ESTABLISHED,
    NEW,
    REPLICATED,
    UNAVAILABLE,
)
from h9s.controllers.decision import format_names
from h9s.controllers.replication import copies, placement, sizes
from h9s.controllers.replication.observed import ObservedVolume, is_broken
from h9s.syntax.quantity import format_bytes


def summary(observed: ObservedVolume) -> tuple[str, str]:
    """Return the phase and the message."""
    status = observed.record.status
    phase, text = _phase(observed)
    remarks = [text]
    if not (status.restored or phase == DELETING):
        for each in status.copies:
            if each.failure:
                remarks.append(f"the copy on {each.node_name} has been abandoned: {each.failure}")
            elif each.report.problem and observed.is_ready(each.node_name):
                remarks.append(f"node {each.node_name}: {each.report.problem}")
        remarks.append(sizes.next_size(observed).obstacle)
        if differing := status.comparison.differing_bytes:
            remarks.append(
                f"the copies differ in {format_bytes(differing)}: find the bad disk, then run "
                f"{_command(observed, 'discard', ' --node NODE')}"
            )
    return phase, "; ".join(filter(None, remarks))


def seconds_until_advice(observed: ObservedVolume) -> int:
    """Return how long the message keeps quiet about promoting a copy, which may lose writes, because one
    of the volume's nodes has only just left or returned."""
    nodes = (observed.nodes.get(each.node_name) for each in observed.record.status.copies)
    return max([0, *(give_up_time(node) - observed.now.seconds for node in nodes if node)])


def _phase(observed: ObservedVolume) -> tuple[str, str]:
    record = observed.record
    status = record.status
    way_out = f"see {_command(observed, 'promote')}"
    if status.restored:
        awaited = " and ".join(records.awaited_nodes(record)) or "its nodes"
        text = f"the cluster was restored from a backup, and no copy was reported by {awaited} since"
        return UNAVAILABLE, f"{text}: wait, or {way_out}"
    if record.spec.released:
        return DELETING, f"a copy is left on {format_names([each.node_name for each in status.retired])}"
    own, peer = replication.copy_on(record, status.primary), replication.peer_of(record, status.primary)
    if own is None:
        if not placement.free_port(observed):
            return CREATING, f"a cluster has at most {len(replication.PORTS)} replicated volumes"
        return CREATING, _without_node(observed, "no node can store a copy")
    if not status.formatted:
        return CREATING, ""
    if not replication.current_nodes(record):
        return UNAVAILABLE, f"no copy is up to date: {way_out}"
    if seconds_until_advice(observed):
        way_out = f"check again after {GIVE_UP_SECONDS // 60} minutes for a way to continue without it"
    elif peer is not None and observed.is_ready(own.node_name) != observed.is_ready(peer.node_name):
        lost, left = (peer, own) if observed.is_ready(own.node_name) else (own, peer)
        if left.state != NEW:
            command = records.promote_all_command(lost.node_name)
            way_out += f"; for all volumes of {lost.node_name}, see {command}"
    witnesses = [each for each in status.copies if not observed.is_silent(each.node_name)]
    # A peer that is not ready could not take over, whatever the primary has last said about it.
    is_linked = (
        peer is not None
        and observed.is_ready(peer.node_name)
        and all(each.report.connection in ESTABLISHED for each in witnesses)
    )
    if is_linked and len(replication.current_nodes(record)) == 2:
        return (UNAVAILABLE if own.report.problem and not own.report.mounted else REPLICATED), _catch(
            observed
        )
    if peer is not None and status.successor and replication.is_proven(peer):
        return UNAVAILABLE, f"{peer.node_name} is about to take over from {own.node_name}"
    if own not in witnesses or is_broken(own):
        return (
            UNAVAILABLE,
            f"no copy is known to be as new as the one on {own.node_name}: wait for it, or {way_out}",
        )
    if own.report.mounted:
        return DEGRADED, f"only the copy on {own.node_name} is up to date: {_about_peer(observed, own, peer)}"
    if own.attachment != own.report.attachment and status.link != replication.CLOSED:
        other = "its peer" if peer is None else peer.node_name
        text = (
            f"the copy on {own.node_name} cannot tell whether it is up to date until it has connected to "
            f"{other}"
        )
        return UNAVAILABLE, f"{text}: wait for that, or {way_out}"
    return UNAVAILABLE, f"it is not mounted on {own.node_name} yet"


def _catch(observed: ObservedVolume) -> str:
    """Return what may keep pods from running although both copies are current."""
    status = observed.record.status
    if not observed.is_ready(status.primary):
        return (
            f"{status.primary} is not ready, but still has the volume: repair that machine, or power it off"
        )
    for each in status.copies:
        if each.node_name in observed.nodes and not placement.suits_pods(observed, each.node_name):
            return f"a taint, a node selector or a local volume keeps its pods from {each.node_name}"
    return ""


def _about_peer(observed: ObservedVolume, own: VolumeCopy, peer: VolumeCopy | None) -> str:
    if peer is None or peer.failure:
        return _without_node(observed, "no other node can store one") or "a new one is about to be created"
    if own.report.connection in CONNECTED:
        doing = "is waiting for its turn to catch up" if peer.report.waiting else "is catching up"
        return f"the one on {peer.node_name} {doing}"
    if peer.state == CURRENT or not observed.is_ready(peer.node_name):
        is_overdue = copies.seconds_until_replacement(observed) == 0
        why = _without_node(observed, ", and no other node can take its place") if is_overdue else ""
        return f"{peer.node_name} is away{why}"
    return f"it is not connected to {peer.node_name} (TCP port {observed.record.spec.port} at {peer.address})"


def _without_node(observed: ObservedVolume, text: str) -> str:
    """Return the text with each node's obstacle; "" if one has none."""
    nodes = defaultdict(list)
    for name in sorted(observed.nodes.keys() - {observed.record.status.primary}):
        nodes[placement.obstacle(observed, name)].append(name)
    if "" in nodes:
        return ""
    reasons = "; ".join(f"{format_names(names)}: {why}" for why, names in list(nodes.items())[:5])
    return f"{text} ({reasons or 'there is none'})"


def _command(observed: ObservedVolume, verb: str, options: str = "") -> str:
    spec = observed.record.spec
    return f"`howbectl volume {verb} -n {spec.claim_namespace} {spec.claim_name}{options}`"
