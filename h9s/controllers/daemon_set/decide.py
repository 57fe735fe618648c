"""What to do about a DaemonSet, from a view of it, the nodes, its pods and its revisions.

**Why no node gets two pods.** A commit that creates pods deletes none, so it increases a count in the
status, which it also writes. It fails if the DaemonSet has changed since it was read. So only one decision
on each revision of a DaemonSet can succeed, and it has seen all pods that earlier decisions created.
"""

from __future__ import annotations

import copy
from collections import defaultdict
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from itertools import islice

from h9s._pb import api_pb2, apps_pb2, core_pb2
from h9s.api.backups import backups
from h9s.api.labels import Selector
from h9s.api.workloads import pods
from h9s.api.workloads.pod_templates import HASH_LABEL, REVISION_LABEL
from h9s.client import operations
from h9s.controllers.adoption import adopt_and_release, claim_objects
from h9s.controllers.controller_revisions import DEFAULT_HISTORY_LIMIT, History, count_collision, history_of
from h9s.controllers.daemon_set.nodes import intended_node_of, new_pod, suitability
from h9s.controllers.daemon_set.steps import DaemonSetState, NodePods, Steps, next_steps
from h9s.controllers.decision import (
    BATCH_SIZE,
    MAX_CHECKS,
    NOTHING_TO_DO,
    Decision,
    earliest,
    first_batch,
    pod_notes,
    wait_for_restore,
)
from h9s.controllers.refusals import failed_create, stable_message
from h9s.controllers.replica_set.decide import seconds_until_next_available
from h9s.controllers.workloads import guarded
from h9s.errors import H9sError


def observed_status(
    view: DaemonSetState, *, creating: Collection[str] = (), deleting: Collection[str] = ()
) -> apps_pb2.DaemonSetStatus:
    """Return the status after a commit that creates pods on the nodes `creating` and deletes the pods named
    `deleting`. All counts are counts of nodes."""
    status = copy.deepcopy(view.daemon_set.status)
    wanted = [node for node in view.nodes if node.suitability.should_run]
    # For each node that should run a pod: whether it gets a new one, and its pods that are not deleted.
    staying = [
        (
            node.name in creating,
            [
                pod
                for pod in node.pods
                if pod.metadata.name not in deleting and not pod.metadata.HasField("deletion_timestamp")
            ],
        )
        for node in wanted
    ]
    status.observed_generation = view.daemon_set.metadata.generation
    status.desired_number_scheduled = len(wanted)
    status.current_number_scheduled = sum(bool(node.pods) or node.name in creating for node in wanted)
    status.number_misscheduled = sum(
        bool(node.pods) and not node.suitability.should_run for node in view.nodes
    )
    status.number_ready = sum(any(map(pods.is_ready, held)) for _, held in staying)
    status.number_available = sum(any(map(view.is_available, held)) for _, held in staying)
    status.number_unavailable = len(wanted) - status.number_available
    status.updated_number_scheduled = sum(
        is_new or any(map(view.is_updated, held)) for is_new, held in staying
    )
    return status


@dataclass(frozen=True)
class ObservedDaemonSet:
    """A DaemonSet, all nodes, and its pods and revisions, all at one revision of the store.

    `pods` and `revisions` also include those of its namespace that have no controller, which it may adopt.
    `revisions` also includes any ControllerRevision that already has the name that the next one would get.
    `now` is in seconds since 1970.
    """

    daemon_set: apps_pb2.DaemonSet
    nodes: tuple[core_pb2.Node, ...]
    pods: tuple[core_pb2.Pod, ...]
    revisions: tuple[apps_pb2.ControllerRevision, ...]
    now: float
    #: Whether pods can be created: its namespace exists and is not being deleted.
    namespace_active: bool = True


def decide(observed: ObservedDaemonSet) -> Decision:
    """Return one commit that adopts and releases objects, or creates pods, or deletes pods, and updates the
    status."""
    daemon_set = observed.daemon_set
    if daemon_set.metadata.HasField("deletion_timestamp") or not observed.namespace_active:
        return NOTHING_TO_DO
    # The cluster was restored from a backup, and the files that its pods use are not back yet.
    if backups.GATE in daemon_set.metadata.annotations:
        return wait_for_restore(daemon_set)
    selector = Selector.from_label_selector(daemon_set.spec.selector)
    own = claim_objects(daemon_set, selector, observed.pods)
    revisions = claim_objects(daemon_set, selector, observed.revisions)
    claiming = (*adopt_and_release(daemon_set, own), *adopt_and_release(daemon_set, revisions))
    if claiming:
        return Decision((operations.unchanged(daemon_set), *claiming))
    history = history_of(daemon_set, observed.revisions)
    # Another object has the name of the next revision.
    if history is None:
        return Decision((count_collision(daemon_set),))
    view = _view(observed, own.held, history)
    steps = next_steps(view)
    steps.delete[:0] = _stranded(observed, own.held)
    return _commit(view, history, steps, own.held)


