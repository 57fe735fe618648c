"""The watches and views of the Job controller."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import ClassVar

from h9s._pb import batch_pb2, core_pb2
from h9s.api.labels import Selector
from h9s.api.objects import controller_of
from h9s.client.informer import Index, Key
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Watch, keys_of_old_and_new, watch_own
from h9s.controllers.decision import NOTHING_TO_DO, Decision
from h9s.controllers.job.decide import ObservedJob, decide, release_pods
from h9s.controllers.job.job_spec import is_finished, is_tracked, job_key_of, parallelism, selector_of
from h9s.controllers.stacks import holds
from h9s.controllers.workloads import WorkloadController


class JobController(WorkloadController):
    """Runs the pods of Jobs, and counts them. Its keys are those of Jobs, existing or deleted.

    A pod is *tracked* while it has the finalizer that keeps it until it is counted. A key with an empty name
    stands for the tracked pods of a namespace that have no Job.
    """

    name: ClassVar[str] = "job"
    events_on = batch_pb2.Job

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._tracked = Index(cluster.pods, _key_if_tracked)

    def watches(self) -> Sequence[Watch[Key]]:
        return (
            watch_own(self._cluster.jobs),
            Watch(self._cluster.pods, keys_of_old_and_new(self._keys_of_pod)),
            # Try again to create refused pods when a quota may admit more, or a service account is new.
            *self._watch_obstacles(_is_short),
            *holds.watches(self._cluster, self._cluster.jobs_by_stack),
        )

    async def decide(self, key: Key) -> Decision:
        cluster = self._cluster
        namespace, _ = key
        job = cluster.jobs.get(*key)
        uid = job.metadata.uid if job is not None else ""
        # These pods have the tracking finalizer, but their Job is gone, or another one has its name now.
        strays = [pod for pod in self._tracked.get(key) if _controller_uid(pod) != uid]
        if job is None or strays:
            return release_pods(strays)
        # A task of an update must not write before its checkpoint is taken, or its data is back.
        has_begun = job.status.HasField("start_time") or job.metadata.HasField("deletion_timestamp")
        if not has_begun and holds.of_workload(cluster, job) is not None:
            return NOTHING_TO_DO
        return decide(
            ObservedJob(
                job=job,
                pods=cluster.pods_by_controller.candidates(job),
                now=self._clock.wall(),
                namespace_active=cluster.is_active_namespace(namespace),
            )
        )

    def _selector(self, workload: batch_pb2.Job) -> Selector:
        return selector_of(workload)

    def _keys_of_pod(self, pod: core_pb2.Pod) -> Iterable[Key]:
        key = job_key_of(pod)
        if key is not None:
            yield key
        if controller_of(pod) is None:
            # These are the Jobs that may adopt the pod.
            yield from self._keys_of_part(pod)


def _key_if_tracked(pod: core_pb2.Pod) -> Iterable[Key]:
    key = job_key_of(pod) if is_tracked(pod) else None
    return (key,) if key is not None else ()


def _controller_uid(pod: core_pb2.Pod) -> str:
    """Return the uid of the pod's controller. Without one, return "none", which equals neither a uid nor the
    "" that stands for a missing Job."""
    controller = controller_of(pod)
    return controller.uid if controller is not None else "none"


def _is_short(job: batch_pb2.Job) -> bool:
    """Return whether an unfinished Job has fewer active pods than its parallelism allows."""
    return not is_finished(job) and job.status.active < parallelism(job)
