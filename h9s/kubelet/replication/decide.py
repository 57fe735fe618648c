"""Decides a node's next step for one replicated volume, and the verdict of its fence handler. Pure.

The invariant: only the primary that the record names confirms writes, and no copy that has missed a confirmed
write is promoted, unless a person forces it or the volume's class accepts the risk of a blackout.
`h9s.api.volumes.replication_records` has the rules of the record that keep this true. A node adds three of
its own:

- It notes a record on its disk before it acts on it, and never acts on an older one. So the copies can
  correct a record that has come back with a backup.
- It disconnects before it commits that it is alone, and does not connect while that commit may still arrive.
  Otherwise the record could call a copy stale that is taking writes.
- The primary stays promoted and mounted even without pods. DRBD never overwrites a promoted copy.

A decision is one action, after which the node observes the volume again. Any action may fail or be cut short
by a crash, so no decision counts on the previous one. Each goes through the same stages, and the first stage
that has work to do ends it. Stages 1 and 2 also end it when they wait, so the later ones can rely on them:

1. Stop what the record does not allow (`_tend_copy`). This needs no working disk.
2. Create the copy, note the record, and attach the copy (`_prepare_copy`).
3. Act in the copy's role: `_lead` on the primary, and `_follow` on its peer.
4. Do what only concerns speed and size (`upkeep.keep_up`). This also happens while the role has to wait,
   since a peer may be waiting for its own file to grow.

The module `observed` defines all terms. These are the most frequent here:

- The *note* is the last record that the node has acted on. It is stored beside the copy.
- A copy is *proven* while it stays in the attachment in which it was known to have every confirmed write.
- The record's *link* is Open if the copies may connect, Closing if the primary is to disconnect, and Closed
  if it has done so and is alone.
- To *depose* a copy is to kill its pods and make all its I/O fail.
- Two copies are *level* if they have the same data, and both get every write.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple, TypeAlias

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb.replication_pb2 import CopyReport, RememberedStatus, ReplicatedVolume, VolumeCopy
from h9s.api.volumes import blackouts, replication
from h9s.api.volumes import replication_records as records
from h9s.api.volumes.replication import (
    CLOSED,
    CLOSING,
    CONSISTENT,
    COPY_COUNT,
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
from h9s.kubelet.replication import upkeep
from h9s.kubelet.replication.bad_paths import shuns_peer
from h9s.kubelet.replication.observed import (
    NO_DISK,
    STAND_ALONE,
    Attachment,
    Commit,
    Device,
    Observed,
    Step,
    endpoints_of,
)

#: What a node does next for a volume. None means that it has nothing to do, or has to wait.
Action: TypeAlias = Step | Commit | None

#: The limit of two waits: a frozen volume waits for its fence handler, and a volume that is filling up stays
#: disconnected so that it can grow.
TIMEOUT_SECONDS = 20.0
#: A copy that is not current is abandoned when DRBD has given up this many connections in a row.
_MAX_REFUSALS = 8
_DISK_ERROR = "its disk has failed"
#: What a node may do while it has only its note: give a frozen primary its peer back, or stop using a copy.
_STEPS_FROM_NOTE = (Step.ATTACH, Step.CONNECT, Step.DEPOSE, Step.DETACH)


def decide(seen: Observed, group: Sequence[Observed] = ()) -> Action:
    """Return the node's next action for the volume.

    `group` has the node's other volumes with the same `spec.group`. The caller must not begin a commit while
    a step runs for one of its records.
    """
    stored, record = seen.stored, seen.record
    # A copy whose disk is not mounted must neither be reported as missing nor be created anew.
    if seen.lacks_disk and seen.attachment is None:
        return None if seen.is_leaving or stored is None else Step.FIND_DISK
    # A record from a backup is of no use to any node until the copies have reported. So the report comes
    # first, also on a machine that shuts down.
    if stored is not None and stored.status.restored and (commit := _report_memory(seen, stored)):
        return commit
    is_deleted = stored is None and seen.is_listed
    if seen.is_leaving or is_deleted:
        return _leave(seen)
    if record is None:
        return None
    action = _tend_copy(seen, record, group)
    return None if _needs_stored_record(seen, record, action) else action


def _needs_stored_record(seen: Observed, record: ReplicatedVolume, action: Action) -> bool:
    """Return whether the action has to wait, because the node knows the record only from its own note."""
    if not seen.is_heard and action not in _STEPS_FROM_NOTE:
        return True
    # A node connects from its note only to thaw a frozen primary. A former primary has none to thaw. If its
    # disk was rolled back, which it cannot know yet, it could also overwrite its peer's newer data.
    is_former_primary = record.status.primary == seen.node and not seen.device.is_primary
    return action is Step.CONNECT and is_former_primary and not seen.is_listed


def _commit(record: ReplicatedVolume, news: str = "") -> Commit:
    return Commit((record,), news)


def _report_memory(seen: Observed, stored: ReplicatedVolume) -> Commit | None:
    """Return the commit that adds the node's note to a record from a backup, unless it is there already."""
    if seen.files is not None:
        memory = records.memory_of(seen.files.note, seen.files.size_bytes)
    elif seen.node in records.awaited_nodes(stored):
        # An empty memory says that the node has no copy.
        memory = RememberedStatus()
    else:
        return None
    if stored.status.remembered.get(seen.node) == memory:
        return None
    changed = copy.deepcopy(stored)
    changed.status.remembered[seen.node].CopyFrom(memory)
    return _commit(changed)


