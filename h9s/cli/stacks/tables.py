"""The rows of `stack ls`, `stack services` and `stack ps`. The first row has the titles. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from h9s._pb.core_pb2 import Event, Pod
from h9s._pb.services_pb2 import Service
from h9s.api.columns.column import cell_text
from h9s.api.columns.pods import pod_ready, pod_restarts, pod_status
from h9s.api.kinds import ApiObject
from h9s.cli.stacks.progress import mode_of, pod_problem, replicas_of, service_state
from h9s.durations import human_duration
from h9s.stacks.members import Workload, service_of, stack_of
from h9s.stacks.ports import published_ports


def stack_rows(objects: Sequence[ApiObject], pods: Sequence[Pod], now: float) -> list[list[str]]:
    """One row for each stack that has a workload."""
    stacks: defaultdict[tuple[str, str], list[Workload]] = defaultdict(list)
    for each in objects:
        if isinstance(each, Workload):
            stacks[stack_of(each), each.metadata.namespace].append(each)
    rows = [["NAME", "SERVICES", "UP", "NAMESPACE", "AGE"]]
    for (name, namespace), workloads in sorted(stacks.items()):
        own = [pod for pod in pods if (stack_of(pod), pod.metadata.namespace) == (name, namespace)]
        up = sum(service_state(each, own, ()).is_up for each in workloads)
        created = min(each.metadata.creation_timestamp.seconds for each in workloads)
        rows.append([name, str(len(workloads)), str(up), namespace, human_duration(now - created)])
    return rows


def service_rows(members: Sequence[ApiObject]) -> list[list[str]]:
    """One row for each service."""
    ports: defaultdict[str, list[str]] = defaultdict(list)
    for each in members:
        if isinstance(each, Service):
            ports[service_of(each)] += [f"*:{text}" for text in published_ports(each)]
    rows = [
        [
            service_of(each),
            mode_of(each),
            replicas_of(each),
            each.spec.template.spec.containers[0].image,
            ", ".join(ports[service_of(each)]),
        ]
        for each in members
        if isinstance(each, Workload)
    ]
    return [["NAME", "MODE", "REPLICAS", "IMAGE", "PORTS"], *sorted(rows)]


def pod_rows(pods: Sequence[Pod], warnings: Sequence[Event], now: float) -> list[list[str]]:
    """One row for each pod, with what keeps it from being ready."""
    rows = [["NAME", "SERVICE", "IMAGE", "NODE", "READY", "STATUS", "RESTARTS", "AGE", "ERROR"]]
    for pod in sorted(pods, key=lambda pod: (service_of(pod), pod.metadata.name)):
        problem = pod_problem(pod, warnings)
        rows.append(
            [
                pod.metadata.name,
                service_of(pod),
                pod.spec.containers[0].image,
                pod.spec.node_name or "<none>",
                pod_ready(pod),
                pod_status(pod),
                cell_text(pod_restarts(pod), now),
                human_duration(now - pod.metadata.creation_timestamp.seconds),
                problem.text if problem else "",
            ]
        )
    return rows
