"""What a stack's checkpoints add to a verdict: what they lack, and the command that restores one. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from h9s._pb.core_pb2 import Pod
from h9s._pb.snapshot_groups_pb2 import GroupRestore, SnapshotGroup
from h9s._pb.stack_history_pb2 import StackHistory, StackRevision
from h9s.api.stacks.stack_history import ROLL_BACK, Change, Difference
from h9s.api.volumes import snapshot_groups, snapshots
from h9s.api.volumes.snapshot_groups import NOT_UP, ROLLED_BACK
from h9s.api.workloads import pods
from h9s.presentation.snapshot_groups import archive_size, notes_on, time_of
from h9s.stacks.history.revisions import checkpoint_after, data_rollback_target
from h9s.stacks.members import Stack


def evidence(
    stack: Stack, latest: StackRevision, groups: Sequence[SnapshotGroup], restores: Sequence[GroupRestore]
) -> Iterator[str]:
    """Yield what is known about the checkpoint of the last revision, and about restores that have failed."""
    group = snapshot_groups.find_checkpoint(groups, latest.checkpoint)
    if group is not None:
        yield from _about(stack, group)
    elif latest.checkpoint:
        yield f"the checkpoint from before revision {latest.number} has expired or was deleted"
    for restore in restores:
        if snapshot_groups.holds_update(restore) and restore.status.phase == snapshots.FAILED:
            yield f"checkpoint {restore.spec.group_name} could not be restored: {restore.status.message}"


def _about(stack: Stack, group: SnapshotGroup) -> Iterator[str]:
    name, known = f"checkpoint {group.metadata.name}", group.status.checkpoint
    if group.status.phase == snapshots.READY and snapshot_groups.remaining(group):
        yield f"{name} has the data of {time_of(group)}: {archive_size(snapshot_groups.size_of(group))}"
    for note in notes_on(group):
        yield f"{name} has failed: {note}" if group.status.phase == snapshots.FAILED else f"{name}: {note}"
    if known.outcome == ROLLED_BACK:
        yield (
            f"the update has failed ({known.message}), so the data was rolled back to {name}; `howbectl stack"
            f" checkpoints {stack.arguments}` names the claims that keep what was written since"
        )
    elif known.outcome == NOT_UP and group.spec.checkpoint.rolls_back_data:
        yield f"the update has failed: {known.message}"


def is_restored_by_itself(latest: StackRevision, groups: Sequence[SnapshotGroup]) -> bool:
    """Return whether the cluster has begun to restore the checkpoint of the last revision."""
    group = snapshot_groups.find_checkpoint(groups, latest.checkpoint)
    return group is not None and group.status.checkpoint.restores > 0


def restorable_revision(
    record: StackHistory, gap: Sequence[Difference], groups: Sequence[SnapshotGroup]
) -> tuple[StackRevision, SnapshotGroup] | None:
    """Return the revision that `stack rollback --with-data` would return to, and the checkpoint with its
    data. Return None if there is none, or if the cluster restores it by itself."""
    target = data_rollback_target(record, gap)
    group = snapshot_groups.find_checkpoint(groups, checkpoint_after(record, target)) if target else None
    if target is None or group is None or not snapshot_groups.is_taken(group):
        return None
    if group.status.checkpoint.outcome == ROLLED_BACK or not snapshot_groups.remaining(group):
        return None
    return target, group


def crashes_on_newer_data(record: StackHistory, gap: Sequence[Difference], own_pods: Sequence[Pod]) -> bool:
    """Return whether the stack was rolled back without its data, and one of its containers keeps failing."""
    latest = record.revisions[-1]
    is_rolled_back = latest.action == ROLL_BACK or any(each.change is Change.ROLLED_BACK for each in gap)
    return is_rolled_back and has_crashing_container(own_pods)


def has_crashing_container(own_pods: Sequence[Pod]) -> bool:
    """Return whether a container that should run has failed, and is not ready again."""
    statuses = (each for pod in own_pods if pods.is_active(pod) for each in pod.status.container_statuses)
    return any(
        not each.ready and (each.state.terminated.exit_code or each.last_state.terminated.exit_code)
        for each in statuses
    )