def _leave(seen: Observed) -> Action:
    """Return the next step that takes the copy out of use without harm to its users. Its files stay.

    Each layer holds the one below it, so they go from the top: users, mount, promotion, attachment.
    """
    if seen.attachment is None:
        return None
    if seen.device.is_frozen or seen.attachment.is_deposed:
        # An unmount would hang on a frozen device, and a deposed one has no writes left to save.
        return _stop(seen)
    if seen.attachment.users:
        return None
    if seen.is_mounted:
        return Step.UNMOUNT
    return Step.DEMOTE if seen.device.is_primary else Step.DETACH


def _stop(seen: Observed) -> Step:
    """Return the next step that ends the attachment at once. A promoted copy is deposed first."""
    assert seen.attachment is not None
    device = seen.device
    is_fully_deposed = seen.attachment.is_deposed and device.disk in NO_DISK and not device.is_frozen
    return Step.DEPOSE if device.is_primary and not is_fully_deposed else Step.DETACH


# -- either copy


def _tend_copy(seen: Observed, record: ReplicatedVolume, group: Sequence[Observed]) -> Action:
    """Return the next action that brings the node's copy into line with the record.

    The cases in which the copy must not be used come before all steps that use it.
    """
    # The record forgets a retired copy that the node no longer has.
    for retired in record.status.retired:
        is_gone = retired.node_name == seen.node and retired.id != seen.copy_id
        if is_gone and not records.may_need_retired(record):
            return _commit(records.without_retired(record, retired))

    # The record wants no copy here, has abandoned it, or names another one than the node has.
    own = copy_on(record, seen.node)
    if own is None or own.failure or seen.copy_id not in ("", own.id):
        if seen.attachment is not None:
            return _stop(seen)
        return Step.REMOVE if may_remove(seen, record) else None

    # This comes before the search for failures: a deposed copy has dropped its disk, but has not failed.
    if _is_deposed(seen, record):
        return _stop(seen)
    return _prepare_copy(seen, record, own, group)


def _is_deposed(seen: Observed, record: ReplicatedVolume) -> bool:
    """Return whether the attachment has begun to end, or is promoted although another node is the primary."""
    if seen.attachment is None:
        return False
    return seen.attachment.is_deposed or (seen.device.is_primary and record.status.primary != seen.node)


