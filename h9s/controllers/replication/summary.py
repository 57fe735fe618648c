"""Describes the state of a replicated volume, and what a person can do about it. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from shlex import quote
from typing import NamedTuple

from h9s._pb.replication_pb2 import VolumeCopy
from h9s.api import conditions
from h9s.api.network.paths import PATHS_IMPAIRED, has_bad_network
from h9s.api.nodes.heartbeats import GIVE_UP_SECONDS, give_up_time, is_machine_up
from h9s.api.volumes import blackouts, replication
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
from h9s.controllers.replication import copies, failover, placement, sizes
from h9s.controllers.replication.observed import ObservedVolume, is_broken
from h9s.syntax.durations import human_duration
from h9s.syntax.quantity import format_bytes


class Summary(NamedTuple):
    """The fields of a record's status that are for people. The message has everything that is wrong."""

    phase: str
    message: str
    cannot_fail_over: bool


def summary(observed: ObservedVolume) -> Summary:
    """Return the state of the volume."""
    status = observed.record.status
    phase, text = _phase(observed)
    no_failover = _failover_obstacle(observed) if phase == REPLICATED else ""
    remarks = [text, no_failover]
    if not (status.restored or phase == DELETING):
        for each in status.copies:
            if each.failure:
                remarks.append(f"the copy on {each.node_name} has been abandoned: {records.failure_of(each)}")
            elif each.report.problem and observed.is_ready(each.node_name):
                remarks.append(f"node {each.node_name}: {each.report.problem}")
        remarks.append(growth_obstacle(observed, phase))
        if differing := status.comparison.differing_bytes:
            remarks.append(
                f"the copies differ in {format_bytes(differing)}: find the bad disk, then run "
                f"{_command(observed, 'discard', ' --node NODE')}"
            )
        remarks += _copies_set_aside(observed)
    return Summary(phase, "; ".join(filter(None, remarks)), bool(no_failover))


def _failover_obstacle(observed: ObservedVolume) -> str:
    """Return why a volume with two current copies would stop if its primary failed, or ""."""
    peer = replication.peer_of(observed.record, observed.record.status.primary)
    assert peer is not None
    why = failover.obstacle(observed, peer.node_name)
    return why and f"it could not fail over to {peer.node_name}: {why}"


def _copies_set_aside(observed: ObservedVolume) -> Iterator[str]:
    """Yield a remark for each copy of the volume that a node keeps for a person."""
    for name, node in sorted(observed.nodes.items()):
        for folder, volume in replication.folders_set_aside(node).items():
            if volume == observed.record.metadata.name:
                yield (
                    f"{name} has set an earlier copy aside, which may have writes that the volume lacks: "
                    f"save what you need from its ext4 image `data`, then run `rm -r {quote(folder)}` there"
                )


def growth_obstacle(observed: ObservedVolume, phase: str) -> str:
    """Return why a volume in this phase cannot grow although it should, or ""."""
    if observed.record.status.restored or phase == DELETING:
        return ""
    return sizes.next_size(observed).obstacle


def seconds_until_advice(observed: ObservedVolume) -> int:
    """Return the seconds until the message may advise to promote a copy that is stale. That loses writes, so
    it is not advised while one of the volume's nodes has only just left or returned."""
    nodes = (observed.nodes.get(each.node_name) for each in observed.record.status.copies)
    return max([0, *(give_up_time(node) - observed.now.seconds for node in nodes if node)])


def _phase(observed: ObservedVolume) -> tuple[str, str]:
    """Return the phase and its cause.

    The stages of a volume's life come first, because the states of its copies mean nothing outside of use.
    """
    record, status = observed.record, observed.record.status
    promote = f"see {_command(observed, 'promote')}"
    if status.restored:
        awaited = " and ".join(records.awaited_nodes(record)) or "its nodes"
        text = f"the cluster was restored from a backup, and no copy was reported by {awaited} since"
        return UNAVAILABLE, f"{text}: wait, or {promote}"
    if record.spec.released:
        return DELETING, f"a copy is left on {format_names([each.node_name for each in status.retired])}"
    primary = replication.copy_on(record, status.primary)
    if primary is None:
        if not placement.free_port(observed):
            return CREATING, f"a cluster has at most {len(replication.PORTS)} replicated volumes"
        return CREATING, _without_node(observed, "no node can store a copy")
    if not status.formatted:
        return CREATING, ""
    if not replication.current_nodes(record):
        return UNAVAILABLE, f"no copy is up to date: {promote}"
    return _phase_in_use(observed, primary, replication.peer_of(record, status.primary))


def _phase_in_use(observed: ObservedVolume, primary: VolumeCopy, peer: VolumeCopy | None) -> tuple[str, str]:
    """Return the phase and its cause for a volume that has data and a current copy.

    The first checks are whether the two copies are linked, or the peer is about to become the primary,
    because nobody should promote a copy then. The next is whether the primary's node is silent, which means
    that it no longer reports. Its last report is then out of date, and must not be used.
    """
    status, name = observed.record.status, primary.node_name
    is_given_up = has_bad_network(observed.nodes.get(name))
    if is_given_up and not status.successor and not is_broken(primary):
        return DEGRADED, f"the network of {name} is bad, and no other node can take the volume over yet"
    if peer is not None and _is_replicating(observed, peer) and not is_given_up:
        cannot_mount = primary.report.problem and not primary.report.mounted
        return (UNAVAILABLE if cannot_mount else REPLICATED), _hindrance_of_pods(observed)
    if peer is not None and status.successor and replication.is_proven(peer):
        return UNAVAILABLE, f"{peer.node_name} is about to take over from {name}"
    if observed.is_silent(name) or is_broken(primary):
        text = f"no copy is known to be as new as the one on {name}"
        return UNAVAILABLE, f"{text}: wait for it, or {_way_out(observed, primary, peer)}"
    if primary.report.mounted:
        return DEGRADED, f"only the copy on {name} is up to date: {_about_peer(observed, primary, peer)}"
    # The record names the attachment in which the copy had every confirmed write. If the node reports another
    # one, for example after a reboot, that knowledge no longer holds.
    if primary.attachment != primary.report.attachment and status.link != replication.CLOSED:
        other = "its peer" if peer is None else peer.node_name
        text = f"the copy on {name} cannot tell whether it is up to date until it has connected to {other}"
        return UNAVAILABLE, f"{text}: wait for that, or {_way_out(observed, primary, peer)}"
    return UNAVAILABLE, f"it is not mounted on {name} yet"


