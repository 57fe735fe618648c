"""The status of a Deployment: counts, and the conditions Available, Progressing and ReplicaFailure.

Types, reasons and messages are the same as in Kubernetes, because tools wait for them.
"""

from __future__ import annotations

import copy
from collections.abc import Sequence

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import apps_pb2, meta_pb2
from h9s.api import conditions
from h9s.api.stacks import stack_labels
from h9s.api.stacks.updates import UPDATE_FAILED, UPDATE_HELD
from h9s.controllers.deployment.holds import Hold
from h9s.controllers.deployment.revisions import revision_of
from h9s.controllers.deployment.rollout import MOST_REPLICAS, limits_of
from h9s.controllers.replica_set.decide import FAILURE

AVAILABLE, PROGRESSING = "Available", "Progressing"
NEW_REPLICA_SET_AVAILABLE = "NewReplicaSetAvailable"
PROGRESS_DEADLINE_EXCEEDED = "ProgressDeadlineExceeded"
PAUSED, RESUMED = "DeploymentPaused", "DeploymentResumed"
#: This value of `progressDeadlineSeconds` means no deadline.
NO_DEADLINE = 2**31 - 1
#: The status and the message of the condition Progressing during and after a rollout, by its reason. `{}` is
#: the name of the new ReplicaSet. The messages are stored and compared (`is_about`), so they never change.
_ROLLOUT_CONDITIONS = {
    "NewReplicaSetCreated": ("True", 'Created new replica set "{}"'),
    "FoundNewReplicaSet": ("True", 'Found new replica set "{}"'),
    "ReplicaSetUpdated": ("True", 'ReplicaSet "{}" is progressing.'),
    NEW_REPLICA_SET_AVAILABLE: ("True", 'ReplicaSet "{}" has successfully progressed.'),
    PROGRESS_DEADLINE_EXCEEDED: ("False", 'ReplicaSet "{}" has timed out progressing.'),
}


def observed_status(
    deployment: apps_pb2.Deployment,
    new: apps_pb2.ReplicaSet | None,
    old: Sequence[apps_pb2.ReplicaSet],
    *,
    now: float,
    hold: Hold | None = None,
) -> apps_pb2.DeploymentStatus:
    """Return the status, computed from the ReplicaSets. `new` is the one with the current template, if it
    exists. `now` is in seconds since 1970. `hold` is why the rollout has not begun."""
    everything = [*old, new] if new is not None else list(old)
    status = copy.deepcopy(deployment.status)
    status.observed_generation = deployment.metadata.generation
    status.replicas = sum(rs.status.replicas for rs in everything)
    status.updated_replicas = new.status.replicas if new is not None else 0
    status.ready_replicas = sum(rs.status.ready_replicas for rs in everything)
    status.available_replicas = sum(rs.status.available_replicas for rs in everything)
    asked_for = sum(rs.spec.replicas for rs in everything)
    status.unavailable_replicas = min(max(0, asked_for - status.available_replicas), MOST_REPLICAS)
    moment = Timestamp(seconds=int(now))
    _put(status, _available(deployment, status), moment)
    failure = _failure(new, old)
    if failure is not None:
        _put(status, failure, moment)
    else:
        conditions.remove(status.conditions, FAILURE)
    # This condition names the pods of a stack that have done their work and still count as replicas.
    ended = conditions.get(new.status.conditions, stack_labels.ENDED) if new is not None else None
    if ended is not None:
        # The copy has no details. With them, `stack deploy` of 0.4.0 would take the Deployment for changed,
        # and could replace its pods. `details_of` reads the names from the message, which is only a list.
        ended = copy.deepcopy(ended)
        ended.ClearField("details")
        _put(status, ended, moment)
    else:
        conditions.remove(status.conditions, stack_labels.ENDED)
    if _deadline_seconds(deployment) is None:
        conditions.remove(status.conditions, PROGRESSING)
    elif hold is not None and not deployment.spec.paused:
        _put(status, _held(deployment, hold, now), moment)
    else:
        is_reused = new is not None and revision_of(new) < max(map(revision_of, old), default=0)
        progressing = _progressing(deployment, status, new, now, is_reused=is_reused)
        if progressing is not None:
            _put(status, progressing, moment)
    return status


def is_complete(deployment: apps_pb2.Deployment, status: apps_pb2.DeploymentStatus) -> bool:
    """Return whether all pods have the current template and are available, and no old pods are left."""
    return (
        status.updated_replicas == status.replicas == status.available_replicas == deployment.spec.replicas
        and status.observed_generation >= deployment.metadata.generation
    )


def seconds_until_deadline(
    deployment: apps_pb2.Deployment, status: apps_pb2.DeploymentStatus, now: float
) -> float | None:
    """Return in how many seconds the rollout exceeds its progress deadline, or None without a rollout or a
    deadline."""
    deadline = _deadline_seconds(deployment)
    progressing = conditions.get(status.conditions, PROGRESSING)
    if deadline is None or progressing is None or deployment.spec.paused:
        return None
    if progressing.reason in (NEW_REPLICA_SET_AVAILABLE, PROGRESS_DEADLINE_EXCEEDED, UPDATE_FAILED):
        return None
    # One more second, because the condition's time is in whole seconds.
    return max(0.0, progressing.last_update_time.seconds + deadline - now) + 1


def _available(deployment: apps_pb2.Deployment, status: apps_pb2.DeploymentStatus) -> meta_pb2.Condition:
    if status.available_replicas >= limits_of(deployment).min_available:
        return meta_pb2.Condition(
            type=AVAILABLE,
            status="True",
            reason="MinimumReplicasAvailable",
            message="Deployment has minimum availability.",
        )
    return meta_pb2.Condition(
        type=AVAILABLE,
        status="False",
        reason="MinimumReplicasUnavailable",
        message="Deployment does not have minimum availability.",
    )


