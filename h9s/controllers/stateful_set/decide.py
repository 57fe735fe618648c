"""What to do about a StatefulSet, from a view of it, its pods, revisions and claims.

Pods and claims have fixed names, so none can be created twice. A commit fails if the StatefulSet has
changed since it was read, or if a pod that the decision relies on has changed. So neither a second copy of
the controller nor a stale cache can break the order or delete more pods than may be unavailable.
"""

from __future__ import annotations

import copy
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import islice

from h9s._pb import api_pb2, apps_pb2, core_pb2, volumes_pb2
from h9s.api.labels import Selector
from h9s.api.workloads import pods
from h9s.api.workloads.pod_templates import template_of_revision
from h9s.client import operations
from h9s.controllers.adoption import adopt_and_release, claim_objects
from h9s.controllers.controller_revisions import (
    DEFAULT_HISTORY_LIMIT,
    History,
    count_collision,
    history_of,
    is_valid_label,
)
from h9s.controllers.decision import BATCH_SIZE, MAX_CHECKS, NOTHING_TO_DO, Decision, EventNote, first_batch
from h9s.controllers.refusals import failed_create
from h9s.controllers.replica_set.decide import seconds_until_next_available
from h9s.controllers.stateful_set import claims, identity
from h9s.controllers.stateful_set.identity import ordinals, revision_of
from h9s.controllers.stateful_set.steps import StatefulSetState, Steps, next_steps
from h9s.controllers.workloads import guarded
from h9s.errors import H9sError


def observed_status(
    stateful_set: apps_pb2.StatefulSet,
    existing: Sequence[core_pb2.Pod],
    *,
    creating: Sequence[core_pb2.Pod] = (),
    current: str,
    update: str,
    now: float,
) -> apps_pb2.StatefulSetStatus:
    """Return the status with the existing pods and those that the same commit creates. `current` and `update`
    are the names of the old and the new revision. When all pods are updated and ready, `currentRevision`
    becomes `update`."""
    spec = stateful_set.spec
    active = [pod for pod in existing if pods.is_active(pod)]
    made_from = [revision_of(pod) for pod in (*active, *creating)]
    status = copy.deepcopy(stateful_set.status)
    status.observed_generation = stateful_set.metadata.generation
    status.replicas = len(existing) + len(creating)
    status.ready_replicas = sum(map(pods.is_ready, active))
    status.available_replicas = sum(pods.is_available(pod, spec.min_ready_seconds, now) for pod in active)
    status.updated_replicas = made_from.count(update)
    wanted = len(ordinals(stateful_set))
    is_rolled_out = status.updated_replicas == status.ready_replicas == status.replicas == wanted
    status.update_revision = update
    status.current_revision = update if is_rolled_out and spec.update_strategy.type != "OnDelete" else current
    status.current_replicas = made_from.count(status.current_revision)
    return status


@dataclass(frozen=True)
class ObservedStatefulSet:
    """A StatefulSet with its pods, revisions and claims, all at one revision of the store.

    `pods` and `revisions` also include those of its namespace that have no controller, which it may adopt.
    `revisions` also includes any ControllerRevision that already has the name that the next one would get.
    `claims` are those that match its claim templates, by name. `now` is in seconds since 1970.
    """

    stateful_set: apps_pb2.StatefulSet
    pods: tuple[core_pb2.Pod, ...]
    revisions: tuple[apps_pb2.ControllerRevision, ...]
    claims: dict[str, volumes_pb2.PersistentVolumeClaim]
    now: float
    #: Whether pods can be created: its namespace exists and is not being deleted.
    namespace_active: bool = True


def decide(observed: ObservedStatefulSet) -> Decision:
    """Return one commit that adopts and releases objects, or creates and deletes pods as far as possible now
    and updates the status."""
    stateful_set = observed.stateful_set
    if stateful_set.metadata.HasField("deletion_timestamp") or not observed.namespace_active:
        return NOTHING_TO_DO
    selector = Selector.from_label_selector(stateful_set.spec.selector)
    own = claim_objects(
        stateful_set, selector, filter(lambda pod: _ordinal(stateful_set, pod) is not None, observed.pods)
    )
    revisions = claim_objects(stateful_set, selector, observed.revisions)
    claiming = (*adopt_and_release(stateful_set, own), *adopt_and_release(stateful_set, revisions))
    if claiming:
        return Decision((operations.unchanged(stateful_set), *claiming))
    history = history_of(stateful_set, observed.revisions)
    # Another object has the name of the next revision.
    if history is None:
        return Decision((count_collision(stateful_set),))
    return _step(observed, own.held, history)


def _step(observed: ObservedStatefulSet, held: Sequence[core_pb2.Pod], history: History) -> Decision:
    stateful_set = observed.stateful_set
    by_ordinal = {ordinal: pod for pod in held if (ordinal := _ordinal(stateful_set, pod)) is not None}
    update = history.newest.metadata.name
    current = stateful_set.status.current_revision
    view = StatefulSetState(
        stateful_set=stateful_set,
        pods=by_ordinal,
        # If no pod can be made from the old revision, the new one takes its place.
        current=current if is_valid_label(current) and history.find(current) is not None else update,
        update=update,
        now=observed.now,
        waiting=claims.terminating_ordinals(stateful_set, observed.claims),
    )
    return _commit(observed, view, history, _bounded(next_steps(view)))


