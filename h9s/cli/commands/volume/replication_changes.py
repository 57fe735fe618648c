"""The changes that a person can make to the record of a replicated volume: promoting, discarding and
comparing copies. Pure.

Each function returns the new record, and the consequences that the person must agree to. `ready` has the
names of the nodes that are ready. A change that is not possible raises RefusedError with the cause.
"""

from __future__ import annotations

import copy
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb.replication_pb2 import ReplicatedVolume, VolumeCopy
from h9s.api.volumes import replication
from h9s.api.volumes import replication_records as records
from h9s.api.volumes.replication import CURRENT, INCONSISTENT, NEW, UP_TO_DATE, copy_on, peer_of
from h9s.cli.describe.description import format_time
from h9s.errors import RefusedError
from h9s.presentation.columns.column import age
from h9s.presentation.volume_copies import claim_of

#: How a consequence begins if the copy may be damaged. `promotions` leaves such volumes out.
_DANGER = "DANGER"


class RecordChange(NamedTuple):
    """The record to store, and what the person agrees to."""

    record: ReplicatedVolume
    consequences: Sequence[str] = ()


class RecordChanges(NamedTuple):
    """The records of several volumes to store, and what the person agrees to. `left_out` has the claims for
    which the person has to decide one by one."""

    records: Sequence[ReplicatedVolume]
    consequences: Sequence[str] = ()
    left_out: Sequence[str] = ()


def promotions(
    stored: Iterable[ReplicatedVolume], ready: Collection[str], *, lost: str, now: Timestamp
) -> RecordChanges:
    """Return the changes that promote the other copy of each volume that waits for the lost node, unless that
    copy may be damaged."""
    if lost in ready:
        raise RefusedError(f"node {lost!r} is ready, so its volumes start by themselves")
    changed, left_out, lines = [], [], []
    # Claims with the same consequences are listed together.
    alike: defaultdict[tuple[str, ...], list[str]] = defaultdict(list)
    for record in sorted(stored, key=claim_of):
        # After a restore of the cluster, the nodes may know a later state than the record does.
        known = records.newest_memory(record).copies
        if all(each.node_name != lost for each in known) or _why_needless(record, ready):
            continue
        others = (each.node_name for each in known if each.node_name != lost and each.state != NEW)
        try:
            change = promotion(record, ready, node=next(others, ""), now=now)
            why = next((each for each in change.consequences if each.startswith(_DANGER)), "")
        except RefusedError as error:
            why = error.message
        if why:
            left_out.append(claim_of(record))
            lines.append(f"{claim_of(record)} is left out: {why}")
        else:
            changed.append(change.record)
            alike[tuple(change.consequences)].append(claim_of(record))
    if not changed:
        raise RefusedError("; ".join(lines) or f"no volume waits for node {lost!r}")
    for consequences, claims in alike.items():
        lines += [f"{', '.join(claims)}:", *(f"  {each}" for each in consequences)]
    return RecordChanges(changed, lines, left_out)


def promotion(record: ReplicatedVolume, ready: Collection[str], *, node: str, now: Timestamp) -> RecordChange:
    """Return the change that promotes the copy on this node or, without a node, the only copy on a ready
    node."""
    status = record.status
    if why := _why_needless(record, ready):
        raise RefusedError(f"no copy needs to be promoted: {why}")
    # A `restored` record comes from a backup of the cluster. The nodes may know a later state.
    known = records.newest_memory(record) if status.restored else status
    copies = [each for each in (*known.copies, *known.retired) if each.state != NEW]
    node = node or _only_choice(sorted({each.node_name for each in copies}), ready)
    changed = records.promoted_by_hand(record, node, now)
    if node not in ready:
        raise RefusedError(f"node {node!r} is not ready")
    # `remembered` has what each node has found on its disk. The entry of a node without a copy is empty.
    if status.restored and not (node in status.remembered and status.remembered[node].epoch):
        raise RefusedError(f"node {node!r} has reported no copy since the cluster was restored")
    chosen = next(each for each in copies if each.node_name == node)
    lines = [*_losses(chosen, now, is_restored=status.restored)]
    for other in (each for each in copies if each.node_name != node):
        name = other.node_name
        is_kept = any(each.id == other.id and each.outlived for each in changed.status.retired)
        fate = "set aside, until you remove it" if is_kept else "deleted, with all that only it has"
        lines.append(f"The copy on {name} ({other.state}) will be {fate}.")
        if name not in ready:
            lines.append(
                f"Make sure that {name} is off: if it still runs, it may confirm writes that are lost."
            )
    return RecordChange(changed, [*lines, *_dangers(chosen, is_restored=status.restored)])


