"""How many replicas one metric of an autoscaler recommends for the usage of its pods.

Pods that are not ready or have no measurements are counted conservatively, as in Kubernetes: as idle if
replicas would be added, as fully used if replicas would be removed.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from fractions import Fraction
from typing import NamedTuple

from h9s._pb import api_pb2, autoscaling_pb2, core_pb2
from h9s.api import conditions
from h9s.api.details import Details, Fault
from h9s.api.workloads import pods
from h9s.errors import InvalidError
from h9s.syntax import quantity

TOLERANCE = Fraction(1, 10)
#: In seconds after a pod's start: how long its CPU usage counts only while it is ready, and how long its
#: initial readiness may take.
INITIALIZATION_SECONDS = 300.0
READINESS_DELAY_SECONDS = 30.0


class Tolerance(NamedTuple):
    """How far the ratio of usage to target may differ from 1, up and down, without scaling."""

    up: Fraction = TOLERANCE
    down: Fraction = TOLERANCE

    def covers(self, ratio: Fraction) -> bool:
        """Return whether the ratio is within the tolerance."""
        return 1 - self.down <= ratio <= 1 + self.up


class Source(NamedTuple):
    """What a metric measures: a resource of one container, or ("") of all containers."""

    resource: str
    container: str
    target: autoscaling_pb2.MetricTarget


@dataclass(frozen=True)
class Proposal:
    """The number of replicas that one metric recommends, and its current value. `average` is in millicores or
    bytes. `utilization` is in percent of the requests, if that is the target."""

    replicas: int
    average: int
    utilization: int | None = None


@dataclass
class _Groups:
    """Pods grouped by whether their usage is known. Amounts are in millicores or bytes."""

    used: dict[str, int] = field(default_factory=dict)
    unready: set[str] = field(default_factory=set)
    missing: set[str] = field(default_factory=set)


def source_of(metric: autoscaling_pb2.MetricSpec) -> Source:
    """Return what the metric measures. Raises InvalidError if h9s does not measure it."""
    if metric.type == "Resource":
        source = Source(metric.resource.name, "", metric.resource.target)
    elif metric.type == "ContainerResource":
        one = metric.container_resource
        source = Source(one.name, one.container, one.target)
    else:
        raise InvalidError(f"{metric.type} metrics are not supported: only resource metrics are")
    if source.resource not in ("cpu", "memory"):
        raise InvalidError(f"{source.resource} is not measured: only cpu and memory are")
    return source


def propose(
    source: Source,
    members: Sequence[core_pb2.Pod],
    usages: Mapping[str, api_pb2.PodUsage],
    *,
    current: int,
    tolerance: Tolerance,
    now: float,
) -> Proposal:
    """Return the recommendation of the metric. `usages` are keyed by the pod's uid, and `current` is the
    target's `spec.replicas`. Raises InvalidError if no usage is known or a request is missing."""
    groups = _grouped(source, members, usages, now)
    if not groups.used:
        raise InvalidError(
            f"did not receive {source.resource} metrics for targeted pods (pods might be unready)"
        )
    if source.target.type == "Utilization":
        requests = {pod.metadata.uid: _request(source, pod) for pod in members if pods.is_active(pod)}
        target = Fraction(source.target.average_utilization, 100)
        share = max(target, Fraction(1))
        worth = {uid: request * target for uid, request in requests.items()}
        full = {uid: math.floor(request * share) for uid, request in requests.items()}
    else:
        requests = {}
        value = Fraction(_amount(source.resource, source.target.average_value))
        worth = {pod.metadata.uid: value for pod in members}
        full = {pod.metadata.uid: math.floor(value) for pod in members}
    # Raises if the requests are 0, before the division below.
    replicas = _replicas(groups, worth, full, current=current, tolerance=tolerance)
    average = sum(groups.used.values()) // len(groups.used)
    utilization = None
    if requests:
        utilization = int(100 * sum(groups.used.values()) / sum(requests[uid] for uid in groups.used))
    return Proposal(replicas, average, utilization)