def _prepare_copy(
    seen: Observed, record: ReplicatedVolume, own: VolumeCopy, group: Sequence[Observed]
) -> Action:
    """Return the next step towards an attached copy or, if it is attached, the action of its role."""
    # Create the files. This comes before the search for failures, which would find them missing.
    if not seen.copy_id and not own.public_key:
        # Only the first copy can say how a second one has to begin.
        has_first_copy = any(each.public_key for each in record.status.copies)
        return Step.CREATE if record.status.primary == seen.node or has_first_copy else None

    # Abandon a copy that has failed. This comes before the note, which a failed disk cannot take.
    if why := _failure(seen, record, own):
        return _fail(seen, record, seen.node, why)
    if damage_of(seen) and seen.attachment is None:
        # The last current copy is not abandoned. It waits for its files to come back.
        return None

    # Note the record, since all later steps act on it. The note is unknown if the copy was already attached
    # when the howbelet started, and its disk was out of reach then.
    if seen.lacks_disk and seen.files is None:
        return Step.FIND_DISK
    if not is_noted(seen, record):
        return Step.SAVE_NOTE

    # Publish the key, which tells the peer that the files exist, and then attach them.
    if seen.files is not None and not own.public_key:
        return _commit(records.created(record, seen.node, seen.files.public_key))
    if seen.attachment is None:
        return Step.ATTACH
    return _use_copy(seen, record, own, group)


def _use_copy(seen: Observed, record: ReplicatedVolume, own: VolumeCopy, group: Sequence[Observed]) -> Action:
    """Return the next action for a copy that is attached, and whose record is noted."""
    attachment = seen.attachment
    assert attachment is not None
    # Both roles trust what DRBD says about the peer, so a connection that the record rules out ends first.
    is_ruled_out = record.status.link == CLOSED or attachment.endpoints != endpoints_of(record)
    if is_ruled_out and seen.device.connection != STAND_ALONE:
        return Step.DISCONNECT
    if blackouts.grantee(record) == seen.node:
        action = _go_on_alone(seen, record)
    elif record.status.primary == seen.node:
        action = _lead(seen, record, attachment)
    else:
        action = _follow(seen, record, own, group)
    return action or upkeep.keep_up(seen, record, attachment)


def begins_from_zeros(record: ReplicatedVolume, node: str) -> bool:
    """Return whether CREATE gives the copy the metadata of `metadata.from_zeros`.

    Otherwise its first resync copies all blocks.
    """
    if node == record.status.primary:
        return not record.status.formatted
    return any(each.from_zeros for each in record.status.copies)


def may_remove(seen: Observed, record: ReplicatedVolume) -> bool:
    """Return whether the node's copy is retired, and not worth keeping."""
    if not any(each.id == seen.copy_id for each in record.status.retired):
        return False
    has_two_successors = len(current_nodes(record)) == COPY_COUNT
    # The record wants a new copy on this node, and a node uses only one copy of each volume.
    is_in_the_way = copy_on(record, seen.node) is not None
    return record.spec.released or has_two_successors or is_in_the_way


def worth_setting_aside(seen: Observed, record: ReplicatedVolume) -> VolumeCopy | None:
    """Return the node's retired copy if REMOVE leaves its files for a person. That is a copy from before a
    rollback of the disk, or one that was outlived, unless the volume is released."""
    for each in record.status.retired:
        if each.id == seen.copy_id and each.failure == records.ROLLED_BACK and not record.spec.released:
            return each
    return None


def is_noted(seen: Observed, record: ReplicatedVolume) -> bool:
    """Return whether the note on the node's disk has the record's epoch. A node without the copy's files has
    nothing to note, so the result is True then."""
    if seen.files is None:
        return True
    note = seen.files.note
    # After a reboot, the delay in the note decides whether the copy connects. It changes within an epoch.
    has_delay = note.spec.promote_after_seconds == record.spec.promote_after_seconds
    return has_delay and note.status.epoch == record.status.epoch


