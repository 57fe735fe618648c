"""Which of a StatefulSet's pods to create or delete now.

With podManagementPolicy OrderedReady, a pod is created when all pods before it are available, and deleted
when all pods after it are gone and all before it are available. With Parallel, pods are created and deleted
at once. With both, an update replaces pods from the last to the first, at most maxUnavailable at a time.

Unlike in Kubernetes, a broken pod does not block a later rollout. It is replaced when the update reaches
it, or at once if its revision is neither the current nor the new one, even while other pods wait for it.

The time to compute the steps grows with the number of existing pods, not with that of desired pods.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice
from operator import itemgetter

from h9s._pb import apps_pb2, core_pb2
from h9s.api.workloads import pods
from h9s.controllers.decision import BATCH_SIZE
from h9s.controllers.stateful_set.identity import ordinals, revision_of
from h9s.syntax import int_or_string


@dataclass(frozen=True)
class StatefulSetState:
    """A StatefulSet and all of its pods by ordinal.

    `current` and `update` are the names of the old and the new revision. `waiting` are the ordinals whose
    pods cannot be created now. `now` is in seconds since 1970.
    """

    stateful_set: apps_pb2.StatefulSet
    pods: Mapping[int, core_pb2.Pod]
    current: str
    update: str
    now: float
    waiting: frozenset[int] = frozenset()

    @property
    def is_ordered(self) -> bool:
        """Whether pods are created and deleted one after the other."""
        return self.stateful_set.spec.pod_management_policy != "Parallel"

    @property
    def is_rolling(self) -> bool:
        """Whether pods of old revisions are replaced automatically."""
        return self.stateful_set.spec.update_strategy.type != "OnDelete"

    @property
    def partition(self) -> int:
        """The first ordinal that is updated."""
        rolling = self.stateful_set.spec.update_strategy.rolling_update
        return ordinals(self.stateful_set).start + (rolling.partition if self.is_rolling else 0)

    def revision_for(self, ordinal: int) -> str:
        """Return the revision for a new pod with this ordinal."""
        return self.current if ordinal < self.partition else self.update

    def existing_pods(self, wanted: range) -> list[tuple[int, core_pb2.Pod]]:
        """Return the existing pods among the wanted ordinals, in order."""
        return sorted(
            ((ordinal, pod) for ordinal, pod in self.pods.items() if ordinal in wanted), key=itemgetter(0)
        )

    def is_available(self, pod: core_pb2.Pod | None) -> bool:
        """Return whether the pod exists, is not being deleted, and has been ready for `minReadySeconds`."""
        return (
            pod is not None
            and pods.is_active(pod)
            and pods.is_available(pod, self.stateful_set.spec.min_ready_seconds, self.now)
        )


@dataclass
class Steps:
    """Ordinals of pods to create, at most `BATCH_SIZE`; pods to delete; and whether the decision relies on
    the state of the other pods."""

    create: list[int] = field(default_factory=list)
    delete: list[core_pb2.Pod] = field(default_factory=list)
    depends_on_others: bool = False


def next_steps(view: StatefulSetState) -> Steps:
    """Return all steps that are possible now. With OrderedReady, at most one pod is created or scaled
    down."""
    steps = Steps(depends_on_others=view.is_ordered)
    wanted = ordinals(view.stateful_set)
    if _fill(view, wanted, steps):
        extra = sorted((ordinal for ordinal in view.pods if ordinal not in wanted), reverse=True)
        if _shrink(view, extra, steps):
            _update(view, wanted, steps)
            return steps
    # The order holds up the update. A broken pod that others wait for may still be replaced.
    if view.is_rolling and not steps.create and not steps.delete:
        _replace_broken(view, wanted, steps)
    return steps


def _fill(view: StatefulSetState, wanted: range, steps: Steps) -> bool:
    """Create missing pods and delete terminated ones. Returns whether to continue with scaling down."""
    if view.is_ordered:
        return _fill_first(view, wanted, steps)
    missing = (ordinal for ordinal in wanted if ordinal not in view.pods and ordinal not in view.waiting)
    steps.create.extend(islice(missing, BATCH_SIZE))
    steps.delete.extend(pod for _, pod in view.existing_pods(wanted) if _has_ended(pod))
    return True


def _fill_first(view: StatefulSetState, wanted: range, steps: Steps) -> bool:
    """Do what `_fill` does, but only for the first pod that is not available."""
    for ordinal in wanted:
        pod = view.pods.get(ordinal)
        if view.is_available(pod):
            continue
        if pod is None:
            if ordinal not in view.waiting:
                steps.create.append(ordinal)
        elif _has_ended(pod):
            steps.delete.append(pod)
        return False
    return True


def _shrink(view: StatefulSetState, extra: Sequence[int], steps: Steps) -> bool:
    """Delete pods beyond the desired ones, the last first. Returns whether to continue with the update."""
    if not view.is_ordered:
        removed = (view.pods[ordinal] for ordinal in extra)
        steps.delete.extend(pod for pod in removed if not _is_terminating(pod))
        return True
    if not extra:
        return True
    last = view.pods[extra[0]]
    # If the last pod is unavailable, it is deleted only while all other extra pods are available.
    others_are_available = all(view.is_available(view.pods[ordinal]) for ordinal in extra[1:])
    if not _is_terminating(last) and (view.is_available(last) or others_are_available):
        steps.delete.append(last)
    return False


def _update(view: StatefulSetState, wanted: range, steps: Steps) -> None:
    """Delete pods of old revisions so that they are created again, the last first, within maxUnavailable."""
    if not view.is_rolling:
        return
    replaced = _replace_broken(view, wanted, steps)
    existing = view.existing_pods(wanted)
    unavailable = len(wanted) - sum(view.is_available(pod) for _, pod in existing)
    budget = _max_unavailable(view, len(wanted)) - unavailable
    for ordinal, pod in reversed(existing):
        if budget <= 0 or ordinal < view.partition:
            break
        if revision_of(pod) == view.update or ordinal in replaced:
            continue
        if view.is_available(pod):
            steps.delete.append(pod)
            steps.depends_on_others = True
            budget -= 1


def _replace_broken(view: StatefulSetState, wanted: range, steps: Steps) -> set[int]:
    """Delete unavailable pods of old revisions, without breaking the order of the update: those of an
    abandoned rollout, and those after which all pods are updated and available. Returns their ordinals."""
    replaced: set[int] = set()
    all_after_are_updated = True
    for ordinal, pod in reversed(view.existing_pods(wanted)):
        is_available = view.is_available(pod)
        if not is_available and not _is_terminating(pod) and not pods.is_terminal(pod):
            is_abandoned = revision_of(pod) not in (view.current, view.update)
            is_next = all_after_are_updated or not view.is_ordered
            is_outdated = revision_of(pod) != view.update and ordinal >= view.partition
            if is_abandoned or (is_outdated and is_next):
                steps.delete.append(pod)
                replaced.add(ordinal)
        all_after_are_updated &= is_available and revision_of(pod) == view.update
    if replaced:
        steps.depends_on_others = True
    return replaced


def _max_unavailable(view: StatefulSetState, replicas: int) -> int:
    rolling = view.stateful_set.spec.update_strategy.rolling_update
    if rolling.max_unavailable.WhichOneof("value") is None:
        return 1
    return max(1, int_or_string.resolve(rolling.max_unavailable, replicas, round_up=False))


def _has_ended(pod: core_pb2.Pod) -> bool:
    """Return whether the pod has terminated and must be deleted."""
    return pods.is_terminal(pod) and not _is_terminating(pod)


def _is_terminating(pod: core_pb2.Pod) -> bool:
    return pod.metadata.HasField("deletion_timestamp")