def _is_replicating(observed: ObservedVolume, peer: VolumeCopy) -> bool:
    """Return whether both copies are current, and each node that still reports says that they are linked."""
    # A peer that is not ready could not take over, whatever the primary has last said about it.
    if (
        not observed.is_ready(peer.node_name)
        or len(replication.current_nodes(observed.record)) != replication.COPY_COUNT
    ):
        return False
    reporting = [each for each in observed.record.status.copies if not observed.is_silent(each.node_name)]
    return all(each.report.connection in ESTABLISHED for each in reporting)


def _way_out(observed: ObservedVolume, primary: VolumeCopy, peer: VolumeCopy | None) -> str:
    """Return what a person can do instead of waiting for a copy."""
    survivor = observed.survivor
    if survivor is not None and blackouts.awaits_delay(observed.record):
        return _way_out_of_blackout(observed, survivor)
    for each in observed.record.status.copies:
        node = observed.nodes.get(each.node_name)
        if node is not None and is_machine_up(node):
            return f"run `h9s doctor` on {each.node_name}, whose machine is running"
    # The risk of promoting a current copy is small, so that is advised at once.
    if survivor is not None:
        return _way_out_of_blackout(observed, survivor)
    if seconds_until_advice(observed):
        return f"check again after {GIVE_UP_SECONDS // 60} minutes for a way to continue without it"
    advice = f"see {_command(observed, 'promote')}"
    if peer is None or observed.is_ready(primary.node_name) == observed.is_ready(peer.node_name):
        return advice
    lost, left = (peer, primary) if observed.is_ready(primary.node_name) else (primary, peer)
    if left.state == NEW:
        return advice
    return f"{advice}; for all volumes of {lost.node_name}, see {records.promote_all_command(lost.node_name)}"


def _way_out_of_blackout(observed: ObservedVolume, survivor: VolumeCopy) -> str:
    """Return how a current copy goes on without the other one, and what that risks."""
    record = observed.record
    (lost,) = (each.node_name for each in record.status.copies if each != survivor)
    risk = blackouts.risk([record], lost)
    if blackouts.awaits_delay(record):
        delay = human_duration(record.spec.promote_after_seconds)
        return f"for the automatic promotion of {survivor.node_name}, {delay} after its return. {risk}"
    # The command for all volumes of the node would promote stale copies too.
    has_stale = any(replication.current_nodes(each) == [lost] for each in observed.others)
    command = _command(observed, "promote") if has_stale else records.promote_all_command(lost)
    return f"make sure that {lost} is off, and run {command}. {risk}"


def _hindrance_of_pods(observed: ObservedVolume) -> str:
    """Return what may keep pods from running although both copies are current, or "" if nothing does."""
    status = observed.record.status
    if not observed.is_ready(status.primary):
        return (
            f"{status.primary} is not ready, but still has the volume: repair that machine, or power it off"
        )
    if not placement.suits_pods(observed, status.primary):
        return f"a taint, a node selector or a local volume keeps its pods from {status.primary}"
    return ""


def _about_peer(observed: ObservedVolume, primary: VolumeCopy, peer: VolumeCopy | None) -> str:
    """Return why the second copy of a degraded volume is not current."""
    if peer is None or peer.failure:
        return _without_node(observed, "no other node can store one") or "a new one is about to be created"
    # The primary's report is out of date for a while when its peer is lost.
    if primary.report.connection in CONNECTED and observed.is_ready(peer.node_name):
        doing = "is waiting for its turn to catch up" if peer.report.waiting else "is catching up"
        return f"the one on {peer.node_name} {doing}"
    if peer.state == CURRENT or not observed.is_ready(peer.node_name):
        is_overdue = copies.seconds_until_replacement(observed) == 0
        why = _without_node(observed, ", and no other node can take its place") if is_overdue else ""
        return f"{peer.node_name} is away{why}"
    for each in (primary, peer):
        node = observed.nodes.get(each.node_name)
        if node is not None and conditions.is_true(node.status.conditions, PATHS_IMPAIRED):
            return f"it is not connected to {peer.node_name}: see `howbectl why node/{each.node_name}`"
    return f"it is not connected to {peer.node_name} (TCP port {observed.record.spec.port} at {peer.address})"


def _without_node(observed: ObservedVolume, text: str) -> str:
    """Return the text followed by what keeps each node from taking a copy, or "" if some node could take
    one."""
    nodes_by_obstacle = defaultdict(list)
    for name in sorted(observed.nodes.keys() - {observed.record.status.primary}):
        nodes_by_obstacle[placement.obstacle(observed, name)].append(name)
    if "" in nodes_by_obstacle:
        return ""
    reasons = "; ".join(f"{format_names(names)}: {why}" for why, names in list(nodes_by_obstacle.items())[:5])
    return f"{text} ({reasons or 'there is none'})"


def _command(observed: ObservedVolume, verb: str, options: str = "") -> str:
    spec = observed.record.spec
    return f"`howbectl volume {verb} -n {spec.claim_namespace} {spec.claim_name}{options}`"
