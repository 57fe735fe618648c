"""Writes the status of PodDisruptionBudgets: how many pods may be evicted now.

An eviction lowers `disruptionsAllowed` itself, in the transaction that deletes the pod. A status that was
computed before that eviction fails to be written, so no disruption is allowed twice.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, NamedTuple

from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb import core_pb2, meta_pb2, policy_pb2
from h9s.api import conditions
from h9s.api.labels import Selector
from h9s.api.objects import eventual_controller_of
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.client.informer import Key, key_of
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller, Watch, keys_of_old_and_new, watch_own
from h9s.controllers.decision import NOTHING_TO_DO, Decision, EventNote
from h9s.errors import InvalidError
from h9s.syntax import int_or_string

_MAX_INT32 = 2**31 - 1
ALLOWED = "DisruptionAllowed"


class Scale(NamedTuple):
    """The desired number of pods of a workload. `uid` is that of the top-level owner: of a Deployment, not of
    its ReplicaSets."""

    uid: str
    replicas: int


@dataclass(frozen=True)
class ObservedDisruption:
    """A budget, the pods that it protects, and the scale of their workloads by the uid of the pods'
    controller. Controllers that cannot be scaled are missing in `scales`. `now` is in seconds since 1970."""

    budget: policy_pb2.PodDisruptionBudget
    pods: tuple[core_pb2.Pod, ...]
    scales: Mapping[str, Scale]
    now: float


def decide(observed: ObservedDisruption) -> Decision:
    """Update the status if it is wrong."""
    budget = observed.budget
    if budget.metadata.HasField("deletion_timestamp"):
        return NOTHING_TO_DO
    updated = copy.deepcopy(budget)
    now = Timestamp(seconds=int(observed.now))
    event_notes: tuple[EventNote, ...] = ()
    try:
        _fill(updated.status, observed, now)
    except InvalidError as error:
        updated.status.disruptions_allowed = 0
        failed = meta_pb2.Condition(type=ALLOWED, status="False", reason="SyncFailed", message=error.message)
        conditions.set_condition(updated.status.conditions, failed, now)
        event_notes = (EventNote(budget, "Warning", "CalculateExpectedPodCountFailed", error.message),)
    updated.status.observed_generation = budget.metadata.generation
    if updated.status == budget.status:
        return NOTHING_TO_DO
    return Decision((operations.update_status(updated),), event_notes)


def _fill(status: policy_pb2.PodDisruptionBudgetStatus, observed: ObservedDisruption, now: Timestamp) -> None:
    expected, desired = _expected_and_desired(observed)
    healthy = sum(
        pods.is_ready(pod) and not pod.metadata.HasField("deletion_timestamp") for pod in observed.pods
    )
    allowed = max(0, healthy - desired) if expected > 0 else 0
    status.expected_pods = min(expected, _MAX_INT32)
    status.desired_healthy = min(desired, _MAX_INT32)
    status.current_healthy, status.disruptions_allowed = healthy, allowed
    condition = meta_pb2.Condition(
        type=ALLOWED,
        status="True" if allowed else "False",
        reason="SufficientPods" if allowed else "InsufficientPods",
        observed_generation=observed.budget.metadata.generation,
    )
    conditions.set_condition(status.conditions, condition, now)


def _expected_and_desired(observed: ObservedDisruption) -> tuple[int, int]:
    """Return how many pods are expected, and how many of them must be healthy. Raises InvalidError."""
    spec = observed.budget.spec
    if spec.max_unavailable.WhichOneof("value") is not None:
        expected = _expected(observed)
        unavailable = int_or_string.resolve(spec.max_unavailable, expected, round_up=True)
        return expected, max(0, expected - unavailable)
    # A string is a percentage.
    if spec.min_available.WhichOneof("value") == "string_value":
        expected = _expected(observed)
        return expected, int_or_string.resolve(spec.min_available, expected, round_up=True)
    # A budget that sets neither field keeps one pod healthy.
    wanted = spec.min_available.int_value if spec.min_available.WhichOneof("value") else 1
    return len(observed.pods), wanted


def _expected(observed: ObservedDisruption) -> int:
    """Return the sum of the replicas of the pods' workloads. Pods without a controller do not count.

    The replacement of a moving pod counts for the controller that will take it over.
    """
    controllers = {}
    for pod in observed.pods:
        controller = eventual_controller_of(pod)
        if controller is not None:
            controllers[controller.uid] = controller
    for uid, controller in controllers.items():
        if uid not in observed.scales:
            raise InvalidError(
                f"{controller.kind} {controller.name} does not implement the scale subresource:"
                " its pods can only be protected by minAvailable as a number"
            )
    # The set counts a Deployment once, even if its pods belong to several ReplicaSets.
    return sum(scale.replicas for scale in {observed.scales[uid] for uid in controllers})


class DisruptionController(Controller[Key]):
    """Keeps the status of PodDisruptionBudgets current. Its keys are those of the budgets."""

    name: ClassVar[str] = "disruption"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        #: The selectors of the budgets, by namespace and budget. Every change of a pod is compared with them.
        #: A budget without a selector selects nothing, and is left out.
        self._selectors: dict[str, dict[Key, Selector]] = {}
        cluster.disruption_budgets.add_handler(self._update_selectors)

    def watches(self) -> Sequence[Watch[Key]]:
        cluster = self._cluster
        return (
            watch_own(cluster.disruption_budgets),
            Watch(cluster.pods, keys_of_old_and_new(self._keys_of_pod)),
            *(Watch(collection, self._keys_of_scale) for collection in cluster.scalable.values()),
        )

    async def decide(self, key: Key) -> Decision:
        budget = self._cluster.disruption_budgets.get(*key)
        if budget is None:
            return NOTHING_TO_DO
        namespace, _ = key
        candidates = self._cluster.candidates(namespace, budget.spec.selector.match_labels)
        selector = self._selectors.get(namespace, {}).get(key)
        protected = (
            ()
            if selector is None
            else tuple(pod for pod in candidates if selector.matches(pod.metadata.labels))
        )
        scales = {
            controller.uid: scale
            for pod in protected
            if (controller := eventual_controller_of(pod)) is not None
            and (scale := self._scale(namespace, controller)) is not None
        }
        return decide(ObservedDisruption(budget, protected, scales, self._clock.wall()))

    def _scale(
        self, namespace: str, controller: meta_pb2.OwnerReference, visited: frozenset[str] = frozenset()
    ) -> Scale | None:
        """Return the scale of the controller's top-level owner. `visited` has the uids of the owners seen so
        far, so that objects that control each other cause no endless recursion."""
        if controller.uid in visited:
            return None
        collection = self._cluster.scalable.get(controller.kind)
        found = collection.get(namespace, controller.name) if collection is not None else None
        if found is None or found.metadata.uid != controller.uid:
            return None
        above = eventual_controller_of(found)
        scale = self._scale(namespace, above, visited | {controller.uid}) if above is not None else None
        return scale or Scale(controller.uid, found.spec.replicas)

    def _keys_of_pod(self, pod: core_pb2.Pod) -> Iterable[Key]:
        selectors = self._selectors.get(pod.metadata.namespace, {})
        labels = dict(pod.metadata.labels) if selectors else {}
        return [key for key, selector in selectors.items() if selector.matches(labels)]

    def _update_selectors(
        self, old: policy_pb2.PodDisruptionBudget | None, new: policy_pb2.PodDisruptionBudget | None
    ) -> None:
        """Replace the selector of a budget that has changed in `_selectors`."""
        if old is not None and (known := self._selectors.get(old.metadata.namespace)):
            known.pop(key_of(old), None)
            if not known:
                del self._selectors[old.metadata.namespace]
        if new is not None and new.spec.HasField("selector"):
            selector = Selector.from_label_selector(new.spec.selector)
            self._selectors.setdefault(new.metadata.namespace, {})[key_of(new)] = selector

    def _keys_of_scale(self, old: Any, new: Any) -> Iterable[Key]:
        """Yield all budgets of the namespace of a workload that is created, deleted or scaled."""
        if old is not None and new is not None and old.spec.replicas == new.spec.replicas:
            return
        namespace = (old if new is None else new).metadata.namespace
        for budget in self._cluster.disruption_budgets_by_namespace.get(namespace):
            yield key_of(budget)
