"""Which pods of a DaemonSet to create or delete now.

A node gets a pod when it has none, not even a terminating one. An update without surge deletes old pods
within maxUnavailable. An update with surge creates the new pod first, and deletes the old one when the new
one is available. Unavailable old pods are replaced at once.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from h9s._pb import apps_pb2, core_pb2
from h9s.api.workloads import pods
from h9s.api.workloads.pod_templates import REVISION_LABEL
from h9s.controllers.daemon_set.nodes import NodeSuitability
from h9s.syntax import int_or_string

#: The minimum age at which a terminated pod is replaced, so that a pod that fails at once does not cause a
#: busy loop.
ENDED_SECONDS = 5.0


@dataclass(frozen=True)
class NodePods:
    """A node and all pods of the DaemonSet for it."""

    name: str
    suitability: NodeSuitability
    pods: tuple[core_pb2.Pod, ...]

    @property
    def active(self) -> list[core_pb2.Pod]:
        """Pods that are pending or running, and not being deleted; oldest first."""
        found = filter(pods.is_active, self.pods)
        return sorted(found, key=lambda pod: (pod.metadata.creation_timestamp.seconds, pod.metadata.name))


@dataclass(frozen=True)
class DaemonSetState:
    """A DaemonSet and all nodes. `hash` is that of its current template, and `now` is in seconds since
    1970."""

    daemon_set: apps_pb2.DaemonSet
    nodes: Sequence[NodePods]
    hash: str
    now: float

    def is_available(self, pod: core_pb2.Pod) -> bool:
        """Return whether the pod is not being deleted and has been ready for `minReadySeconds`."""
        return pods.is_active(pod) and pods.is_available(
            pod, self.daemon_set.spec.min_ready_seconds, self.now
        )

    def is_updated(self, pod: core_pb2.Pod) -> bool:
        """Return whether the pod was created from the current template."""
        return pod.metadata.labels.get(REVISION_LABEL) == self.hash

    def serves(self, node: NodePods) -> bool:
        """Return whether a pod on the node is available."""
        return any(map(self.is_available, node.pods))


@dataclass
class Steps:
    """The names of nodes to create pods on, and the pods to delete. `depends_on` are the pods whose state the
    deletions rely on."""

    create: list[str] = field(default_factory=list)
    delete: list[core_pb2.Pod] = field(default_factory=list)
    depends_on: list[core_pb2.Pod] = field(default_factory=list)
    requeue_after: float | None = None


def next_steps(view: DaemonSetState) -> Steps:
    """Return all steps that are possible now."""
    steps = Steps()
    surge, unavailable = _limits(view)
    for node in view.nodes:
        _clean_up(view, node, steps, may_surge=bool(surge))
        if node.suitability.should_run and not node.pods:
            steps.create.append(node.name)
    if view.daemon_set.spec.update_strategy.type != "OnDelete":
        wanted = [node for node in view.nodes if node.suitability.should_run]
        if surge:
            _surge(view, wanted, steps, surge)
        else:
            _replace(view, wanted, steps, unavailable)
    return steps


def _clean_up(view: DaemonSetState, node: NodePods, steps: Steps, *, may_surge: bool) -> None:
    """Delete terminated pods, pods that may not stay on the node, and surplus pods."""
    for pod in node.pods:
        if pods.is_terminal(pod) and not pod.metadata.HasField("deletion_timestamp"):
            wait = pod.metadata.creation_timestamp.seconds + ENDED_SECONDS - view.now
            if wait <= 0:
                steps.delete.append(pod)
            else:
                steps.requeue_after = min(wait, steps.requeue_after or wait)
    if not node.suitability.may_stay:
        steps.delete.extend(node.active)
    elif len(node.active) > 1:
        steps.delete.extend(_surplus(view, node, may_surge=may_surge))
        steps.depends_on.extend(node.active)


def _surplus(view: DaemonSetState, node: NodePods, *, may_surge: bool) -> list[core_pb2.Pod]:
    """Return all pods but the best one. Available pods are better than others, then updated ones, then older
    ones. With surge, an updated pod that is not available yet also stays, beside an available old one."""
    best, *others = sorted(
        node.active, key=lambda pod: (not view.is_available(pod), not view.is_updated(pod))
    )
    if not may_surge or view.is_updated(best) or not view.is_available(best):
        return others
    successor = next(filter(view.is_updated, others), None)
    return [pod for pod in others if pod is not successor]


def _replace(view: DaemonSetState, wanted: Sequence[NodePods], steps: Steps, max_unavailable: int) -> None:
    """Delete old pods within maxUnavailable, so that they are created again."""
    serving = [node for node in wanted if view.serves(node)]
    budget = max_unavailable - (len(wanted) - len(serving))
    for node in wanted:
        if len(node.active) != 1 or view.is_updated(node.active[0]):
            continue
        (pod,) = node.active
        if not view.is_available(pod):
            steps.delete.append(pod)
        elif budget > 0:
            steps.delete.append(pod)
            budget -= 1
            # The budget holds only while the pods that it has counted stay available.
            steps.depends_on.extend(pod for other in serving for pod in other.active)


def _surge(view: DaemonSetState, wanted: Sequence[NodePods], steps: Steps, max_surge: int) -> None:
    """Create new pods beside old ones, within maxSurge."""
    budget = max_surge - sum(len(node.pods) > 1 for node in wanted)
    for node in wanted:
        # A terminating pod still counts toward the surge.
        if len(node.pods) != 1 or len(node.active) != 1 or view.is_updated(node.active[0]):
            continue
        if not view.is_available(node.active[0]):
            steps.create.append(node.name)
        elif budget > 0:
            steps.create.append(node.name)
            budget -= 1


def _limits(view: DaemonSetState) -> tuple[int, int]:
    """Return maxSurge and maxUnavailable in nodes. At least one of them is more than 0."""
    rolling = view.daemon_set.spec.update_strategy.rolling_update
    total = sum(node.suitability.should_run for node in view.nodes)
    surge = int_or_string.resolve(rolling.max_surge, total, round_up=True)
    if rolling.max_unavailable.WhichOneof("value") is None:
        return surge, 1
    unavailable = int_or_string.resolve(rolling.max_unavailable, total, round_up=True)
    return surge, unavailable if surge else max(1, unavailable)
