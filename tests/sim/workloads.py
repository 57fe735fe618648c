"""Deploys workloads on a simulated cluster of two nodes, and tells where they run."""

from __future__ import annotations

from typing import Any

from cluster.sim.whole.cluster import SimCluster
from cluster.sim.whole.nodes import NodeSpec
from h9s._pb.core_pb2 import Node, Pod
from h9s.api.manifests.codec import from_dict

NODES = [NodeSpec("n1", cpu_millis=1100), NodeSpec("n2", cpu_millis=1100)]


def made(version: str, kind: str, name: str, **fields: Any) -> Any:
    metadata = {"name": name, "namespace": "" if kind == "PriorityClass" else "default"}
    return from_dict({"apiVersion": version, "kind": kind, "metadata": metadata, **fields})


def workload(name: str, replicas: int, cpu: str = "100m", kind: str = "Deployment", **pod: Any) -> Any:
    pod["containers"] = [{"name": "main", "image": "app:1", "resources": {"requests": {"cpu": cpu}}}]
    template = {"metadata": {"labels": {"app": name}}, "spec": pod}
    return made(
        "apps/v1",
        kind,
        name,
        spec={"replicas": replicas, "selector": {"matchLabels": {"app": name}}, "template": template},
    )


async def deploy(cluster: SimCluster, *objects: Any) -> None:
    await cluster.create(objects)
    await cluster.rest(3, within=15)


def database(kind: str = "StatefulSet", grace: int = 0) -> Any:
    found = workload("db", 1, "600m", kind=kind, terminationGracePeriodSeconds=grace)
    if kind == "Deployment":
        found.spec.strategy.type = "Recreate"
    return found


def running(cluster: SimCluster) -> dict[str, str]:
    """Return the node of each of the database's pods, by the pod's uid."""
    return {
        pod.uid: name
        for name, runtime in cluster.runtimes.items()
        for pod in runtime.running_pods()
        if pod.name.startswith("db-")
    }


async def start(cluster: SimCluster, obj: Any) -> tuple[Pod, Node]:
    await deploy(cluster, obj)
    (pod,) = cluster.objects(Pod)
    return pod, await cluster.admin.get(Node, pod.spec.node_name)