def is_proven(seen: Observed, record: ReplicatedVolume) -> bool:
    """Return whether the copy has stayed attached since it was known to have every confirmed write."""
    own, attachment = copy_on(record, seen.node), seen.attachment
    if own is None or attachment is None:
        return False
    return own.state == CURRENT and own.attachment == attachment.id


def is_disconnected(seen: Observed) -> bool:
    """Return whether DRBD accepts no connection. One that only waits for its peer could still thaw it."""
    return seen.device.connection == STAND_ALONE


def _failure(seen: Observed, record: ReplicatedVolume, own: VolumeCopy) -> str:
    """Return why the node's copy has to be abandoned, or "" if it does not."""
    if seen.attachment is not None and seen.device.disk in NO_DISK:
        return _DISK_ERROR
    if own.state != CURRENT and seen.refusals >= _MAX_REFUSALS:
        return "DRBD refuses to resync it: see the kernel's log"
    # A copy that nothing can replace goes on for as long as the kernel holds its deleted file, or waits for
    # that file to come back.
    if record.status.formatted and _is_irreplaceable(seen, record):
        return ""
    return damage_of(seen)


def _is_irreplaceable(seen: Observed, record: ReplicatedVolume) -> bool:
    """Return whether the copy is the last current one, or a primary whose peer cannot take over yet."""
    if current_nodes(record) == [seen.node]:
        return True
    if seen.attachment is None or record.status.primary != seen.node:
        return False
    are_all_proven = all(replication.is_proven(each) for each in record.status.copies)
    can_peer_take_over = seen.device.is_level and is_proven(seen, record) and are_all_proven
    return not can_peer_take_over


def damage_of(seen: Observed) -> str:
    """Return what is wrong with the files of a copy that should exist, or "" if nothing is."""
    if seen.lacks_disk and seen.attachment is None:
        return ""
    return seen.damage or ("its files are missing" if seen.files is None else "")


def _fail(seen: Observed, record: ReplicatedVolume, node: str, why: str) -> Commit:
    changed = records.failed(record, node, why, seen.now)
    return _commit(changed, f"the copy on {node} has been abandoned: {why}")


def _connect(seen: Observed, record: ReplicatedVolume) -> Step | None:
    """Return CONNECT if the link is open, the peer's files exist, and DRBD is not trying already."""
    peer = peer_of(record, seen.node)
    is_wanted = record.status.link == OPEN and peer is not None and peer.public_key
    return Step.CONNECT if is_wanted and seen.device.connection == STAND_ALONE else None


def _go_on_alone(seen: Observed, record: ReplicatedVolume) -> Action:
    """Return the next action of the survivor of a blackout that the controller wants promoted.

    The other machine may be returning at this moment, and its data may begin to overwrite this copy. So the
    node disconnects before it looks at its disk. It does not connect again while the grant lasts.
    """
    if not is_disconnected(seen):
        return Step.DISCONNECT
    if seen.device.disk not in blackouts.WHOLE:
        return None
    changed = blackouts.gone_on_alone(record, seen.node, seen.now)
    return _commit(changed, f"{seen.node} goes on without the other copy, which will be set aside")


# -- the recorded primary


def _lead(seen: Observed, record: ReplicatedVolume, attachment: Attachment) -> Action:
    """Return the next action of the node that the record names as the primary.

    It proves its copy, promotes it, and only then serves it. A handover comes before these three, or the copy
    that was demoted for it would be promoted again.
    """
    device = seen.device
    # Record the state of the peer first, so that the volume is not handed to one that has fallen behind.
    if is_proven(seen, record) and (change := _judge_peer(seen, record)):
        return change
    if step := _hand_over(seen, record, attachment):
        return step

    if not is_proven(seen, record):
        if has_every_write(seen, record):
            return _commit(records.proven(record, seen.node, attachment.id))
        # Only a comparison with the peer can tell.
        return _connect(seen, record)
    if not device.is_primary:
        return _promote(seen, record) or _connect(seen, record)

    # The link comes before the file system: it decides when a frozen device thaws, and until then a step on
    # the file system would hang.
    if step := _tend_link(seen, record):
        return step
    return None if device.is_frozen else upkeep.serve(seen, record, attachment)


