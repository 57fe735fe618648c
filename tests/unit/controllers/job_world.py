"""Jobs in the model of the cluster: deciding, and pods that end."""

from __future__ import annotations

import copy
from collections.abc import Callable
from typing import Any

from h9s._pb import batch_pb2, core_pb2, meta_pb2
from h9s.api import conditions
from h9s.api.workloads import pods
from h9s.controllers.decision import Decision
from h9s.controllers.job.decide import ObservedJob, decide
from h9s.controllers.job.job_spec import completion_index, is_tracked
from tests.unit.controllers.world import ModelCluster, pod_template, set_ready


def job(name: str = "work", *, restart_policy: str = "Never", **spec: Any) -> batch_pb2.Job:
    template = pod_template("work")
    template.spec.restart_policy = restart_policy
    spec.setdefault("backoff_limit", 6)
    return batch_pb2.Job(
        metadata=meta_pb2.ObjectMeta(name=name, namespace="default", generation=1),
        spec=batch_pb2.JobSpec(template=template, **spec),
    )


class JobWorld(ModelCluster):
    """A world with the Job `work`."""

    def __init__(self, **spec: Any) -> None:
        super().__init__()
        self.put(job(**spec))

    @property
    def job(self) -> batch_pb2.Job:
        found = self.get(batch_pb2.Job, "work")
        assert found is not None
        return found

    @property
    def status(self) -> batch_pb2.JobStatus:
        return self.job.status

    def observe(self, *, at: int = -1, **kwargs: Any) -> ObservedJob:
        found = self.get(batch_pb2.Job, "work", at=at)
        assert found is not None
        return ObservedJob(found, tuple(self.all(core_pb2.Pod, at=at)), now=self.now, **kwargs)

    def step(self) -> Decision:
        decision = decide(self.observe())
        self.commit(decision.operations)
        return decision

    def settle(self, *, limit: int = 30) -> int:
        """Decide and commit until nothing is left to do now; how many commits that took."""
        for count in range(limit):
            if not self.step().operations:
                return count
        raise AssertionError("it does not settle")

    def settle_later(self, seconds: int) -> None:
        self.settle()
        self.now += seconds
        self.settle()

    def pods(self) -> list[core_pb2.Pod]:
        return self.all(core_pb2.Pod)

    def active(self) -> list[core_pb2.Pod]:
        return [pod for pod in self.pods() if pods.is_active(pod)]

    def indexes(self) -> list[int | None]:
        return sorted((completion_index(pod) for pod in self.active()), key=lambda index: index or 0)

    def at(self, index: int) -> core_pb2.Pod:
        return next(pod for pod in self.active() if completion_index(pod) == index)

    def is_true(self, kind: str) -> bool:
        return conditions.is_true(self.status.conditions, kind)

    def reason(self, kind: str) -> str:
        found = conditions.get(self.status.conditions, kind)
        return found.reason if found is not None else ""

    def edit(self, change: Callable[[batch_pb2.JobSpec], object]) -> None:
        self.change(self.job, lambda changed: change(changed.spec))

    # -- what howbelets do

    def start(self, pod: core_pb2.Pod, *, node: str = "n1") -> core_pb2.Pod:
        changed = copy.deepcopy(self.get(core_pb2.Pod, pod.metadata.name) or pod)
        changed.spec.node_name = node
        changed.status.phase = "Running"
        set_ready(changed, now=self.now)
        self.put(changed)
        return changed

    def end(self, pod: core_pb2.Pod, *, code: int = 0) -> None:
        changed = copy.deepcopy(self.start(pod))
        changed.status.phase = "Failed" if code else "Succeeded"
        set_ready(changed, now=self.now, ready=False)
        status = changed.status.container_statuses.add(name="main")
        status.state.terminated.exit_code = code
        status.state.terminated.finished_at.seconds = self.now
        self.put(changed)

    def stop_deleted(self) -> None:
        """Howbelets stop what is deleted or has had its time; what is deleted and not tracked is gone."""
        for pod in self.pods():
            if pods.is_active(pod) and pod.spec.HasField("active_deadline_seconds"):
                changed = copy.deepcopy(pod)
                changed.status.phase = "Failed"
                self.put(changed)
            if not pod.metadata.HasField("deletion_timestamp"):
                continue
            if is_tracked(pod):
                changed = copy.deepcopy(pod)
                changed.metadata.deletion_grace_period_seconds = 0
                self.put(changed)
            else:
                self.remove(pod)


def exit_code_rule(action: str, *codes: int, operator: str = "In") -> batch_pb2.PodFailurePolicy:
    on_exit_codes = batch_pb2.PodFailurePolicyOnExitCodesRequirement(operator=operator, values=codes)
    return batch_pb2.PodFailurePolicy(
        rules=[batch_pb2.PodFailurePolicyRule(action=action, on_exit_codes=on_exit_codes)]
    )
