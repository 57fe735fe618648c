"""An autoscaled Deployment whose pods have a given usage."""

from __future__ import annotations

from typing import Any

from h9s._pb import api_pb2, apps_pb2, autoscaling_pb2, core_pb2, meta_pb2
from h9s.api import conditions
from h9s.controllers.autoscaler.behavior import History
from h9s.controllers.autoscaler.decide import ObservedAutoscaler, decide
from h9s.controllers.decision import Decision
from tests.unit.controllers.world import ModelCluster, pod_template, set_ready

#: How long pods have run when they are first measured.
OLD = 1000


def cpu_metric(utilization: int = 50) -> autoscaling_pb2.MetricSpec:
    metric = autoscaling_pb2.MetricSpec(type="Resource")
    metric.resource.name = "cpu"
    metric.resource.target.type = "Utilization"
    metric.resource.target.average_utilization = utilization
    return metric


def average_metric(value: str, resource: str = "memory") -> autoscaling_pb2.MetricSpec:
    metric = autoscaling_pb2.MetricSpec(type="Resource")
    metric.resource.name = resource
    metric.resource.target.type = "AverageValue"
    metric.resource.target.average_value = value
    return metric


class AutoscalerWorld(ModelCluster):
    """Pods request `request` of cpu; `use` says what each uses, in millicores (bytes of memory: the same)."""

    def __init__(
        self,
        replicas: int = 2,
        *,
        least: int = 1,
        most: int = 10,
        metrics: tuple[autoscaling_pb2.MetricSpec, ...] = (),
        behavior: autoscaling_pb2.HorizontalPodAutoscalerBehavior | None = None,
        request: str = "100m",
    ) -> None:
        super().__init__()
        self.request = request
        spec = autoscaling_pb2.HorizontalPodAutoscalerSpec(
            min_replicas=least, max_replicas=most, metrics=metrics or (cpu_metric(),), behavior=behavior
        )
        spec.scale_target_ref.kind, spec.scale_target_ref.name = "Deployment", "web"
        self.put(
            autoscaling_pb2.HorizontalPodAutoscaler(
                metadata=meta_pb2.ObjectMeta(name="web", namespace="default", generation=1), spec=spec
            ),
            apps_pb2.Deployment(
                metadata=meta_pb2.ObjectMeta(name="web", namespace="default"),
                spec=apps_pb2.DeploymentSpec(replicas=replicas, template=pod_template()),
            ),
        )
        self.history = History()
        self.used: list[int] = []
        #: So many of the pods have not been measured; of the last ones, so many are not ready.
        self.unmeasured = 0
        self.unready = 0

    @property
    def deployment(self) -> apps_pb2.Deployment:
        found = self.get(apps_pb2.Deployment, "web")
        assert found is not None
        return found

    @property
    def replicas(self) -> int:
        return self.deployment.spec.replicas

    @property
    def status(self) -> autoscaling_pb2.HorizontalPodAutoscalerStatus:
        found = self.get(autoscaling_pb2.HorizontalPodAutoscaler, "web")
        assert found is not None
        return found.status

    def reason(self, kind: str) -> str:
        found = conditions.get(self.status.conditions, kind)
        return found.reason if found is not None else ""

    def use(self, *each: int) -> None:
        self.used = list(each)

    def spread(self, total: int) -> None:
        """The same work, shared by however many there are."""
        count = self.replicas or 1
        self.used = [total // count + (index < total % count) for index in range(count)]

    def scale(self, replicas: int) -> None:
        self.change(self.deployment, lambda changed: setattr(changed.spec, "replicas", replicas))

    def step(self, seconds: int = 15) -> Decision:
        self.now += seconds
        found = self.get(autoscaling_pb2.HorizontalPodAutoscaler, "web")
        assert found is not None
        pods, usages = self.measured()
        decision, self.history = decide(
            ObservedAutoscaler(
                found, self.get(apps_pb2.Deployment, "web"), pods, usages, self.history, now=self.now
            )
        )
        self.commit(decision.operations)
        return decision

    def measured(self) -> tuple[tuple[core_pb2.Pod, ...], dict[str, api_pb2.PodUsage]]:
        pods, usages = [], {}
        for number, used in enumerate(self.used):
            pod = core_pb2.Pod(
                metadata=meta_pb2.ObjectMeta(name=f"p{number}", namespace="default", uid=f"p{number}")
            )
            container: Any = pod.spec.containers.add(name="main")
            container.resources.requests["cpu"] = self.request
            pod.status.phase = "Running"
            pod.status.start_time.seconds = self.now - OLD
            is_ready = number < len(self.used) - self.unready
            set_ready(pod, now=self.now - OLD + 5, ready=is_ready)
            pods.append(pod)
            if number >= self.unmeasured:
                usage = usages[f"p{number}"] = api_pb2.PodUsage(uid=f"p{number}", name=f"p{number}")
                usage.containers.add(
                    name="main",
                    cpu_millis=used,
                    memory_bytes=used,
                    measured_at_ms=self.now * 1000,
                    window_ms=15_000,
                )
        return tuple(pods), usages
