"""What would go wrong only later: at a CronJob's next run, or when a running pod is replaced."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from h9s._pb.api_pb2 import ObjectKey
from h9s._pb.batch_pb2 import CronJob
from h9s._pb.core_pb2 import Pod
from h9s._pb.plans_pb2 import PlanFinding
from h9s.api import pods
from h9s.client import operations
from h9s.controllers.adoption import pod_for
from h9s.errors import H9sError
from h9s.placement.state import SCHEDULER_NAMES
from h9s.planning.cluster_copy import ClusterCopy
from h9s.planning.nodes import Nodes
from h9s.planning.workloads import Workloads
from h9s.presentation.plans import DEGRADED


class LaterPods:
    """Tells what has become worse since it was made. Looks at the running pods of these namespaces only."""

    def __init__(
        self, cluster_copy: ClusterCopy, nodes: Nodes, workloads: Workloads, namespaces: Iterable[str] = ()
    ) -> None:
        self._copy, self._nodes, self._workloads = cluster_copy, nodes, workloads
        self._namespaces = sorted(namespaces)
        #: By a CronJob's uid and generation.
        self._admitted: dict[tuple[str, int], Pod] = {}
        self._known = {key for key, _ in self._troubles()}

    def findings(self) -> Iterable[PlanFinding]:
        """At most one for each workload."""
        return {key: each for key, each in self._troubles() if key not in self._known}.values()

    def _troubles(self) -> Iterator[tuple[object, PlanFinding]]:
        cluster = self._copy.cluster
        for pod in (pod for name in self._namespaces for pod in cluster.pods_by_namespace.get(name)):
            why, advice = (
                self._nodes.obstacle(pod) if pods.is_ready(pod) and pods.is_active(pod) else ("", "")
            )
            if why:
                workload = self._workloads.of(pod)
                yield workload, _finding(workload.key(), "could not start again", "CannotStart", why, advice)
        for each in cluster.cache.of(CronJob).items():
            # A run that is under way has a finding of its own, and holds the room of the next.
            if not (each.spec.suspend or each.status.active) and (cause := self._next_run(each))[1]:
                found = _finding(operations.key_of(each), "misses its next run", *cause)
                yield (each.metadata.uid, each.metadata.generation), found

    def _next_run(self, cron_job: CronJob) -> tuple[str, str, str]:
        """The reason, the message and the advice. Without a message, nothing is known to be in the way."""
        key = cron_job.metadata.uid, cron_job.metadata.generation
        if key not in self._admitted:
            try:
                self._admitted[key] = self._copy.admitted(
                    pod_for(cron_job, cron_job.spec.job_template.spec.template)
                )
            except H9sError as error:
                return "Refused", error.message, ""
        spec = (pod := self._admitted[key]).spec
        if spec.scheduler_name not in SCHEDULER_NAMES:
            return "", "", ""
        for volume in spec.volumes:
            # Its claim is made with the pod.
            volume.ClearField("ephemeral")
        node = spec.node_name or self._copy.scheduling.try_pod(pod)
        if not isinstance(node, str):
            may_preempt = spec.priority > 0 and "Insufficient" in node.summary()
            return ("", "", "") if may_preempt else self._workloads.misfit(pod)
        if node not in self._nodes.ready:
            return "CannotStart", f"its pod is bound to {node}, which is not ready", ""
        return "CannotStart", *self._nodes.obstacle(pod)


def _finding(key: ObjectKey, what: str, reason: str, why: str, advice: str) -> PlanFinding:
    return PlanFinding(severity=DEGRADED, reason=reason, object=key, message=f"{what}: {why}", advice=advice)