def _hand_over(seen: Observed, record: ReplicatedVolume, attachment: Attachment) -> Action:
    """Return the next step of a handover to a current successor, or None if there is none to take now.

    The primary unmounts, is demoted, and only then commits. So the two are never promoted at the same time.
    """
    if record.status.successor not in current_nodes(record):
        return None
    if not seen.device.is_primary:
        return _commit(records.handed_over(record))
    if not seen.device.is_level or attachment.users:
        return None
    return Step.UNMOUNT if seen.is_mounted else Step.DEMOTE


def has_every_write(seen: Observed, record: ReplicatedVolume) -> bool:
    """Return whether the recorded primary can tell, in a new attachment, that it has every confirmed
    write."""
    status, device = record.status, seen.device
    # No other copy has a write that counts: this one was alone, a person chose it, or nothing was written.
    if status.link == CLOSED or status.forced or not status.formatted:
        return True
    # Otherwise DRBD must have compared the copy with its peer, or have promoted it.
    has_met_peer = device.is_connected and device.peer_disk in (INCONSISTENT, UP_TO_DATE)
    return device.disk == UP_TO_DATE and (has_met_peer or device.is_primary)


def _judge_peer(seen: Observed, record: ReplicatedVolume) -> Commit | None:
    """Return the commit that records what DRBD has learned about the peer without calling the handler."""
    device, peer = seen.device, peer_of(record, seen.node)
    if peer is None or peer.failure or device.disk != UP_TO_DATE:
        return None
    if device.peer_disk in NO_DISK:
        return _fail(seen, record, peer.node_name, _DISK_ERROR)
    if peer.state == CURRENT and device.peer_disk in (INCONSISTENT, OUTDATED, CONSISTENT):
        return _commit(records.fenced(record, seen.now))
    is_new_attachment = peer.attachment != peer.report.attachment
    if is_new_attachment and record.status.link == OPEN and _are_both_level(device, peer.report):
        return _commit(records.proven(record, peer.node_name, peer.report.attachment))
    return None


def _are_both_level(device: Device, peer: CopyReport) -> bool:
    """Return whether both sides say that they have the same data.

    The peer's report shows that the connection is to its present attachment.
    """
    return device.is_level and peer.connection in ESTABLISHED and peer.disk == peer.peer_disk == UP_TO_DATE


def _promote(seen: Observed, record: ReplicatedVolume) -> Step | None:
    """Return the step that promotes a proven copy, or None if that is not safe."""
    device, status = seen.device, record.status
    if device.disk in (UP_TO_DATE, CONSISTENT):
        return Step.PROMOTE
    # DRBD does not vouch for the copy. If the volume may have data, only a person can overrule it.
    if status.formatted:
        return Step.FORCE_PROMOTE if status.forced else None
    # The volume is empty, and an older howbelet has created the copy. Force is needed only if the peer has
    # no complete data either.
    if device.is_connected and device.peer_disk != INCONSISTENT:
        return None
    return Step.FORCE_PROMOTE if is_disconnected(seen) else Step.DISCONNECT


def is_alone(seen: Observed, record: ReplicatedVolume) -> bool:
    """Return whether this node is disconnected, and the record already says that it alone is current.

    The fence handler then has nothing to store. This is the case after a takeover, for example.
    It stays true until this node connects, since the peer cannot become current before.
    """
    is_recorded = record.status.link == CLOSED and current_nodes(record) == [seen.node]
    return is_recorded and is_disconnected(seen)


