"""Plans on simulated clusters, and short ways to write their workloads."""

from __future__ import annotations

from collections import Counter

import yaml

from cluster.sim.whole.nodes import NodeSpec
from h9s._pb.core_pb2 import Pod
from h9s.api.manifests.codec import from_dict
from h9s.api.workloads import pods
from h9s.presentation import plans

#: Pods can have 2 cores of each.
THREE = [NodeSpec(f"n{number}", 2100, 8192) for number in (1, 2, 3)]
NAMES = ("n1", "n2", "n3")


def make(kind, name, text="", namespace="default"):
    """`kind`: with its version, as in `apps/v1 Deployment`."""
    version, kind = kind.split()
    metadata = {"name": name, "namespace": namespace, "labels": {"app": name}}
    rest = yaml.safe_load(f"{{{text}}}") if isinstance(text, str) else text
    return from_dict({"apiVersion": version, "kind": kind, "metadata": metadata, **rest})


def workload(
    name, replicas=1, cpu="100m", *, kind="Deployment", pod="", spec="", image="app:1", namespace="default"
):
    container = {"name": "main", "image": image, "resources": {"requests": {"cpu": cpu}}}
    own = {"containers": [container], **yaml.safe_load(f"{{{pod}}}")}
    container["volumeMounts"] = [{"name": each["name"], "mountPath": "/v"} for each in own.get("volumes", ())]
    if kind == "Pod":
        return make("v1 Pod", name, {"spec": own}, namespace)
    fields = {
        "template": {"metadata": {"labels": {"app": name}}, "spec": own},
        **yaml.safe_load(f"{{{spec}}}"),
    }
    if kind == "Job":
        return make("batch/v1 Job", name, {"spec": fields}, namespace)
    fields |= {"selector": {"matchLabels": {"app": name}}} | (
        {} if kind == "DaemonSet" else {"replicas": replicas}
    )
    return make(f"apps/v1 {kind}", name, {"spec": fields}, namespace)


def budget(name, limit):
    return make(
        "policy/v1 PodDisruptionBudget",
        name,
        f"spec: {{selector: {{matchLabels: {{app: {name}}}}}, {limit}}}",
    )


def serving(cluster):
    """The number of ready pods, by workload and node."""
    found = (pod for pod in cluster.objects(Pod) if pods.is_ready(pod) and pods.is_active(pod))
    return Counter((pod.metadata.labels["app"], pod.spec.node_name) for pod in found)


def expected_after(before, outcome):
    """What `serving` is to be after the outcome of a plan."""
    placed = [(pod.fate, (pod.workload.name, pod.node)) for pod in outcome.pods if pod.fate != "Pending"]
    starting = Counter(place for fate, place in placed if fate == "Starts")
    return before - Counter(place for fate, place in placed if fate != "Starts") + starting


def by_workload(placed):
    return Counter(name for name, _ in placed.elements())


def said(outcome):
    return {each.object.name: f"{each.severity} {each.reason}" for each in outcome.findings}


def text(outcome):
    return "\n".join(plans.finding_lines(outcome.findings))
