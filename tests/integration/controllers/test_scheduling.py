"""The scheduler over a real apiserver: pods are where their constraints, and those of others, let them be."""

from __future__ import annotations

from collections import Counter

from h9s._pb import core_pb2
from h9s.api.workloads.pods import is_ready
from h9s.controllers.manager import Settings
from tests.integration.controllers.control_plane import ControlPlane, control_plane
from tests.waiting import expiring

DEPLOYMENT = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: %(name)s, namespace: default}
spec:
  replicas: %(replicas)d
  selector: {matchLabels: {app: %(name)s}}
  template:
    metadata: {labels: {app: %(name)s}}
    spec:
      containers: [{name: main, image: "app:v1"}]
      %(more)s
"""
ANTI_AFFINITY = """affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector: {matchLabels: {app: %s}}
            topologyKey: kubernetes.io/hostname"""
AFFINITY = ANTI_AFFINITY.replace("podAntiAffinity", "podAffinity")
SPREAD = """topologySpreadConstraints:
      - labelSelector: {matchLabels: {app: web}}
        maxSkew: 1
        topologyKey: zone
        whenUnsatisfiable: DoNotSchedule"""


def deployment(name: str, replicas: int, more: str) -> str:
    return DEPLOYMENT % {"name": name, "replicas": replicas, "more": more}


def nodes_of(plane: ControlPlane, app: str) -> list[str]:
    return sorted(pod.spec.node_name for pod in plane.running() if pod.metadata.labels["app"] == app)


def reasons(plane: ControlPlane) -> list[str]:
    return [each.message for pod in plane.all(core_pb2.Pod) for each in pod.status.conditions if each.message]


async def test_replicas_that_keep_apart_get_a_node_each_and_the_rest_waits_for_more_nodes():
    async with control_plane() as plane:
        await plane.apply(deployment("web", 3, ANTI_AFFINITY % "web"))
        await plane.until(lambda: nodes_of(plane, "web") == ["n1", "n2"])
        wanted = "0/2 nodes are available: 2 node(s) didn't match pod anti-affinity rules."
        await plane.until(lambda: wanted in reasons(plane))
        await plane.add_node("n3")
        await plane.until(lambda: nodes_of(plane, "web") == ["n1", "n2", "n3"])


async def test_pods_wait_for_those_that_they_want_to_be_near():
    async with control_plane() as plane:
        await plane.apply(deployment("web", 4, AFFINITY % "db"))
        wanted = "0/2 nodes are available: 2 node(s) didn't match pod affinity rules."
        await plane.until(lambda: reasons(plane).count(wanted) == 4)
        await plane.apply(deployment("db", 1, ""))
        await plane.until(lambda: len(nodes_of(plane, "web")) == 4)
        assert set(nodes_of(plane, "web")) == set(nodes_of(plane, "db"))


async def test_pods_are_spread_over_zones():
    async with control_plane(nodes=3) as plane:
        for name, zone in (("n1", "a"), ("n2", "a"), ("n3", "b")):
            await plane.edit(
                core_pb2.Node, name, lambda node, zone=zone: node.metadata.labels.update({"zone": zone}), ""
            )
        await plane.apply(deployment("web", 8, SPREAD))
        await plane.until(lambda: len(nodes_of(plane, "web")) == 8)
        assert Counter(nodes_of(plane, "web"))["n3"] == 4


async def test_only_pods_that_tolerate_a_taint_go_to_its_node():
    async with control_plane() as plane:
        await plane.edit(
            core_pb2.Node, "n1", lambda node: node.spec.taints.add(key="gpu", effect="NoSchedule"), ""
        )
        await plane.apply(deployment("web", 4, ""))
        await plane.apply(deployment("ml", 4, "tolerations: [{key: gpu, operator: Exists}]"))
        await plane.until(lambda: len(plane.running()) == 8)
        assert set(nodes_of(plane, "web")) == {"n2"}
        assert "n1" in nodes_of(plane, "ml")


async def test_the_pods_of_a_silent_node_are_not_ready_and_those_that_tolerate_it_stay():
    stay = "tolerations: [{key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute}]"
    async with control_plane(
        settings=Settings(pod_eviction_timeout=expiring(0.5)), node_grace_period_ms=500
    ) as plane:
        await plane.apply(deployment("web", 2, ""))
        await plane.apply(deployment("sturdy", 2, stay))
        await plane.until(lambda: nodes_of(plane, "web") == nodes_of(plane, "sturdy") == ["n1", "n2"])
        await plane.silence("n1")
        await plane.until(lambda: nodes_of(plane, "web") == ["n2", "n2"])
        assert nodes_of(plane, "sturdy") == ["n1", "n2"]
        # A pause of the machine may have had the other node taken to be silent too, for a moment.
        await plane.until(
            lambda: {p.spec.node_name: is_ready(p) for p in plane.running()} == {"n1": False, "n2": True}
        )


async def test_a_taint_drives_pods_to_other_nodes():
    async with control_plane() as plane:
        await plane.apply(deployment("web", 4, ""))
        await plane.apply(deployment("sturdy", 2, "tolerations: [{key: broken, operator: Exists}]"))
        await plane.until(lambda: len(plane.running()) == 6)
        before = nodes_of(plane, "sturdy")
        await plane.edit(
            core_pb2.Node, "n1", lambda node: node.spec.taints.add(key="broken", effect="NoExecute"), ""
        )
        await plane.until(lambda: nodes_of(plane, "web") == ["n2"] * 4)
        assert nodes_of(plane, "sturdy") == before


async def test_a_gated_pod_says_so_and_is_placed_when_the_gate_is_gone():
    async with control_plane() as plane:
        await plane.apply(
            "apiVersion: v1\nkind: Pod\nmetadata: {name: a, namespace: default}\n"
            "spec: {schedulingGates: [{name: example.com/x}], containers: [{name: main, image: 'app:v1'}]}"
        )
        await plane.until(lambda: "Scheduling is blocked due to non-empty scheduling gates" in reasons(plane))
        await plane.edit(core_pb2.Pod, "a", lambda pod: pod.spec.scheduling_gates.pop())
        await plane.until(lambda: len(plane.running()) == 1)


async def test_a_higher_class_preempts_a_pod_but_not_one_whose_template_names_the_node():
    async with control_plane() as plane:
        await plane.apply(
            "{apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: high}, value: 5}"
        )
        apart = ANTI_AFFINITY % "web"
        await plane.apply(deployment("pinned", 1, f"nodeName: n1\n      {apart}"))
        await plane.apply(
            deployment("batch", 1, f"nodeSelector: {{kubernetes.io/hostname: n2}}\n      {apart}")
        )
        await plane.until(lambda: len(plane.running()) == 2)
        await plane.apply(deployment("web", 1, "priorityClassName: high"))
        await plane.until(
            lambda: [nodes_of(plane, app) for app in ("pinned", "batch", "web")] == [["n1"], [], ["n2"]]
        )
