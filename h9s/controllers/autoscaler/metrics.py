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

#: By default, nothing is scaled while the usage is within this fraction of its target.
TOLERANCE = Fraction(1, 10)
#: For this long after a pod's start, its CPU usage counts only if it was measured while the pod was ready.
INITIALIZATION_SECONDS = 300.0
#: An unready pod whose readiness last changed within this time of its start is taken to have never been
#: ready.
READINESS_DELAY_SECONDS = 30.0


class Tolerance(NamedTuple):
    """How far the ratio of usage to target may differ from 1, up and down, without scaling."""

    up: Fraction = TOLERANCE
    down: Fraction = TOLERANCE

    def covers(self, ratio: Fraction) -> bool:
        """Return whether the ratio is within the tolerance."""
        return 1 - self.down <= ratio <= 1 + self.up


class Source(NamedTuple):
    """What a metric measures: a resource of one container, or of all containers if `container` is ""."""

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

    #: The usage of each measured pod, by uid.
    used: dict[str, int] = field(default_factory=dict)
    #: The uids of pods that do not run yet, or whose CPU usage is still that of their start.
    unready: set[str] = field(default_factory=set)
    #: The uids of running pods without a measurement.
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
    """Return the recommendation of the metric. `members` are the pods of the workload that is scaled, and
    `current` is its `spec.replicas`. `usages` are keyed by the pod's uid. Raises InvalidError if no usage is
    known or a request is missing."""
    groups = _grouped(source, members, usages, now)
    if not groups.used:
        raise InvalidError(
            f"did not receive {source.resource} metrics for targeted pods (pods might be unready)"
        )
    # Both maps are keyed by the pod's uid. `target_usage` is what a pod should use. `assumed_usage` is what a
    # pod without measurements is taken to use if replicas would be removed.
    if source.target.type == "Utilization":
        requests = {pod.metadata.uid: _request(source, pod) for pod in members if pods.is_active(pod)}
        target_fraction = Fraction(source.target.average_utilization, 100)
        # Assume the whole request, or the target if that is higher.
        assumed_fraction = max(target_fraction, Fraction(1))
        target_usage = {uid: request * target_fraction for uid, request in requests.items()}
        assumed_usage = {uid: math.floor(request * assumed_fraction) for uid, request in requests.items()}
    else:
        requests = {}
        value = Fraction(_amount(source.resource, source.target.average_value))
        target_usage = {pod.metadata.uid: value for pod in members}
        assumed_usage = {pod.metadata.uid: math.floor(value) for pod in members}

    replicas = _replicas(groups, target_usage, assumed_usage, current=current, tolerance=tolerance)
    average = sum(groups.used.values()) // len(groups.used)
    utilization = None
    if requests:
        # The divisor is not 0: requests of 0 give a target usage of 0, for which `_ratio` has raised already.
        utilization = int(100 * sum(groups.used.values()) / sum(requests[uid] for uid in groups.used))
    return Proposal(replicas, average, utilization)


def _replicas(
    groups: _Groups,
    target_usage: Mapping[str, Fraction],
    assumed_usage: Mapping[str, int],
    *,
    current: int,
    tolerance: Tolerance,
) -> int:
    """Return the number of replicas that brings the usage to its target.

    The ratio of usage to target is first computed from the measured pods. It is then computed again with
    cautious assumptions for the other pods. If the two ratios disagree about the direction, nothing is
    scaled. `propose` explains `target_usage` and `assumed_usage`.
    """
    ratio = _ratio(groups.used, target_usage)
    counts_unready = bool(groups.unready) and ratio > 1
    if not counts_unready and not groups.missing:
        return current if tolerance.covers(ratio) else math.ceil(ratio * len(groups.used))
    used = dict(groups.used)
    for uid in groups.missing:
        if ratio < 1:
            used[uid] = assumed_usage[uid]
        elif ratio > 1:
            used[uid] = 0
    if counts_unready:
        used.update(dict.fromkeys(groups.unready, 0))
    cautious_ratio = _ratio(used, target_usage)
    ratios_disagree = (ratio < 1 < cautious_ratio) or (cautious_ratio < 1 < ratio)
    if tolerance.covers(cautious_ratio) or ratios_disagree:
        return current
    replicas = math.ceil(cautious_ratio * len(used))
    # The number of pods can differ from `current`, so the result can point in the wrong direction.
    adds_despite_low_usage = cautious_ratio < 1 and replicas > current
    removes_despite_high_usage = cautious_ratio > 1 and replicas < current
    if adds_despite_low_usage or removes_despite_high_usage:
        return current
    return replicas


def _ratio(used: Mapping[str, int], target_usage: Mapping[str, Fraction]) -> Fraction:
    """Return the total usage of the pods in `used`, divided by their total target. Raises InvalidError if
    that target is 0."""
    wanted = sum(target_usage[uid] for uid in used)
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
        containers = [one for one in measured if source.container in ("", one.name)]
        if not containers:
            groups.missing.add(uid)
        elif source.resource == "cpu" and not _is_past_startup(pod, containers, now):
            groups.unready.add(uid)
        else:
            groups.used[uid] = sum(
                one.cpu_millis if source.resource == "cpu" else one.memory_bytes for one in containers
            )
    return groups


def _is_past_startup(pod: core_pb2.Pod, measured: Sequence[api_pb2.ContainerUsage], now: float) -> bool:
    """Return whether the pod's CPU usage is that of normal work, not of its start."""
    ready = conditions.get(pod.status.conditions, "Ready")
    if ready is None or not pod.status.HasField("start_time"):
        return False
    started = pod.status.start_time.seconds
    changed = ready.last_transition_time.seconds
    if started + INITIALIZATION_SECONDS > now:
        measured_from = min((one.measured_at_ms - one.window_ms) / 1000 for one in measured)
        return ready.status == "True" and measured_from >= changed
    was_never_ready = ready.status != "True" and started + READINESS_DELAY_SECONDS > changed
    return not was_never_ready


def _request(source: Source, pod: core_pb2.Pod) -> int:
    """Return the request of the pod or container. Raises InvalidError if it has none."""
    if not source.container and (pod_request := pod.spec.resources.requests.get(source.resource)):
        return _amount(source.resource, pod_request)
    total, has_container = 0, False
    for container in pod.spec.containers:
        if source.container and container.name != source.container:
            continue
        has_container = True
        text = container.resources.requests.get(source.resource)
        if not text:
            error = InvalidError(
                f"missing request for {source.resource} in container {container.name}"
                f" of Pod {pod.metadata.name}"
            )
            raise Details(Fault.REQUEST_MISSING).attach_to(error)
        total += _amount(source.resource, text)
    if not has_container:
        raise InvalidError(f"pod {pod.metadata.name} has no container {source.container}")
    return total


def _amount(resource: str, text: str) -> int:
    return quantity.cpu_millis(text) if resource == "cpu" else quantity.byte_count(text)
