"""What would go wrong only later: at a CronJob's next run, or when a running pod is replaced."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from h9s._pb.batch_pb2 import CronJob
from h9s._pb.core_pb2 import Pod
from h9s._pb.plans_pb2 import PlanFinding
from h9s.api.workloads import pods
from h9s.controllers.adoption import pod_for
from h9s.diagnosis.verdict import Verdict
from h9s.errors import H9sError
from h9s.placement.state import SCHEDULER_NAMES
from h9s.planning.cluster_copy import ClusterCopy
from h9s.planning.findings import finding
from h9s.planning.nodes import Nodes
from h9s.planning.workloads import Workloads


class LaterPods:
    """Finds the problems of future pods that have arisen since this object was created. Of running pods, it
    checks only those of the given namespaces."""

    def __init__(
        self, cluster_copy: ClusterCopy, nodes: Nodes, workloads: Workloads, namespaces: Iterable[str] = ()
    ) -> None:
        self._copy, self._nodes, self._workloads = cluster_copy, nodes, workloads
        self._namespaces = sorted(namespaces)
        #: The pod of each CronJob after admission, by the CronJob's uid and generation.
        self._admitted: dict[tuple[str, int], Pod] = {}
        #: The keys of the problems that exist already, and are not reported.
        self._known = {key for key, _ in self._troubles()}

    def findings(self) -> Iterable[PlanFinding]:
        """Return the new troubles, at most one for each workload."""
        return {key: each for key, each in self._troubles() if key not in self._known}.values()

    def _troubles(self) -> Iterator[tuple[object, PlanFinding]]:
        """Yield pairs of a key and a problem. The key identifies the problem: it is the workload, or a
        CronJob's uid and generation."""
        cluster = self._copy.cluster
        for pod in (pod for name in self._namespaces for pod in cluster.pods_by_namespace.get(name)):
            why, advice = (
                self._nodes.obstacle(pod) if pods.is_ready(pod) and pods.is_active(pod) else ("", "")
            )
            if why:
                workload = self._workloads.of(pod)
                verdict = Verdict("warning", "CannotStart", f"could not start again: {why}", advice)
                yield workload, finding(workload.key(), verdict)
        for each in cluster.cache.of(CronJob).items():
            # A run that is under way has a finding of its own, and holds the room of the next.
            if each.spec.suspend or each.status.active:
                continue
            run = None
            with self._copy.tolerating(each):
                run = self._next_run(each)
            if run:
                found = finding(each, run._replace(cause=f"would miss its next run: {run.cause}"))
                yield (each.metadata.uid, each.metadata.generation), found

    def _next_run(self, cron_job: CronJob) -> Verdict | None:
        """Return what is in the way of the CronJob's next run, if anything is known to be."""
        key = cron_job.metadata.uid, cron_job.metadata.generation
        if key not in self._admitted:
            try:
                self._admitted[key] = self._copy.admitted(
                    pod_for(cron_job, cron_job.spec.job_template.spec.template)
                )
            except H9sError as error:
                return Verdict("warning", "Refused", error.message)
        pod = self._admitted[key]
        spec = pod.spec
        if spec.scheduler_name not in SCHEDULER_NAMES:
            return None
        for volume in spec.volumes:
            # The claim of an ephemeral volume is created with the pod, so it is not missing.
            volume.ClearField("ephemeral")
        node = spec.node_name or self._copy.scheduling.try_pod(pod)
        # No node takes the pod. If room is what it lacks, it may still get some by preemption.
        if not isinstance(node, str):
            may_preempt = spec.priority > 0 and any(each.shortage for each in node.counted())
            return None if may_preempt else self._workloads.misfit(pod)
        if node not in self._nodes.ready:
            return Verdict("warning", "CannotStart", f"its pod is bound to {node}, which is not ready")
        why, advice = self._nodes.obstacle(pod)
        return Verdict("warning", "CannotStart", why, advice) if why else None