def _tend_link(seen: Observed, record: ReplicatedVolume) -> Action:
    """Return the next action of a promoted primary for its link.

    A link closes in this order: the primary disconnects, commits that it has, and only then thaws by itself.
    """
    device = seen.device
    if device.connection == STAND_ALONE:
        return _tend_broken_link(seen, record)
    if device.is_frozen:
        # This makes DRBD call the handler again, in case it was killed.
        return Step.DISCONNECT if seen.waited > TIMEOUT_SECONDS else None
    if shuns_peer(seen, record):
        return Step.DISCONNECT
    # A peer that has come back meanwhile keeps its connection. It will open the link again.
    peer = peer_of(record, seen.node)
    is_useful = device.is_connected and peer is not None and not peer.failure
    return Step.DISCONNECT if record.status.link == CLOSING and not is_useful else None


def _tend_broken_link(seen: Observed, record: ReplicatedVolume) -> Action:
    """Return the next action for the link of a promoted primary that is disconnected."""
    if record.status.link == CLOSING:
        return _commit(records.with_link(record, CLOSED))
    if record.status.link == CLOSED and seen.device.is_frozen:
        return Step.THAW
    # A frozen primary whose handler is gone connects all the same: only that leads to a new handler.
    has_no_handler = seen.device.is_frozen and seen.waited > TIMEOUT_SECONDS
    if shuns_peer(seen, record) and not has_no_handler:
        return None
    # A connection would start a resync, during which a volume that fills up cannot grow.
    grows_first = upkeep.must_grow_soon(seen, record) and current_nodes(record) == [seen.node]
    if grows_first and seen.waited < TIMEOUT_SECONDS:
        return None
    return _connect(seen, record)


def after(step: Step, record: ReplicatedVolume, size_bytes: int) -> Commit:
    """Return the commit that follows when FORMAT or GROW_VOLUME has made a file system of this size."""
    changed = records.next_epoch(record) if step is Step.FORMAT else copy.deepcopy(record)
    changed.status.formatted, changed.status.size_bytes = True, size_bytes
    return _commit(changed)


# -- its peer


class _Member(NamedTuple):
    """One of the volumes that a node takes over together."""

    seen: Observed
    record: ReplicatedVolume


def _follow(seen: Observed, record: ReplicatedVolume, own: VolumeCopy, group: Sequence[Observed]) -> Action:
    """Return the next action of the node that has the second copy."""
    # A takeover comes first, and excludes the rest: the node must not connect while its commit may arrive.
    if record.status.successor == seen.node and may_have_asked_to_lead(seen, record, own):
        return _take_over(seen, record, group)
    # The file system has grown while the node was away. The copy's file has to grow before it can connect.
    if seen.files and seen.files.size_bytes < record.status.size_bytes:
        return None
    # The primary would not connect to a node that is given up, and is better off with a closed link.
    if record.status.link != OPEN and seen.node in seen.paths.given_up and not records.needs_peer(record):
        return None
    # The record must stop saying that the primary is alone before this copy can get any write.
    if record.status.link != OPEN and record.status.primary in current_nodes(record):
        return _commit(records.with_link(record, OPEN))
    return None if could_be_left_behind(seen, record, own) else _connect(seen, record)


def could_be_left_behind(seen: Observed, record: ReplicatedVolume, own: VolumeCopy) -> bool:
    """Return whether a connection could cost a copy writes, while it may still be promoted as a survivor.

    A frozen primary that meets a peer in a new attachment confirms its pending writes without that peer, and
    without asking the fence handler. So such a peer waits until it is recorded as stale, or until the primary
    has reported that it was attached anew too.
    """
    assert seen.attachment is not None
    if not record.spec.promote_after_seconds or is_proven(seen, record):
        return False
    # Until the node has reported this attachment, a commit that calls the copy current may still arrive.
    if own.report.attachment != seen.attachment.id:
        return True
    primary = peer_of(record, seen.node)
    may_survive = own.state == CURRENT and bool(own.attachment)
    return may_survive and primary is not None and replication.is_proven(primary)


