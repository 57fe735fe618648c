"""The watches and views of the autoscaler, which decides at a regular interval. The usage of pods comes from
the howbelets, a custom target from an apiserver, and everything else from the cache."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import ClassVar

from h9s._pb import autoscaling_pb2, core_pb2
from h9s.client.informer import Key, key_of
from h9s.controllers.autoscaler.behavior import History
from h9s.controllers.autoscaler.decide import ObservedAutoscaler, decide
from h9s.controllers.autoscaler.targets import Target, pod_selector, read_custom_target
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller, Watch
from h9s.controllers.decision import NOTHING_TO_DO, Decision
from h9s.errors import InvalidError, NotFoundError

DEFAULT_INTERVAL_SECONDS = 15.0


class AutoscalerController(Controller[Key]):
    """Scales workloads by the usage of their pods. Its keys are those of HorizontalPodAutoscalers."""

    name: ClassVar[str] = "horizontalpodautoscaler"
    events_on = autoscaling_pb2.HorizontalPodAutoscaler

    def __init__(self, cluster: Cluster, *, interval_seconds: float = DEFAULT_INTERVAL_SECONDS) -> None:
        super().__init__(cluster)
        self._interval_seconds = interval_seconds
        #: The history of each autoscaler, by its uid.
        self._histories: dict[str, History] = {}

    def watches(self) -> Sequence[Watch[Key]]:
        return (Watch(self._cluster.autoscalers, self._keys),)

    def initial_keys(self) -> Iterable[Key]:
        """Drop the histories: they are from an earlier time as the leader."""
        self._histories.clear()
        return ()

    async def decide(self, key: Key) -> Decision:
        autoscaler = self._cluster.autoscalers.get(*key)
        if autoscaler is None or autoscaler.metadata.HasField("deletion_timestamp"):
            return NOTHING_TO_DO
        usage = await self._client.usage(autoscaler.metadata.namespace)
        # The cache may have changed during that call.
        autoscaler = self._cluster.autoscalers.get(*key)
        if autoscaler is None:
            return NOTHING_TO_DO
        target, problem = None, ""
        try:
            target = await self._target(autoscaler)
        except (InvalidError, NotFoundError) as error:
            problem = error.message
        uid = autoscaler.metadata.uid
        decision, self._histories[uid] = decide(
            ObservedAutoscaler(
                autoscaler=autoscaler,
                target=target,
                pods=self._pods(target, key[0]) if target is not None else (),
                usages={pod.uid: pod for pod in usage.pods},
                history=self._histories.get(uid, History()),
                now=self._clock.wall(),
                target_problem=problem,
            )
        )
        return Decision(decision.operations, decision.event_notes, self._interval_seconds)

    async def _target(self, autoscaler: autoscaling_pb2.HorizontalPodAutoscaler) -> Target | None:
        """Return the object that the autoscaler scales, or None if a built-in one does not exist or its kind
        cannot be scaled. For a custom kind, raises as `read_custom_target` does."""
        reference = autoscaler.spec.scale_target_ref
        custom = self._cluster.custom_kinds.by_name(reference.api_version.rpartition("/")[0], reference.kind)
        if custom is not None:
            return await read_custom_target(self._client, custom, autoscaler)
        collection = self._cluster.scalable.get(reference.kind)
        found: Target | None = (
            collection.get(autoscaler.metadata.namespace, reference.name) if collection is not None else None
        )
        return found

    def _pods(self, target: Target, namespace: str) -> tuple[core_pb2.Pod, ...]:
        selector = pod_selector(target)
        return tuple(
            pod
            for pod in self._cluster.pods_by_namespace.get(namespace)
            if selector.matches(pod.metadata.labels)
        )

    def _keys(
        self,
        old: autoscaling_pb2.HorizontalPodAutoscaler | None,
        new: autoscaling_pb2.HorizontalPodAutoscaler | None,
    ) -> Sequence[Key]:
        """Return the key of an autoscaler that is new or whose spec has changed, and drop the history of a
        deleted one. A status update returns no key: the next decision must wait for the interval."""
        if new is None:
            if old is not None:
                self._histories.pop(old.metadata.uid, None)
            return ()
        return () if old is not None and old.spec == new.spec else (key_of(new),)