def _replicas(
    groups: _Groups,
    worth: Mapping[str, Fraction],
    full: Mapping[str, int],
    *,
    current: int,
    tolerance: Tolerance,
) -> int:
    """Return the number of replicas that brings the usage to its target.

    `worth` is the target usage of each pod. `full` is the usage that is assumed for pods without measurements
    when replicas would be removed.
    """
    ratio = _ratio(groups.used, worth)
    counts_unready = bool(groups.unready) and ratio > 1
    if not counts_unready and not groups.missing:
        return current if tolerance.covers(ratio) else math.ceil(ratio * len(groups.used))
    used = dict(groups.used)
    for uid in groups.missing:
        if ratio < 1:
            used[uid] = full[uid]
        elif ratio > 1:
            used[uid] = 0
    if counts_unready:
        used.update(dict.fromkeys(groups.unready, 0))
    cautious = _ratio(used, worth)
    if tolerance.covers(cautious) or (ratio < 1 < cautious) or (cautious < 1 < ratio):
        return current
    replicas = math.ceil(cautious * len(used))
    if (cautious < 1 and replicas > current) or (cautious > 1 and replicas < current):
        return current
    return replicas


def _ratio(used: Mapping[str, int], worth: Mapping[str, Fraction]) -> Fraction:
    wanted = sum(worth[uid] for uid in used)
    if not wanted:
        raise InvalidError("the target value must not be 0")
    return Fraction(sum(used.values())) / wanted


def _grouped(
    source: Source, members: Iterable[core_pb2.Pod], usages: Mapping[str, api_pb2.PodUsage], now: float
) -> _Groups:
    groups = _Groups()
    for pod in members:
        if not pods.is_active(pod):
            continue
        uid = pod.metadata.uid
        if pod.status.phase != pods.RUNNING:
            groups.unready.add(uid)
            continue
        measured = usages[uid].containers if uid in usages else ()
        found = [one for one in measured if source.container in ("", one.name)]
        if not found:
            groups.missing.add(uid)
        elif source.resource == "cpu" and not _is_believed(pod, found, now):
            groups.unready.add(uid)
        else:
            groups.used[uid] = sum(
                one.cpu_millis if source.resource == "cpu" else one.memory_bytes for one in found
            )
    return groups


def _is_believed(pod: core_pb2.Pod, measured: Sequence[api_pb2.ContainerUsage], now: float) -> bool:
    """Return whether the pod's CPU usage is that of normal work, not of its start."""
    ready = conditions.get(pod.status.conditions, "Ready")
    if ready is None or not pod.status.HasField("start_time"):
        return False
    started = pod.status.start_time.seconds
    changed = ready.last_transition_time.seconds
    if started + INITIALIZATION_SECONDS > now:
        began = min((one.measured_at_ms - one.window_ms) / 1000 for one in measured)
        return ready.status == "True" and began >= changed
    return not (ready.status != "True" and started + READINESS_DELAY_SECONDS > changed)


def _request(source: Source, pod: core_pb2.Pod) -> int:
    """Return the request of the pod or container. Raises InvalidError if it has none."""
    if not source.container and (own := pod.spec.resources.requests.get(source.resource)):
        return _amount(source.resource, own)
    total, found = 0, False
    for container in pod.spec.containers:
        if source.container and container.name != source.container:
            continue
        found = True
        text = container.resources.requests.get(source.resource)
        if not text:
            error = InvalidError(
                f"missing request for {source.resource} in container {container.name}"
                f" of Pod {pod.metadata.name}"
            )
            raise Details(Fault.REQUEST_MISSING).attach_to(error)
        total += _amount(source.resource, text)
    if not found:
        raise InvalidError(f"pod {pod.metadata.name} has no container {source.container}")
    return total


def _amount(resource: str, text: str) -> int:
    return quantity.cpu_millis(text) if resource == "cpu" else quantity.byte_count(text)
