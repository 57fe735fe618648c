"""The words in which howbectl, diagnoses and the web page describe SnapshotGroups. Pure."""

from __future__ import annotations

from datetime import UTC, datetime

from h9s._pb.snapshot_groups_pb2 import SnapshotGroup
from h9s.api.volumes import snapshot_groups, snapshots
from h9s.api.volumes.snapshot_groups import NOT_UP, ROLLED_BACK, UNKNOWN, UP

_OUTCOMES = {UP: "up", NOT_UP: "not up", ROLLED_BACK: "rolled back with its data", UNKNOWN: "unknown"}


def archive_size(size_bytes: int) -> str:
    """Return the size of an archive, rounded up to MiB: `12Mi`."""
    return f"{-(-size_bytes // 2**20)}Mi"


def state_of(group: SnapshotGroup) -> str:
    """Return the group's phase, or for one that is ready what is wrong with it: Incomplete or Empty."""
    if group.status.phase != snapshots.READY:
        return group.status.phase or "Pending"
    if any(snapshot_groups.faults(group)):
        return "Incomplete"
    return snapshots.READY if snapshot_groups.remaining(group) else "Empty"


def outcome_of(group: SnapshotGroup) -> str:
    """Return what has become of a checkpoint's update."""
    known = group.status.checkpoint
    if known.restores and known.outcome == NOT_UP:
        return "being rolled back"
    return _OUTCOMES.get(known.outcome, "under way" if snapshot_groups.is_taken(group) else "not begun")


def time_of(group: SnapshotGroup) -> str:
    """Return the instant that the group has, or "" if it was not taken."""
    if not group.status.HasField("taken_time"):
        return ""
    return datetime.fromtimestamp(group.status.taken_time.seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def notes_on(group: SnapshotGroup) -> list[str]:
    """Return why a group has failed, or else all that it lacks."""
    if group.status.phase == snapshots.FAILED:
        return [group.status.message]
    left_out = [each for each in group.status.volumes if each.state == snapshot_groups.LEFT_OUT]
    omitted = [*(f"volume {each.claim_name}: {each.message}" for each in left_out), *group.spec.left_out]
    return [*snapshot_groups.faults(group), *(f"it leaves out {each}" for each in omitted)]
