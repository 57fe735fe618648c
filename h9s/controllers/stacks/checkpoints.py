"""Notes in each checkpoint what has become of its update, restores it if its file asks for that, and deletes
old checkpoints.

Only the stack's last checkpoint is judged (`update_outcomes`), and only while its services have the templates
that the update gave them:

| outcome | next outcome | when |
|---|---|---|
| none | Up | The services are up. |
| none | NotUp | The update has failed. Only this step lets data go back by itself. |
| none | Unknown | An hour has passed, or the services were changed again. |
| NotUp, Unknown | Up | The services have come up after all, and no restore was begun. |
| NotUp | RolledBack | The restore has succeeded. One that fails is tried again. |

So a service that breaks later never rewinds anything. Nor does data go back if `_obstacle` finds a reason.

A checkpoint that holds its update because it has failed is taken again a few times, since the cause may have
been a machine that is back by now.

The checkpoint of an update that is up stays for a week, and a stack keeps three of them. Any other stays
until it is ten revisions old, because it may be the last state before the damage.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import ClassVar

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2
from h9s._pb.apps_pb2 import ReplicaSet
from h9s._pb.networking_pb2 import Ingress
from h9s._pb.snapshot_groups_pb2 import GroupRestore, SnapshotGroup
from h9s.api import conditions
from h9s.api.kinds import ApiObject
from h9s.api.objects import Key
from h9s.api.stacks import stack_labels
from h9s.api.stacks.data_users import other_users
from h9s.api.stacks.stack_history import KEPT_REVISIONS
from h9s.api.stacks.stopped_services import stopped
from h9s.api.volumes import snapshot_groups, snapshots
from h9s.api.volumes.snapshot_groups import NOT_UP, ROLLED_BACK, UNKNOWN, UP
from h9s.client import operations
from h9s.clock import now_timestamp, seconds_of
from h9s.controllers.cluster import stack_keys
from h9s.controllers.controller import Controller, Watch, keys_of_old_and_new
from h9s.controllers.decision import NOTHING_TO_DO, Decision, EventNote, earliest
from h9s.controllers.stacks import update_outcomes
from h9s.controllers.stacks.rollback import returned_to
from h9s.controllers.stacks.update_outcomes import Failure, UpdatedStack

#: How long an update is watched for a failure, unless one of its tasks is still running.
_WATCHED_SECONDS = 3600.0
#: For how long, and how many, checkpoints of updates that are up are kept for each stack.
_KEPT_SECONDS, _KEPT_COUNT = 7 * 24 * 3600.0, 3
#: The pauses, in seconds, before a restore or a checkpoint that has failed is tried again. They outlast a
#: reboot. Each attempt at a checkpoint interrupts a stack that works, so there are fewer.
_RESTORE_PAUSES = (30, 30, 60, 120, 240, 480, 960)
_CHECKPOINT_PAUSES = (60, 240, 960)
_JOB_ENDS = ("Complete", "Failed")


@dataclass(frozen=True)
class CheckpointState:
    """The checkpoints of one stack, and all that they depend on, at one revision of the store."""

    #: The ones that are not paused, the oldest first. There is at least one.
    checkpoints: Sequence[SnapshotGroup]
    #: The stack, with the services of the last checkpoint's update.
    stack: UpdatedStack
    #: The stack's ReplicaSets and GroupRestores, by their names.
    replica_sets: Mapping[str, ReplicaSet]
    restores: Mapping[str, GroupRestore]
    now: Timestamp
    #: Returns who else uses these claims. It reads all workloads of the cluster, so it is called only if
    #: that matters.
    other_users: Callable[[Sequence[str]], Sequence[str]]

    def age(self, moment: Timestamp) -> float:
        """Return how many seconds ago something happened."""
        return seconds_of(self.now) - seconds_of(moment)


def decide(state: CheckpointState) -> Decision:
    """Return the next commit for the checkpoints of a stack."""
    *earlier, latest = state.checkpoints
    for group in earlier:
        if group.status.HasField("taken_time") and not group.status.checkpoint.outcome:
            return _with_outcome(group, state, UNKNOWN, "the next update began before this one was up")
    if expired := _expired(state):
        return Decision(tuple(operations.delete_unchanged(each) for each in expired))
    decision = _judge(latest, state) if latest.status.HasField("taken_time") else _retry(latest, state)
    if decision.operations:
        return decision
    until_expiry = [_KEPT_SECONDS - state.age(each.status.checkpoint.outcome_time) for each in _up(state)]
    return Decision(requeue_after=earliest(decision.requeue_after, *until_expiry))


def _up(state: CheckpointState) -> list[SnapshotGroup]:
    return [each for each in state.checkpoints if snapshot_groups.is_expendable(each)]


def _expired(state: CheckpointState) -> list[SnapshotGroup]:
    """Return the checkpoints whose time is over. One that is being restored stays."""
    surplus = {each.metadata.uid for each in _up(state)[:-_KEPT_COUNT]}
    surplus |= {each.metadata.uid for each in state.checkpoints[:-KEPT_REVISIONS]}
    oldest_revision = state.checkpoints[-1].spec.checkpoint.revision - KEPT_REVISIONS
    in_use = {each.spec.group_name for each in state.restores.values() if not snapshots.is_over(each)}
    expired = []
    for group in state.checkpoints:
        age = state.age(group.status.checkpoint.outcome_time)
        is_old = snapshot_groups.is_expendable(group) and age >= _KEPT_SECONDS
        is_forgotten = 0 < group.spec.checkpoint.revision <= oldest_revision
        if (is_old or is_forgotten or group.metadata.uid in surplus) and group.metadata.name not in in_use:
            expired.append(group)
    return expired


def _retry(group: SnapshotGroup, state: CheckpointState) -> Decision:
    """Put a new checkpoint in the place of one that has failed."""
    retries = group.spec.checkpoint.retries
    if group.status.phase != snapshots.FAILED or not 0 <= retries < len(_CHECKPOINT_PAUSES):
        return NOTHING_TO_DO
    if (wait := _CHECKPOINT_PAUSES[retries] - state.age(group.status.phase_time)) > 0:
        return Decision(requeue_after=wait)
    again = SnapshotGroup(spec=group.spec)
    checkpoint = again.spec.checkpoint
    checkpoint.first_name, checkpoint.retries = checkpoint.first_name or group.metadata.name, retries + 1
    again.metadata.namespace = group.metadata.namespace
    again.metadata.name = snapshot_groups.member_name(checkpoint.first_name, f"retry-{checkpoint.retries}")
    again.metadata.labels.update(group.metadata.labels)
    return Decision((operations.delete_unchanged(group), operations.create(again)))


def _judge(group: SnapshotGroup, state: CheckpointState) -> Decision:
    known = group.status.checkpoint
    if known.outcome in (UP, ROLLED_BACK):
        return NOTHING_TO_DO
    if known.restores:
        return _follow_restore(group, state)
    if update_outcomes.was_changed_since(state.stack, known.template_hashes):
        cause = "its services were changed again before they were up"
        return NOTHING_TO_DO if known.outcome else _with_outcome(group, state, UNKNOWN, cause)
    until_up = update_outcomes.seconds_until_up(state.stack, seconds_of(state.now))
    if until_up == 0:
        return _with_outcome(group, state, UP)
    if known.outcome:
        return Decision(requeue_after=until_up)
    # The end of the time comes before a failure, which a controller that was down for days may only see now.
    until_unknown = _WATCHED_SECONDS - state.age(_watched_since(group, state.stack))
    if until_unknown <= 0 and not state.stack.has_running_task:
        return _with_outcome(group, state, UNKNOWN, "it was neither up nor had it failed after an hour")
    if failure := update_outcomes.failure_of(state.stack):
        return _after_failure(group, failure, state)
    return Decision(requeue_after=earliest(until_up, until_unknown if until_unknown > 0 else None))


def _watched_since(group: SnapshotGroup, stack: UpdatedStack) -> Timestamp:
    """Return when the update began, or when its last task ended."""
    moments = [group.status.taken_time]
    for job in filter(stack.is_renewed, stack.jobs):
        moments += [each.last_transition_time for each in job.status.conditions if each.type in _JOB_ENDS]
    return max(moments, key=seconds_of)


def _with_outcome(group: SnapshotGroup, state: CheckpointState, outcome: str, message: str = "") -> Decision:
    return Decision((operations.update_status(_judged(group, state, outcome, message)),))


def _judged(group: SnapshotGroup, state: CheckpointState, outcome: str, message: str) -> SnapshotGroup:
    changed = copy.deepcopy(group)
    changed.status.checkpoint.outcome, changed.status.checkpoint.message = outcome, message
    changed.status.checkpoint.outcome_time.CopyFrom(state.now)
    return changed


def _after_failure(group: SnapshotGroup, failure: Failure, state: CheckpointState) -> Decision:
    """Note the failure. If the file asks for it, take the update back, and begin to restore the data."""
    message = f"service {failure.service}: {failure.cause}"
    if not group.spec.checkpoint.rolls_back_data:
        return _with_outcome(group, state, NOT_UP, message)
    if group.status.phase != snapshots.READY:
        # Only the archives tell whether the checkpoint is complete.
        return NOTHING_TO_DO
    if obstacle := _obstacle(group, state):
        return _with_outcome(group, state, NOT_UP, f"{message}; the data was not rolled back: {obstacle}")
    changed = _judged(group, state, NOT_UP, message)
    changed.status.checkpoint.restores = 1
    note = EventNote(group, "Warning", "RollingBack", message)
    writes = (operations.update_status(changed), operations.create(_new_restore(changed)))
    return Decision((*writes, *_take_back(group, failure, state)), (note,))


def _obstacle(group: SnapshotGroup, state: CheckpointState) -> str:
    """Return why the data must not go back by itself, or ""."""
    if missing := snapshot_groups.lacks(group):
        return f"the checkpoint lacks volume {missing[0].claim_name}"
    if group.spec.checkpoint.irreversible:
        return group.spec.checkpoint.irreversible
    staying = [pod for pod in state.stack.pods if not state.stack.is_renewed(pod)]
    if obstacle := snapshot_groups.why_not_stoppable(staying, [each.name for each in group.spec.claims]):
        return obstacle
    if any(not snapshots.is_over(each) for each in state.restores.values()):
        return "somebody is restoring it"
    for name, replica_set in group.status.checkpoint.previous_replica_sets.items():
        if replica_set and replica_set not in state.replica_sets:
            return f"the earlier version of Deployment {name} is gone"
    if users := state.other_users([each.name for each in group.spec.claims]):
        # Whoever may see this namespace reads the message, so it names nothing of another one.
        return f"it is used from outside the stack, in {len(users)} way{'s' if len(users) > 1 else ''}"
    return ""


def _take_back(group: SnapshotGroup, failure: Failure, state: CheckpointState) -> Iterable[api_pb2.Operation]:
    """Yield the writes that give the update's Deployments their earlier templates, and stop what it has
    added. The hold of the restore keeps the earlier version from starting before its data is back."""
    previous = group.status.checkpoint.previous_replica_sets
    for deployment in state.stack.deployments:
        if deployment.metadata.name in previous:
            earlier = state.replica_sets.get(previous[deployment.metadata.name])
            changed = stopped(deployment) if earlier is None else returned_to(deployment, earlier)
            yield operations.update(_marked(changed, failure))
    for job in filter(state.stack.is_renewed, state.stack.jobs):
        has_ended = any(conditions.is_true(job.status.conditions, each) for each in _JOB_ENDS)
        yield operations.update(_marked(job if has_ended else stopped(job), failure))


def _marked(workload: ApiObject, failure: Failure) -> ApiObject:
    changed = copy.deepcopy(workload)
    annotations = changed.metadata.annotations
    is_cause = update_outcomes.service_of(workload) == failure.service
    cause = failure.cause if is_cause else f"service {failure.service} has failed: {failure.cause}"
    if stack_labels.ROLLBACK not in annotations:
        annotations[stack_labels.ROLLBACK_ONCE] = "true"
    elif annotations[stack_labels.ROLLBACK] == stack_labels.ON_FAILURE:
        annotations.pop(stack_labels.ROLLBACK_ONCE, None)
    annotations[stack_labels.ROLLBACK] = stack_labels.ROLLED_BACK + cause
    annotations.pop(stack_labels.ROLLBACK_LOG, None)
    if failure.log:
        annotations[stack_labels.ROLLBACK_LOG] = failure.log
    return changed


def _restore_name(group: SnapshotGroup) -> str:
    return snapshot_groups.member_name(group.metadata.name, f"restore-{group.status.checkpoint.restores}")


def _new_restore(group: SnapshotGroup) -> GroupRestore:
    restore = GroupRestore()
    restore.metadata.namespace, restore.metadata.name = group.metadata.namespace, _restore_name(group)
    restore.metadata.labels.update(group.metadata.labels)
    restore.spec.group_name, restore.spec.stack = group.metadata.name, group.spec.checkpoint.stack
    return restore


def _follow_restore(group: SnapshotGroup, state: CheckpointState) -> Decision:
    """Note the success of the restore, or try again. One that somebody has deleted is not repeated."""
    known, restore = group.status.checkpoint, state.restores.get(_restore_name(group))
    if restore is not None and restore.status.phase == snapshots.SUCCEEDED:
        return _with_outcome(group, state, ROLLED_BACK, known.message)
    if restore is None or restore.status.phase != snapshots.FAILED or known.restores > len(_RESTORE_PAUSES):
        return NOTHING_TO_DO
    if (wait := _RESTORE_PAUSES[known.restores - 1] - state.age(restore.status.phase_time)) > 0:
        return Decision(requeue_after=wait)
    changed = copy.deepcopy(group)
    changed.status.checkpoint.restores += 1
    writes = (operations.delete(restore), operations.create(_new_restore(changed)))
    return Decision((operations.update_status(changed), *writes))


class CheckpointController(Controller[Key]):
    """Follows the updates that checkpoints were taken for. Its keys are those of stacks."""

    name: ClassVar[str] = "checkpoint"

    def watches(self) -> Sequence[Watch[Key]]:
        cluster = self._cluster
        parts = (cluster.pods, cluster.deployments, cluster.daemon_sets, cluster.jobs, cluster.group_restores)
        return (
            Watch(cluster.snapshot_groups, keys_of_old_and_new(stack_keys)),
            *(Watch(each, keys_of_old_and_new(self._keys_if_open)) for each in parts),
        )

    async def decide(self, key: Key) -> Decision:
        cluster = self._cluster
        checkpoints = [
            each
            for each in cluster.checkpoints_by_stack.get(key)
            if not each.spec.paused and not each.metadata.HasField("deletion_timestamp")
        ]
        if not checkpoints:
            return NOTHING_TO_DO
        checkpoints.sort(key=lambda it: (it.metadata.creation_timestamp.seconds, it.spec.checkpoint.revision))
        stack = update_outcomes.updated_stack(cluster, checkpoints[-1])
        owned = (cluster.replica_sets_by_controller.get(each.metadata.uid) for each in stack.deployments)
        replica_sets = [each for found in owned for each in found]
        return decide(
            CheckpointState(
                checkpoints,
                stack,
                {each.metadata.name: each for each in replica_sets},
                {each.metadata.name: each for each in cluster.restores_by_stack.get(key)},
                now_timestamp(self._clock),
                other_users=lambda claims: other_users(*key, claims, self._all_workloads()),
            )
        )

    def _all_workloads(self) -> list[ApiObject]:
        cluster = self._cluster
        kinds = (cluster.deployments, cluster.stateful_sets, cluster.daemon_sets, cluster.cron_jobs)
        others = (cluster.jobs, cluster.pods, cluster.cache.of(Ingress))
        return [each for kind in (*kinds, *others) for each in kind.items()]

    def _keys_if_open(self, obj: ApiObject) -> Iterable[Key]:
        """Return the object's stack if one of its checkpoints may still get another outcome."""
        for key in stack_keys(obj):
            outcomes = (
                each.status.checkpoint.outcome for each in self._cluster.checkpoints_by_stack.get(key)
            )
            if any(each not in (UP, ROLLED_BACK) for each in outcomes):
                yield key
