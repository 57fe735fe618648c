"""The watches and views of the controllers of ReplicaSets and ReplicationControllers."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import ClassVar, Generic

from h9s._pb import apps_pb2, core_pb2
from h9s.api import conditions
from h9s.api.objects import controller_of
from h9s.client.informer import Key, key_of
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Watch, keys_of_old_and_new
from h9s.controllers.decision import NOTHING_TO_DO, Decision, earliest
from h9s.controllers.deployment.rollout import is_recreated
from h9s.controllers.ending_pods import affected_pods, awaited_until, is_ending, is_guarded_by_volume
from h9s.controllers.replica_set.decide import FAILURE, ObservedReplicaSet, R, decide
from h9s.controllers.workloads import WorkloadController

#: How long to wait between two updates of a ReplicaSet's status, in seconds per pod. A decision takes time
#: for each pod, so with thousands of pods it must not follow the change of every one. Pods are created and
#: deleted without this wait.
_STATUS_INTERVAL_PER_POD = 0.001
#: The longest such wait with up to `_MANY_PODS` pods, in seconds.
_MAX_STATUS_INTERVAL = 0.5
#: Beyond this number of pods the longest wait grows in proportion, or decisions would take all the time.
_MANY_PODS = 1000


class PodReplicasController(WorkloadController, Generic[R]):
    """The base of the controllers of ReplicaSets and ReplicationControllers. Its keys are those of the
    objects of one kind."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        #: When the status of each object was last written, in monotonic seconds.
        self._written: dict[Key, float] = {}

    def watches(self) -> Sequence[Watch[Key]]:
        return (
            Watch(self._workloads, _keys_of_replica_set),
            Watch(self._cluster.pods, keys_of_old_and_new(self._keys_of_part)),
            *self._watch_obstacles(_is_short),
        )

    async def decide(self, key: Key) -> Decision:
        replica_set = self._workloads.get(*key)
        if replica_set is None:
            self._written.pop(key, None)
            return NOTHING_TO_DO
        delay = self._status_delay(key, replica_set)
        if delay > 0:
            return Decision(requeue_after=delay)
        members = self._cluster.pods_by_controller.candidates(replica_set)
        is_active = self._cluster.is_active_namespace(key[0])
        now = self._clock.wall()
        waits = [until - now for until in self._ending(replica_set) if until > now]
        decision = decide(ObservedReplicaSet(replica_set, members, now, is_active, len(waits)))
        if (wait := min(waits, default=math.inf)) < math.inf:
            decision = replace(decision, requeue_after=earliest(decision.requeue_after, wait))
        if decision.operations:
            self._written[key] = self._clock.monotonic()
        return decision

    def _ending(self, _replica_set: R, /) -> list[float]:
        """Return one deadline, in seconds since 1970, for each deleted pod that has to end before it is
        replaced. After its deadline, a pod is no longer waited for."""
        return []

    def _status_delay(self, key: Key, replica_set: R) -> float:
        """Return for how many seconds to delay the update of the status, or 0 if pods may have to be created
        or deleted."""
        count = self._cluster.pods_by_controller.count(replica_set.metadata.uid)
        if count != replica_set.spec.replicas or count != replica_set.status.replicas:
            return 0.0
        if replica_set.status.observed_generation != replica_set.metadata.generation:
            return 0.0
        interval = min(count * _STATUS_INTERVAL_PER_POD, _MAX_STATUS_INTERVAL * max(1, count / _MANY_PODS))
        return self._written.get(key, -interval) + interval - self._clock.monotonic()


class ReplicaSetController(PodReplicasController[apps_pb2.ReplicaSet]):
    """Keeps the wanted number of pods for each ReplicaSet. Its keys are those of ReplicaSets.

    With the strategy Recreate, a deleted pod is replaced only when it has ended, unlike in Kubernetes: people
    choose that strategy so that two pods never use the same files. A lost node is not waited for. Nor is a
    pod whose replicated volume holds its replacement back anyway (`is_guarded_by_volume`).
    """

    name: ClassVar[str] = "replicaset"
    events_on = apps_pb2.ReplicaSet

    def watches(self) -> Sequence[Watch[Key]]:
        return (*super().watches(), Watch(self._cluster.nodes, self._keys_of_lost_node))

    def _ending(self, replica_set: apps_pb2.ReplicaSet, /) -> list[float]:
        cluster, owner = self._cluster, controller_of(replica_set)
        if owner is None or owner.kind != "Deployment":
            return []
        deployment = cluster.deployments.get(replica_set.metadata.namespace, owner.name)
        if deployment is None or not is_recreated(deployment):
            return []
        members = cluster.pods_by_controller.get(replica_set.metadata.uid)
        awaited = [pod for pod in members if is_ending(pod) and not is_guarded_by_volume(cluster, pod)]
        return [awaited_until(cluster, pod) for pod in awaited]

    def _keys_of_lost_node(self, old: core_pb2.Node | None, new: core_pb2.Node | None) -> Iterable[Key]:
        return [key for pod in affected_pods(self._cluster, old, new) for key in self._keys_of_part(pod)]


class ReplicationControllerController(PodReplicasController[apps_pb2.ReplicationController]):
    """Keeps the wanted number of pods for each ReplicationController. Its keys are those of
    ReplicationControllers."""

    name: ClassVar[str] = "replicationcontroller"
    events_on = apps_pb2.ReplicationController


def _is_short(replica_set: apps_pb2.ReplicaSet | apps_pb2.ReplicationController) -> bool:
    """Return whether the ReplicaSet has fewer pods than it should."""
    return replica_set.status.replicas < replica_set.spec.replicas


def _keys_of_replica_set(old: R | None, new: R | None) -> Iterable[Key]:
    """Return the key of a ReplicaSet that has changed, unless the change is a new message in its `FAILURE`
    condition.

    A webhook may refuse each pod with different words. That must not start the next attempt before its
    backoff has passed.
    """
    if old is not None and new is not None and old.spec == new.spec and old.metadata.uid == new.metadata.uid:
        before, after = (conditions.get(each.status.conditions, FAILURE) for each in (old, new))
        if before is not None and after is not None and before.message != after.message:
            return ()
    return [key_of(each) for each in (old, new) if each is not None]