def may_have_asked_to_lead(seen: Observed, record: ReplicatedVolume, own: VolumeCopy) -> bool:
    """Return whether the commit of a takeover may be on its way, even from before a reboot.

    Once the node has reported a new attachment, the record has changed, and an earlier commit fails.
    """
    assert seen.attachment is not None
    return is_proven(seen, record) or own.report.attachment != seen.attachment.id


def _take_over(seen: Observed, record: ReplicatedVolume, group: Sequence[Observed]) -> Action:
    """Return the next step that deposes a primary which is lost, or whose copy has failed.

    The node disconnects only if it can lead, since that freezes a primary that still runs. It commits only
    when it is disconnected, so that the old primary cannot confirm another write.
    """
    primary = record.status.primary
    members = [_Member(seen, record)]
    if primary in current_nodes(record):
        # A pod needs all its volumes on one node, so a lost primary loses them together.
        members += _led_by(primary, seen.node, group)
        is_connected = all(member.seen.device.is_connected for member in members)
        if is_connected and primary not in seen.paths.given_up:
            # The primary is alive, and can hand the volumes over itself. Over bad paths that may never end.
            return None
    if not all(_can_lead(member.seen, member.record) for member in members):
        return None
    if not is_disconnected(seen):
        return Step.DISCONNECT
    # Each other volume disconnects by its own decision.
    if not all(is_disconnected(member.seen) for member in members):
        return None
    changes = tuple(records.taken_over(member.record, seen.now) for member in members)
    return Commit(changes, f"{seen.node} takes the volume over from {primary}")


def _led_by(primary: str, node: str, group: Sequence[Observed]) -> list[_Member]:
    """Return the volumes of the group that have this primary, and a current copy on `node`."""
    members = []
    for seen in group:
        record = seen.record
        if record is not None and record.status.primary == primary and node in current_nodes(record):
            members.append(_Member(seen, record))
    return members


def _can_lead(seen: Observed, record: ReplicatedVolume) -> bool:
    """Return whether the stored record names the node as the successor, and its copy has every write."""
    is_asked = seen.is_heard and record.status.successor == seen.node and is_noted(seen, record)
    return is_asked and is_proven(seen, record) and seen.device.disk == UP_TO_DATE


# -- the fence handler


def fence(
    name: str, node: str, stored: Iterable[ReplicatedVolume], devices: Mapping[int, Device], now: Timestamp
) -> Commit | None:
    """Return what the handler must store before this volume goes on without its peer, or None if it may not.

    `stored` must have been read after the handler was called, and `devices`, by port, after that.
    """
    eligible = {each.metadata.name: each for each in stored if _may_go_on_alone(each, node, devices)}
    record = eligible.pop(name, None)
    if record is None:
        return None
    # The peer takes over all volumes of a group or none, so it is also fenced for all of them at once.
    others = [each for each in eligible.values() if _shares_group_and_peer(record, each)]
    return Commit(tuple(records.fenced(each, now) for each in (record, *others)))


def _may_go_on_alone(record: ReplicatedVolume, node: str, devices: Mapping[int, Device]) -> bool:
    """Return whether the node is the primary, with a current copy on a disk that works."""
    if record.status.restored or record.status.primary != node or node not in current_nodes(record):
        return False
    return devices.get(record.spec.port, Device()).disk not in NO_DISK


def _shares_group_and_peer(record: ReplicatedVolume, other: ReplicatedVolume) -> bool:
    """Return whether two volumes are in one group, and are both current on the same two nodes."""
    if not record.spec.group or other.spec.group != record.spec.group:
        return False
    return len(current_nodes(other)) == COPY_COUNT and current_nodes(other) == current_nodes(record)
