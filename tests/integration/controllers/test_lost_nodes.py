"""What StatefulSets and DaemonSets do about a node that is silent: never the same pod twice at
once."""

from __future__ import annotations

from h9s._pb import apps_pb2, core_pb2
from h9s.controllers.manager import Settings
from tests.integration.controllers.control_plane import control_plane
from tests.waiting import expiring

BOTH = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: default}
spec:
  replicas: 4
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      containers: [{name: main, image: "app:v1"}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent, namespace: default}
spec:
  selector: {matchLabels: {app: agent}}
  template:
    metadata: {labels: {app: agent}}
    spec:
      containers: [{name: main, image: "agent:v1"}]
"""


async def test_a_stateful_pod_comes_back_elsewhere_only_when_its_node_is_gone_for_good():
    settings = Settings(pod_eviction_timeout=expiring(0.5))
    async with control_plane(settings=settings, node_grace_period_ms=500) as plane:
        await plane.apply(BOTH)
        await plane.until(lambda: len(plane.running()) == 6)
        before = {pod.metadata.name: pod for pod in plane.running("app:v1")}
        lost = {name for name, pod in before.items() if pod.spec.node_name == "n1"}
        assert lost
        assert len(lost) < 4
        await plane.silence("n1")

        def given_up() -> set[str]:
            going = [pod for pod in plane.all(core_pb2.Pod) if pod.metadata.HasField("deletion_timestamp")]
            return {pod.metadata.name for pod in going}

        await plane.until(lambda: given_up() == lost)
        await plane.until_quiet(seconds=1.5)
        # They may still run there: nobody takes their names.
        assert given_up() == lost
        agents = [pod for pod in plane.all(core_pb2.Pod) if pod.metadata.labels["app"] == "agent"]
        assert sorted(pod.spec.node_name for pod in agents) == ["n1", "n2"]

        await plane.client.delete(core_pb2.Node, "n1")
        await plane.until(lambda: [pod.spec.node_name for pod in plane.running("app:v1")] == ["n2"] * 4)
        await plane.until(lambda: plane.get(apps_pb2.StatefulSet, "db").status.ready_replicas == 4)
        for pod in plane.running("app:v1"):
            moved = pod.metadata.uid != before[pod.metadata.name].metadata.uid
            assert moved is (pod.metadata.name in lost)
        await plane.until(lambda: plane.get(apps_pb2.DaemonSet, "agent").status.desired_number_scheduled == 1)
        assert [pod.spec.node_name for pod in plane.running("agent:v1")] == ["n2"]
