"""The rows of `stack ls`, `stack services` and `stack ps`. The first row has the titles. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence

from h9s._pb.core_pb2 import Pod
from h9s._pb.services_pb2 import Service
from h9s.api.kinds import ApiObject
from h9s.api.stacks.stopped_services import is_stopped
from h9s.diagnosis.snapshot import Snapshot
from h9s.diagnosis.stacks import mode_of, replicas_of
from h9s.diagnosis.verdict import Verdict, one_line
from h9s.presentation.columns.column import cell_text
from h9s.presentation.columns.pods import pod_ready, pod_restarts, pod_status
from h9s.stacks.members import Workload, images_of, service_of, stack_of
from h9s.stacks.ports import published_ports
from h9s.syntax.durations import human_duration


def stack_rows(
    workloads: Sequence[Workload],
    are_up: Sequence[bool],
    revisions: Mapping[tuple[str, str], int],
    now: float,
) -> list[list[str]]:
    """Return one row for each stack that has a workload. `are_up` says for each workload whether it is
    up. `revisions` has the last revisions by the stacks' names and namespaces."""
    stacks: defaultdict[tuple[str, str], list[tuple[Workload, bool]]] = defaultdict(list)
    for each, is_up in zip(workloads, are_up, strict=True):
        stacks[stack_of(each), each.metadata.namespace].append((each, is_up))
    rows = [["NAME", "SERVICES", "UP", "NAMESPACE", "AGE", "STOPPED", "REVISION"]]
    for (name, namespace), services in sorted(stacks.items()):
        up = sum(is_up for _, is_up in services)
        stopped = sum(is_stopped(each) for each, _ in services)
        age = human_duration(now - min(each.metadata.creation_timestamp.seconds for each, _ in services))
        revision = str(revisions.get((name, namespace), "<none>"))
        rows.append([name, str(len(services)), str(up), namespace, age, str(stopped), revision])
    return rows


def service_rows(members: Sequence[ApiObject], snapshot: Snapshot) -> list[list[str]]:
    """Return one row for each service. `members` are the objects of one stack."""
    ports: defaultdict[str, list[str]] = defaultdict(list)
    for each in members:
        if isinstance(each, Service):
            ports[service_of(each)] += [f"*:{text}" for text in published_ports(each)]
    rows = [
        [
            name,
            mode_of(each),
            "stopped" if is_stopped(each) else replicas_of(each, snapshot),
            image,
            ", ".join(ports[name]),
        ]
        for each in members
        if isinstance(each, Workload)
        for name, image in images_of(each.spec.template, service_of(each)).items()
    ]
    return [["NAME", "MODE", "REPLICAS", "IMAGE", "PORTS"], *sorted(rows)]


def pod_rows(pods: Sequence[Pod], verdicts: Sequence[Verdict], now: float) -> list[list[str]]:
    """Return one row for each pod, with what keeps it from being ready."""
    rows = [["NAME", "SERVICE", "IMAGE", "NODE", "READY", "STATUS", "RESTARTS", "AGE", "ERROR"]]
    judged = zip(pods, verdicts, strict=True)
    for pod, verdict in sorted(judged, key=lambda each: (service_of(each[0]), each[0].metadata.name)):
        # Several services can share a pod. This maps the name of each to its image.
        images = images_of(pod, service_of(pod))
        rows.append(
            [
                pod.metadata.name,
                ",".join(images),
                ",".join(images.values()),
                pod.spec.node_name or "<none>",
                pod_ready(pod),
                pod_status(pod),
                cell_text(pod_restarts(pod), now),
                human_duration(now - pod.metadata.creation_timestamp.seconds),
                one_line(verdict.cause),
            ]
        )
    return rows