def _why_needless(record: ReplicatedVolume, ready: Collection[str]) -> str:
    """Return why the volume needs no promotion by a person, or "" if it does need one."""
    status = record.status
    if status.restored:
        return (
            ""
            if records.recovered(record) is None
            else "all have reported, and the volume starts automatically"
        )
    if status.phase in (replication.REPLICATED, replication.DEGRADED):
        return f"the volume works on {status.primary}"
    if status.phase != replication.UNAVAILABLE:
        return f"the volume is being {'deleted' if record.spec.released else 'created'}"
    # The volume is unavailable. Look for a copy with which it will start by itself.
    # - A copy is proven if it has stayed attached since it was known to have every confirmed write. It can
    #   then be promoted without the other one.
    # - `forced` means that a person has chosen the primary's copy already.
    # - A closed link means that the primary has disconnected from the other copy.
    for each in status.copies:
        name, report = each.node_name, each.report
        if name not in ready or each.state != CURRENT or report.problem:
            continue
        if name == status.successor and replication.is_proven(each) and report.disk == UP_TO_DATE:
            return f"{name} is about to take over automatically"
        is_usable = status.forced or report.disk not in (INCONSISTENT, replication.OUTDATED)
        if name != status.primary or not is_usable:
            continue
        if replication.is_proven(each) or status.link == replication.CLOSED:
            return f"{name} is about to mount the volume automatically"
    return ""


def _only_choice(nodes: Sequence[str], ready: Collection[str]) -> str:
    """Return the one ready node among `nodes`. Raises RefusedError if there are none or several."""
    possible = [name for name in nodes if name in ready]
    if not possible:
        raise RefusedError(
            f"no ready node has a copy: start {' or '.join(nodes) or 'one'}, or restore a snapshot"
        )
    if len(possible) > 1:
        raise RefusedError(f"{' and '.join(possible)} have copies: choose one with --node")
    return possible[0]


def _losses(chosen: VolumeCopy, now: Timestamp, *, is_restored: bool) -> Iterator[str]:
    """Yield the sentences that say which writes are given up if this copy is promoted."""
    name, since = chosen.node_name, chosen.stale_since
    if is_restored:
        yield "The volume's record is from a backup of the cluster, and not all copies have reported since."
    if chosen.state == CURRENT:
        yield f"The copy on {name} is recorded as current, but cannot prove it without the other one."
        yield "It has missed writes only if its disk failed just before the outage. Those are given up."
    else:
        yield f"The copy on {name} is stale since {format_time(since)} ({age(since, now.seconds)} ago)."
        yield "All that was written since then is given up."


def _dangers(chosen: VolumeCopy, *, is_restored: bool) -> Iterator[str]:
    """Yield a sentence for each reason why this copy may be damaged."""
    advice = "Its file system may be damaged beyond repair: prefer a snapshot."
    if why := records.failure_of(chosen) or chosen.report.problem:
        yield f"{_DANGER}: the copy on {chosen.node_name} has failed ({why}). {advice}"
    if chosen.report.disk == INCONSISTENT:
        yield f"{_DANGER}: a resync has left the copy on {chosen.node_name} half old and half new. {advice}"
    elif is_restored or not chosen.report.disk:
        yield f"If a resync to {chosen.node_name} was interrupted, which is not known, its copy is damaged."


def discarding(
    record: ReplicatedVolume, ready: Collection[str], *, node: str, now: Timestamp
) -> RecordChange:
    """Return the change that gives up one of two copies that differ."""
    own = copy_on(record, node)
    other = peer_of(record, node)
    if own is None or own.failure:
        raise RefusedError(f"node {node!r} has no copy that is in use")
    if other is None:
        raise RefusedError(f"the copy on {node} is the only one")
    if not record.status.comparison.differing_bytes:
        raise RefusedError("no comparison has found a difference: see `howbectl volume compare`")
    is_in_sync = other.report.connection in replication.ESTABLISHED and other.report.disk == UP_TO_DATE
    is_healthy = is_in_sync and replication.is_proven(other) and not other.report.problem
    if record.status.restored or other.node_name not in ready or not is_healthy:
        raise RefusedError(f"the other copy, on {other.node_name}, must be current, connected and ready")
    lines = [
        f"The copy on {node} will be deleted. Where the two differ, the one on {other.node_name} counts.",
        "The volume has one copy until a new one has caught up.",
    ]
    if node == record.status.primary:
        lines.append(f"Its pods on {node} are killed, and replaced on {other.node_name}.")
    return RecordChange(records.failed(record, node, "it was discarded after a comparison", now), lines)


def comparison(record: ReplicatedVolume, ready: Collection[str]) -> RecordChange:
    """Return the change that asks the primary to compare the copies now."""
    status = record.status
    if status.phase != replication.REPLICATED:
        raise RefusedError(f"a comparison needs two current copies: {status.message or status.phase}")
    if status.primary not in ready:
        raise RefusedError(f"node {status.primary!r} is not ready")
    changed = copy.deepcopy(record)
    changed.status.comparison.requested = True
    return RecordChange(changed)