def _failure(
    new: apps_pb2.ReplicaSet | None, old: Sequence[apps_pb2.ReplicaSet]
) -> meta_pb2.Condition | None:
    """Return the condition ReplicaFailure of a ReplicaSet that cannot create pods, of the new one if
    possible."""
    for replica_set in [*([new] if new is not None else []), *old]:
        found = conditions.get(replica_set.status.conditions, FAILURE)
        if found is not None and found.status == "True":
            return meta_pb2.Condition(type=FAILURE, status="True", reason=found.reason, message=found.message)
    return None


def _progressing(
    deployment: apps_pb2.Deployment,
    status: apps_pb2.DeploymentStatus,
    new: apps_pb2.ReplicaSet | None,
    now: float,
    *,
    is_reused: bool,
) -> meta_pb2.Condition | None:
    """Return the new condition Progressing; None if it does not change.

    `is_reused` says that `new` was created for an earlier rollout, as after a rollback.
    """
    current = conditions.get(status.conditions, PROGRESSING)
    reason = current.reason if current is not None else ""
    if deployment.spec.paused:
        if reason == PROGRESS_DEADLINE_EXCEEDED:
            return None
        return _condition("Unknown", PAUSED, "Deployment is paused")
    if reason == PAUSED:
        return _condition("Unknown", RESUMED, "Deployment is resumed")
    if new is None:
        return None
    name = new.metadata.name
    if is_complete(deployment, status):
        return _rollout_condition(NEW_REPLICA_SET_AVAILABLE, name)
    if current is None or (not is_about(current, name) and reason != RESUMED):
        if is_reused:
            return _rollout_condition("FoundNewReplicaSet", name)
        return _rollout_condition("NewReplicaSetCreated", name)
    if reason == NEW_REPLICA_SET_AVAILABLE and status.replicas == status.updated_replicas:
        # The rollout is complete. Scaling, or a pod that fails later, does not start a new one.
        return None
    if _has_progressed(deployment.status, status):
        return _rollout_condition("ReplicaSetUpdated", name)
    if _has_timed_out(deployment, current, now):
        return _rollout_condition(PROGRESS_DEADLINE_EXCEEDED, name)
    return None


def _held(deployment: apps_pb2.Deployment, hold: Hold, now: float) -> meta_pb2.Condition:
    """Return the condition Progressing of a rollout that is held. The deadline begins anew whenever the
    hold's message changes."""
    if hold.has_failed:
        return _condition("False", UPDATE_FAILED, hold.message)
    current = conditions.get(deployment.status.conditions, PROGRESSING)
    if current is not None and current.message == hold.message and _has_timed_out(deployment, current, now):
        return _condition("False", PROGRESS_DEADLINE_EXCEEDED, hold.message)
    return _condition("True", UPDATE_HELD, hold.message)


def _has_progressed(before: apps_pb2.DeploymentStatus, after: apps_pb2.DeploymentStatus) -> bool:
    return (
        after.updated_replicas > before.updated_replicas
        or after.replicas - after.updated_replicas < before.replicas - before.updated_replicas
        or after.ready_replicas > before.ready_replicas
        or after.available_replicas > before.available_replicas
    )


def _has_timed_out(deployment: apps_pb2.Deployment, current: meta_pb2.Condition, now: float) -> bool:
    deadline = _deadline_seconds(deployment)
    if deadline is None or current.reason == NEW_REPLICA_SET_AVAILABLE:
        return False
    return current.reason == PROGRESS_DEADLINE_EXCEEDED or current.last_update_time.seconds + deadline < now


def _deadline_seconds(deployment: apps_pb2.Deployment) -> int | None:
    seconds = deployment.spec.progress_deadline_seconds
    given = deployment.spec.HasField("progress_deadline_seconds")
    return seconds if given and seconds != NO_DEADLINE else None


def is_about(progress: meta_pb2.Condition, replica_set: str) -> bool:
    """Return whether a condition Progressing describes the rollout of this ReplicaSet.

    Kubernetes' form of the condition has no field for that. So this compares it with the condition that the
    controller would write for the ReplicaSet, with the same reason.
    """
    if progress.reason not in _ROLLOUT_CONDITIONS:
        return False
    return progress.message == _rollout_condition(progress.reason, replica_set).message


def _rollout_condition(reason: str, replica_set: str) -> meta_pb2.Condition:
    status, message = _ROLLOUT_CONDITIONS[reason]
    return _condition(status, reason, message.format(replica_set))


def _condition(status: str, reason: str, message: str) -> meta_pb2.Condition:
    return meta_pb2.Condition(type=PROGRESSING, status=status, reason=reason, message=message)


def _put(status: apps_pb2.DeploymentStatus, condition: meta_pb2.Condition, now: Timestamp) -> None:
    """Set the condition. Its `lastUpdateTime`, from which the deadline counts, changes only if the
    condition changes, or if it reports progress with the reason ReplicaSetUpdated."""
    current = conditions.get(status.conditions, condition.type)
    if condition.reason == "ReplicaSetUpdated" or not _same(current, condition):
        condition.last_update_time.CopyFrom(now)
        if current is not None and current.status == condition.status:
            condition.last_transition_time.CopyFrom(current.last_transition_time)
        else:
            condition.last_transition_time.CopyFrom(now)
        if current is None:
            current = status.conditions.add()
        current.CopyFrom(condition)


def _same(current: meta_pb2.Condition | None, condition: meta_pb2.Condition) -> bool:
    return (
        current is not None
        and current.status == condition.status
        and current.reason == condition.reason
        and current.message == condition.message
    )
