"""What to do about a ReplicaSet or a ReplicationController, from a view of it and of its pods.

**Why no pod is created twice.** A commit that creates or deletes pods also writes the new `status.replicas`,
and fails if the ReplicaSet has changed since it was read. So only one decision on each revision of a
ReplicaSet can succeed. Its pods were read at that revision or later, so the decision has seen all pods that
earlier decisions created. This holds for any number of copies of the controller, and for stale views.
"""

from __future__ import annotations

import copy
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Generic, TypeVar

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import api_pb2, apps_pb2, core_pb2, meta_pb2
from h9s.api import conditions
from h9s.api.labels import Selector
from h9s.api.objects import from_object, is_controlled_by
from h9s.api.stacks import stack_labels
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.controllers.adoption import adopt_and_release, claim_objects, pod_for
from h9s.controllers.decision import BATCH_SIZE, Decision, EventNote, first_batch, pod_notes
from h9s.controllers.refusals import failed_create, stable_message
from h9s.controllers.replica_set.scale_down import pods_to_delete
from h9s.controllers.workloads import guarded
from h9s.errors import H9sError

R = TypeVar("R", bound=apps_pb2.ReplicaSet | apps_pb2.ReplicationController)


#: The condition that pods cannot be created.
FAILURE = "ReplicaFailure"


def with_observed_status(
    replica_set: R,
    active: Sequence[core_pb2.Pod],
    *,
    creating: int = 0,
    failing: str = "",
    ended: Sequence[str] = (),
    now: float,
) -> R:
    """Return the ReplicaSet with the status for these active pods.

    `creating` is how many pods the same commit creates. `failing` says why further pods could not be created.
    `ended` are the pods that have done their work, and count as available replicas.
    """
    template_labels = dict(replica_set.spec.template.metadata.labels)
    min_ready_seconds = replica_set.spec.min_ready_seconds
    updated = copy.deepcopy(replica_set)
    status = updated.status
    status.replicas = len(active) + creating + len(ended)
    status.fully_labeled_replicas = (
        creating
        + len(ended)
        + sum(template_labels.items() <= dict(pod.metadata.labels).items() for pod in active)
    )
    status.ready_replicas = len(ended) + sum(map(pods.is_ready, active))
    status.available_replicas = len(ended) + sum(
        pods.is_available(pod, min_ready_seconds, now) for pod in active
    )
    status.observed_generation = replica_set.metadata.generation
    if ended:
        # Controllers and clients of 0.4.0 read the names from the message.
        condition = meta_pb2.Condition(
            type=stack_labels.ENDED, status="True", reason="PodsCompleted", message=" ".join(ended)
        )
        condition.details.ended_pods.extend(ended)
        conditions.set_condition(status.conditions, condition, Timestamp(seconds=int(now)))
    else:
        conditions.remove(status.conditions, stack_labels.ENDED)
    if failing:
        condition = meta_pb2.Condition(type=FAILURE, status="True", reason="FailedCreate", message=failing)
        conditions.set_condition(status.conditions, condition, Timestamp(seconds=int(now)))
    else:
        conditions.remove(status.conditions, FAILURE)
    return updated


def seconds_until_next_available(
    active: Sequence[core_pb2.Pod], min_ready_seconds: int, now: float
) -> float | None:
    """Return in how many seconds the next ready pod becomes available, or None if no ready pod is
    unavailable."""
    if not min_ready_seconds:
        return None
    waits = []
    for pod in active:
        ready = conditions.get(pod.status.conditions, "Ready")
        if ready and ready.status == "True" and not pods.is_available(pod, min_ready_seconds, now):
            since = ready.last_transition_time
            waits.append(since.seconds + since.nanos / 1e9 + min_ready_seconds - now)
    return min(waits, default=None)


@dataclass(frozen=True)
class ObservedReplicaSet(Generic[R]):
    """A ReplicaSet, its pods and the pods of its namespace without a controller, all at one revision of the
    store. Pods of other controllers are ignored. `now` is in seconds since 1970."""

    replica_set: R
    pods: tuple[core_pb2.Pod, ...]
    now: float
    #: Whether pods can be created: its namespace exists and is not being deleted.
    namespace_active: bool = True
    #: How many deleted pods have to end before they are replaced.
    ending: int = 0