def _after_refusal(
    observed: ObservedStatefulSet, view: StatefulSetState, history: History, steps: Steps, error: H9sError
) -> Decision:
    """Return the decision after the apiserver has refused new pods or claims. It tries half as many pods. If
    even a single pod was refused, it creates no pod or claim, and makes only the other changes."""
    if len(steps.create) > 1:
        fewer = steps.create[: len(steps.create) // 2]
        return _commit(observed, view, history, Steps(fewer, steps.delete, steps.depends_on_others))
    stateful_set = observed.stateful_set
    prefix = f"create in StatefulSet {stateful_set.metadata.name} failed"
    note = failed_create(stateful_set, error, error.message, prefix)
    others = Steps([], steps.delete, steps.depends_on_others)
    decision = _commit(observed, view, history, others, claims_too=False)
    return replace(decision, event_notes=(note,), failure=error)


def _bounded(steps: Steps) -> Steps:
    """Return the steps, cut to what one commit may write."""
    return Steps(steps.create[:BATCH_SIZE], first_batch(steps.delete), steps.depends_on_others)


def _commit(
    observed: ObservedStatefulSet,
    view: StatefulSetState,
    history: History,
    steps: Steps,
    *,
    claims_too: bool = True,
) -> Decision:
    """Return one commit with the changes and the new status. Without `claims_too`, as after a refusal, it
    leaves the claims alone."""
    stateful_set, now = observed.stateful_set, observed.now
    created = [_new_pod(view, history, ordinal) for ordinal in steps.create]
    deleted = {pod.metadata.name for pod in steps.delete}
    kept = [pod for pod in view.pods.values() if pod.metadata.name not in deleted]
    changes = [*history.changes, *(_claims(observed, view, steps) if claims_too else ())]
    changes += map(operations.create, created)
    changes += (operations.delete_unchanged(pod) for pod in steps.delete)
    status = observed_status(
        stateful_set,
        [*kept, *map(_terminating, steps.delete)],
        creating=created,
        current=view.current,
        update=view.update,
        now=now,
    )
    in_use = {status.current_revision, *map(identity.revision_of, view.pods.values())}
    spec = stateful_set.spec
    limit = spec.revision_history_limit if spec.HasField("revision_history_limit") else DEFAULT_HISTORY_LIMIT
    changes += history.expired(in_use, limit)
    requeue_after = seconds_until_next_available(kept, stateful_set.spec.min_ready_seconds, now)
    relied_on = bool(steps.depends_on_others and (created or deleted))
    changes += islice(_guards(view, deleted, relied_on=relied_on), MAX_CHECKS)
    return Decision(
        guarded(stateful_set, status, changes),
        _event_notes(stateful_set, created, steps.delete),
        requeue_after,
        partial(_after_refusal, observed, view, history, steps) if claims_too else None,
    )


def _guards(
    view: StatefulSetState, deleted: Collection[str], *, relied_on: bool
) -> Iterator[api_pb2.Operation]:
    """Yield the operations on the pods that stay. They add missing identity labels and, if the decision
    relies on these pods, check that they have not changed."""
    for ordinal, pod in view.pods.items():
        if pod.metadata.name in deleted:
            continue
        labelled = identity.with_identity_labels(view.stateful_set, pod, ordinal)
        if labelled is not pod:
            yield operations.update(labelled)
        elif relied_on:
            yield operations.unchanged(pod)


def _new_pod(view: StatefulSetState, history: History, ordinal: int) -> core_pb2.Pod:
    revision = history.find(view.revision_for(ordinal)) or history.newest
    return identity.new_pod(
        view.stateful_set, ordinal, template_of_revision(revision), revision.metadata.name
    )


def _claims(observed: ObservedStatefulSet, view: StatefulSetState, steps: Steps) -> list[api_pb2.Operation]:
    """Return the operations that create missing claims, and apply the retention policy to existing ones."""
    stateful_set = observed.stateful_set
    if not stateful_set.spec.volume_claim_templates:
        return []
    wanted = identity.ordinals(stateful_set)
    unplaced = (
        ordinal
        for ordinal, pod in view.pods.items()
        if ordinal in wanted and not pod.spec.node_name and not pod.metadata.HasField("deletion_timestamp")
    )
    changes = [
        creation
        for ordinal in (*steps.create, *unplaced)
        for creation in claims.create_missing(stateful_set, ordinal, observed.claims)
    ]
    return changes + claims.apply_retention_policy(stateful_set, view.pods.items(), observed.claims)


def _event_notes(
    stateful_set: apps_pb2.StatefulSet, created: Sequence[core_pb2.Pod], deleted: Sequence[core_pb2.Pod]
) -> tuple[EventNote, ...]:
    name = stateful_set.metadata.name

    def note(verb: str, pod: core_pb2.Pod) -> EventNote:
        message = f"{verb.lower()} Pod {pod.metadata.name} in StatefulSet {name} successful"
        return EventNote(stateful_set, "Normal", f"Successful{verb}", message)

    return (*(note("Create", pod) for pod in created), *(note("Delete", pod) for pod in deleted))


def _terminating(pod: core_pb2.Pod) -> core_pb2.Pod:
    """Return the pod with a deletion timestamp."""
    changed = copy.deepcopy(pod)
    changed.metadata.deletion_timestamp.SetInParent()
    return changed


def _ordinal(stateful_set: apps_pb2.StatefulSet, pod: core_pb2.Pod) -> int | None:
    return identity.ordinal_in(pod.metadata.name, stateful_set.metadata.name)