def _view(observed: ObservedDaemonSet, held: Sequence[core_pb2.Pod], history: History) -> DaemonSetState:
    by_node: defaultdict[str, list[core_pb2.Pod]] = defaultdict(list)
    for pod in held:
        by_node[intended_node_of(pod)].append(pod)
    template = observed.daemon_set.spec.template
    return DaemonSetState(
        daemon_set=observed.daemon_set,
        nodes=[
            NodePods(node.metadata.name, suitability(template, node), tuple(by_node[node.metadata.name]))
            for node in sorted(observed.nodes, key=lambda node: node.metadata.name)
            if not node.metadata.HasField("deletion_timestamp")
        ],
        hash=history.newest.metadata.labels[HASH_LABEL],
        now=observed.now,
    )


def _stranded(observed: ObservedDaemonSet, held: Sequence[core_pb2.Pod]) -> list[core_pb2.Pod]:
    """Return the unscheduled pods whose node was deleted."""
    names = {node.metadata.name for node in observed.nodes}
    return [
        pod
        for pod in held
        if not pod.spec.node_name
        and intended_node_of(pod) not in ("", *names)
        and not pod.metadata.HasField("deletion_timestamp")
    ]


def _commit(
    view: DaemonSetState,
    history: History,
    steps: Steps,
    held: Sequence[core_pb2.Pod],
    *,
    most: int = BATCH_SIZE,
) -> Decision:
    """Return one commit with the changes and the new status. It creates at most `most` pods.

    A commit that creates pods must change the status (see the module's docstring). If the stored status is
    outdated and happens to equal the new one, the commit only corrects the status. If the apiserver refuses
    new pods, half as many are tried.
    """
    daemon_set = view.daemon_set
    creating = steps.create[:most]
    deleting = [] if creating else first_batch(steps.delete)
    names = {pod.metadata.name for pod in deleting}
    status = observed_status(view, creating=creating, deleting=names)
    if creating and status == daemon_set.status:
        status, creating = observed_status(view), []
    changes = [*history.changes]
    # The position of the first pod in the commit, which begins with an operation on the DaemonSet.
    first = 1 + len(changes)
    changes += (operations.create(new_pod(daemon_set, name, view.hash)) for name in creating)
    changes += (operations.delete_unchanged(pod) for pod in deleting)
    event_notes = pod_notes(daemon_set, first, created=len(creating), deleted=len(deleting))
    changes += _expired(history, view, held)
    if deleting:
        others = {pod.metadata.name: pod for pod in steps.depends_on if pod.metadata.name not in names}
        checked = islice(others.values(), MAX_CHECKS)
        changes += (operations.unchanged(pod) for pod in checked)
    decision = Decision(guarded(daemon_set, status, changes), event_notes, _requeue_after(view, steps))

    def if_refused(error: H9sError) -> Decision:
        fewer = _commit(view, history, steps, held, most=len(creating) // 2)
        if len(creating) > 1:
            return fewer
        note = failed_create(daemon_set, error, stable_message(error))
        return replace(fewer, event_notes=(note,), failure=error)

    return replace(decision, if_refused=if_refused) if creating else decision


def _expired(
    history: History, view: DaemonSetState, held: Sequence[core_pb2.Pod]
) -> tuple[api_pb2.Operation, ...]:
    """Return the deletions of the revisions beyond the history limit that no pod uses."""
    spec = view.daemon_set.spec
    hashes = {pod.metadata.labels.get(REVISION_LABEL) for pod in held}
    in_use = {
        each.metadata.name for each in history.revisions if each.metadata.labels.get(HASH_LABEL) in hashes
    }
    limit = spec.revision_history_limit if spec.HasField("revision_history_limit") else DEFAULT_HISTORY_LIMIT
    return history.expired(in_use, limit)


def _requeue_after(view: DaemonSetState, steps: Steps) -> float | None:
    active = [pod for node in view.nodes for pod in node.active]
    minimum = view.daemon_set.spec.min_ready_seconds
    return earliest(steps.requeue_after, seconds_until_next_available(active, minimum, view.now))