def decide(observed: ObservedReplicaSet[R]) -> Decision:
    """Return one commit that adopts and releases pods, or creates or deletes pods, and updates the status.

    If the apiserver refuses new pods, half as many are tried. If it refuses even one, the status says why.
    """
    replica_set = observed.replica_set
    claimed = claim_objects(
        replica_set,
        Selector.from_spec(replica_set.spec.selector),
        (pod for pod in observed.pods if not pods.is_terminal(pod)),
    )
    # `held` are the active pods that the ReplicaSet already controls and keeps.
    held = [pod for pod in claimed.held if pods.is_active(pod)]
    if claimed.adopt or claimed.release:
        return _commit(observed, held, [*held, *claimed.adopt], adopt_and_release(replica_set, claimed))
    ended = _ended(observed, held)
    missing = replica_set.spec.replicas - len(held) - len(ended)
    if missing and not replica_set.metadata.HasField("deletion_timestamp"):
        if missing < 0:
            return _delete(observed, held, min(-missing, BATCH_SIZE))
        if observed.namespace_active and (missing := missing - observed.ending) > 0:
            # After a refusal try only one pod: the next ones would probably be refused too.
            most = 1 if conditions.is_true(replica_set.status.conditions, FAILURE) else BATCH_SIZE
            # If more than one batch is missing, further whole batches follow without a new decision. Together
            # they add at most half as many pods as the ReplicaSet has now.
            further_batches = min(missing - most, len(held) // 2) // BATCH_SIZE if most > 1 else 0
            return _with_further_batches(_create(observed, held, min(missing, most)), further_batches)
    # Completed pods that no longer count as replicas are deleted.
    surplus = first_batch([pod for pod in _completed(observed) if pod.metadata.name not in ended])
    return _commit(observed, held, held, tuple(map(operations.delete, surplus)))


def _completed(observed: ObservedReplicaSet[R]) -> list[core_pb2.Pod]:
    """Return the ReplicaSet's pods that have succeeded and whose containers are all allowed to end."""
    return [
        pod
        for pod in observed.pods
        if pod.status.phase == pods.SUCCEEDED
        and not pod.metadata.HasField("deletion_timestamp")
        and is_controlled_by(pod, observed.replica_set)
        and all(stack_labels.may_end(pod, each.name) for each in pod.spec.containers)
    ]


def _ended(observed: ObservedReplicaSet[R], active: Sequence[core_pb2.Pod]) -> list[str]:
    """Return the names of the pods that are not replaced because they have done their work. The status
    remembers them, so that a drain or the removal of their node does not run them again. If there are too
    many replicas, these names are dropped before an active pod is deleted."""
    known = stack_labels.ended_pods(observed.replica_set.status.conditions)
    found = sorted({*known, *(pod.metadata.name for pod in _completed(observed))})
    return found[: max(observed.replica_set.spec.replicas - len(active), 0)]


def _create(observed: ObservedReplicaSet[R], held: list[core_pb2.Pod], count: int) -> Decision:
    replica_set = observed.replica_set
    creation = operations.create(pod_for(replica_set, replica_set.spec.template))
    # Operation 0 of the commit writes the status, so the creations begin at position 1.
    notes = pod_notes(replica_set, 1, created=count)
    decision = _commit(observed, held, held, (creation,) * count, creating=count, event_notes=notes)

    def if_refused(error: H9sError) -> Decision:
        return _create(observed, held, count // 2) if count > 1 else _give_up(observed, held, error)

    return replace(decision, if_refused=if_refused)


def _with_further_batches(creation: Decision, batches: int) -> Decision:
    """Return the decision `creation`, which creates one batch of pods, followed by `batches` more such
    commits. Each commit is based on the revision of the ReplicaSet that the previous one wrote."""

    def then(written: Sequence[api_pb2.Object]) -> Decision:
        replica_set = from_object(written[0])
        assert isinstance(replica_set, apps_pb2.ReplicaSet | apps_pb2.ReplicationController)
        replica_set.status.replicas += BATCH_SIZE
        replica_set.status.fully_labeled_replicas += BATCH_SIZE
        commit = (operations.update_status(replica_set), *creation.operations[1:])
        # A refusal needs no handling here. The previous batch has put the ReplicaSet into the work queue
        # again, so a new decision follows and deals with it.
        return _with_further_batches(
            Decision(commit, creation.event_notes, if_refused=lambda _: Decision()), batches - 1
        )

    # Only a whole batch is repeated. Its commit has `BATCH_SIZE` creations after the status.
    return replace(creation, then=then) if batches > 0 and len(creation.operations) > BATCH_SIZE else creation


def _give_up(observed: ObservedReplicaSet[R], held: list[core_pb2.Pod], error: H9sError) -> Decision:
    """Return the decision after even one pod was refused: the status and an event say why, and the ReplicaSet
    is retried with backoff."""
    message = stable_message(error)
    note = failed_create(observed.replica_set, error, message)
    decision = _commit(observed, held, held, (), event_notes=(note,), failing=message)
    return replace(decision, event_notes=(note,), failure=error)


def _delete(observed: ObservedReplicaSet[R], held: list[core_pb2.Pod], count: int) -> Decision:
    replica_set = observed.replica_set
    to_delete = first_batch(pods_to_delete(held, count))
    uids = {pod.metadata.uid for pod in to_delete}
    remaining = [pod for pod in held if pod.metadata.uid not in uids]
    notes = pod_notes(replica_set, 1, deleted=len(to_delete))
    # Fails if a pod has changed: a user may have changed its labels to keep it.
    deletions = tuple(operations.delete_unchanged(pod) for pod in to_delete)
    return _commit(observed, held, remaining, deletions, event_notes=notes)


def _commit(
    observed: ObservedReplicaSet[R],
    before: list[core_pb2.Pod],
    after: list[core_pb2.Pod],
    changes: tuple[api_pb2.Operation, ...],
    *,
    creating: int = 0,
    event_notes: tuple[EventNote, ...] = (),
    failing: str = "",
) -> Decision:
    """Return the changes that lead from the pods `before` to the pods `after`, and the status for `after`.

    A commit must change the ReplicaSet's revision, or a second decision on the same revision could succeed
    too. Writing the new status normally does that. But the stored status may be outdated and happen to equal
    the new one. The commit then leaves out the changes, and only writes the status for `before`.
    """
    replica_set, now = observed.replica_set, observed.now
    requeue_after = seconds_until_next_available(before, replica_set.spec.min_ready_seconds, now)
    ended = _ended(observed, before)
    updated = with_observed_status(
        replica_set, after, creating=creating, failing=failing, ended=ended, now=now
    )
    if changes and updated == replica_set:
        updated = with_observed_status(replica_set, before, ended=ended, now=now)
        if updated != replica_set:
            changes, event_notes = (), ()
    commit = guarded(replica_set, updated.status, changes)
    return Decision(commit, event_notes if commit else (), requeue_after)
