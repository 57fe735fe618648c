"""Clusters from a seed: unequal nodes, and workloads that often fill them.

All pods of a workload have the label `app` with its name, and every selector asks for only that.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from typing import Any

from cluster.sim.whole.nodes import NodeSpec
from h9s._pb.placement_pb2 import Taint
from h9s.api.kinds import ApiObject
from h9s.api.manifests.codec import from_dict

ZONE, HOSTNAME = "topology.kubernetes.io/zone", "kubernetes.io/hostname"
_PRIORITIES = {"low": -10, "high": 1000, "patient": 2000}


def generate_nodes(rng: random.Random, count: int = 0) -> list[NodeSpec]:
    """`n1`, `n2` and so on, by default three to six. The first three are in different zones."""
    return [
        NodeSpec(
            f"n{index + 1}",
            cpu_millis=rng.choice((1000, 2000, 2000, 4000)),
            memory_mib=rng.choice((2048, 4096, 8192)),
            labels={ZONE: "abc"[index % 3]},
            taints=(Taint(key="dedicated", effect="NoSchedule"),) * (index > 1 and rng.random() < 0.2),
        )
        for index in range(count or rng.randint(3, 6))
    ]


def generate_objects(rng: random.Random, nodes: Sequence[NodeSpec], *, load: float = 0.0) -> list[ApiObject]:
    """In the order in which to create them. `load`: about what part of all processors they ask for."""
    objects = [
        _object(
            "scheduling.k8s.io/v1",
            "PriorityClass",
            name,
            "",
            value=value,
            preemptionPolicy="Never" if name == "patient" else "PreemptLowerPriority",
        )
        for name, value in _PRIORITIES.items()
    ]
    objects.append(_object("v1", "Namespace", "limited", ""))
    objects.append(
        _object("v1", "ResourceQuota", "pods", "limited", spec={"hard": {"pods": str(rng.randint(3, 12))}})
    )
    left = (load or rng.choice((0.4, 0.6, 0.8, 0.9, 1.1))) * sum(node.cpu_millis for node in nodes)
    while left > 0:
        kind = rng.choices(("Deployment", "StatefulSet", "DaemonSet", "Pod"), (6, 3, 1, 1))[0]
        replicas = {"DaemonSet": len(nodes), "Pod": 1}.get(kind) or rng.randint(1, 5)
        cpu = 100 if kind == "DaemonSet" else rng.choice((100, 200, 300, 500, 800))
        objects += generate_workload(rng, kind, f"{kind.lower()}{len(objects)}", replicas, cpu)
        left -= replicas * cpu
    return objects


def generate_workload(
    rng: random.Random, kind: str, name: str, replicas: int, cpu_millis: int
) -> Iterator[ApiObject]:
    """The workload, and perhaps its disruption budget."""
    selector = {"matchLabels": {"app": name}}
    pod = _pod_spec(rng, selector, cpu_millis, spreads=kind != "DaemonSet")
    if kind == "Pod":
        yield _object("v1", kind, name, "default", spec=pod)
        return
    namespace = "limited" if rng.random() < 0.15 else "default"
    spec: dict[str, Any] = {
        "selector": selector,
        "template": {"metadata": {"labels": {"app": name}}, "spec": pod},
    }
    if kind == "Deployment":
        surge, unavailable = rng.choice(((1, 0), (0, 1), (1, 1), (2, 1)))
        spec |= {
            "replicas": replicas,
            "strategy": {"rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable}},
        }
    elif kind == "StatefulSet":
        spec |= {
            "replicas": replicas,
            "serviceName": name,
            "podManagementPolicy": rng.choice(("OrderedReady", "Parallel")),
        }
        if rng.random() < 0.5:
            claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
            spec["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": claim}]
            pod["containers"][0]["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
    if kind == "Deployment" and rng.random() < 0.25:
        spec["strategy"] = {"type": "Recreate"}
    yield _object("apps/v1", kind, name, namespace, spec=spec)
    if kind != "DaemonSet" and rng.random() < 0.5:
        limit = rng.choice(({"maxUnavailable": 1}, {"minAvailable": rng.randint(1, replicas)}))
        yield _object(
            "policy/v1", "PodDisruptionBudget", name, namespace, spec={"selector": selector, **limit}
        )


def _pod_spec(rng: random.Random, selector: object, cpu_millis: int, *, spreads: bool) -> dict[str, Any]:
    requests = {"cpu": f"{cpu_millis}m", "memory": f"{cpu_millis * rng.choice((1, 1, 3))}Mi"}
    container: dict[str, Any] = {"name": "main", "image": "app:1", "resources": {"requests": requests}}
    pod: dict[str, Any] = {"containers": [container]}
    if rng.random() < 0.6:
        pod["terminationGracePeriodSeconds"] = rng.choice((-1, 0, 0, 0, 1, 5))
    term = {"labelSelector": selector, "topologyKey": rng.choice((ZONE, HOSTNAME))}
    if rng.random() < 0.1:
        container["ports"] = [{"containerPort": 80, "hostPort": rng.choice((8080, 8081))}]
    if rng.random() < 0.5:
        pod["priorityClassName"] = rng.choices(list(_PRIORITIES), (2, 3, 1))[0]
    if rng.random() < 0.3:
        pod["tolerations"] = [{"key": "dedicated", "operator": "Exists"}]
    if rng.random() < 0.1:
        pod["nodeSelector"] = {ZONE: rng.choice("abc")}
    if spreads and rng.random() < 0.15:
        pod["affinity"] = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
    elif spreads and rng.random() < 0.25:
        when = rng.choice(("DoNotSchedule", "ScheduleAnyway"))
        pod["topologySpreadConstraints"] = [{**term, "maxSkew": 1, "whenUnsatisfiable": when}]
    return pod


def _object(version: str, kind: str, name: str, namespace: str, **fields: object) -> ApiObject:
    metadata = {"name": name, "namespace": namespace, "labels": {"app": name}}
    return from_dict({"apiVersion": version, "kind": kind, "metadata": metadata, **fields})
