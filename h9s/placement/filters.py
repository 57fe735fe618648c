"""Filters: which nodes can take a pod, and for the others every reason, with numbers.

Each filter checks one thing and returns its reasons; a new one is a function added to `FILTERS`. Which of the
remaining nodes is best is decided in `score.py`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import NamedTuple

from h9s.api.nodes import device_files
from h9s.placement.node import ObservedNode
from h9s.placement.node_affinity import matches_any
from h9s.placement.pod_requirements import EPHEMERAL_STORAGE, PodRequirements
from h9s.placement.taints import NO_SCHEDULE, UNSCHEDULABLE, Taint, describe, untolerated
from h9s.syntax import quantity
from h9s.syntax.suggestions import nearest


class Shortage(NamedTuple):
    """A resource of which a node has too little. cpu is in thousandths; `free` is negative on a node that is
    overcommitted."""

    resource: str
    requested: int
    free: int
    allocatable: int


@dataclass(frozen=True)
class Reason:
    """A reason why a node cannot take a pod. Nodes with equal `summary` texts are counted together (as in `2
    Insufficient cpu`); `detail` is about this one node, with numbers."""

    filter: str
    summary: str
    detail: str
    shortage: Shortage | None = None
    #: The taints that the pod would have to tolerate.
    taints: tuple[Taint, ...] = ()
    #: What the filter objects to: a taint, a resource, a device, labels as `a=b,c=d`, or what a volume
    #: needs.
    subject: str = ""
    #: Whether the pod's volume exists, and the node cannot reach it.
    is_data_elsewhere: bool = False

    def __str__(self) -> str:
        return self.detail

    @property
    def is_regardless_of_other_pods(self) -> bool:
        """Whether the node would refuse the pod even if no other pod wanted to run there."""
        fixed = ("architecture", "nodeAffinity", "nodeSelector", "ready", "schedulable", "taints", "version")
        return self.is_data_elsewhere or self.filter in fixed


Filter = Callable[[PodRequirements, ObservedNode], list[Reason]]


_CORDONED_TAINTS = (Taint(UNSCHEDULABLE, "", NO_SCHEDULE),)


def _valid_pod(requirements: PodRequirements, node: ObservedNode) -> list[Reason]:
    del node
    if not requirements.error:
        return []
    return [
        Reason(
            "pod",
            f"pod asks for what cannot be understood: {requirements.error}",
            requirements.error,
            subject=requirements.error,
        )
    ]


def _schedulable(requirements: PodRequirements, node: ObservedNode) -> list[Reason]:
    if not node.unschedulable or untolerated(requirements.tolerations, _CORDONED_TAINTS) is None:
        return []
    detail = "unschedulable: the node is cordoned"
    return [Reason("schedulable", "node(s) were unschedulable", detail, taints=_CORDONED_TAINTS)]


def _ready(requirements: PodRequirements, node: ObservedNode) -> list[Reason]:
    if not node.not_ready:
        return []
    # A pod gets onto a node that is not ready only by tolerating these taints. If there are none, no pod can.
    if node.not_ready_taints and untolerated(requirements.tolerations, node.not_ready_taints) is None:
        return []
    detail = f"not ready: {node.not_ready}"
    return [Reason("ready", "node(s) were not ready", detail, taints=node.not_ready_taints)]


def _taints(requirements: PodRequirements, node: ObservedNode) -> list[Reason]:
    if not node.taints:
        return []
    taints = tuple(each for each in node.taints if untolerated(requirements.tolerations, (each,)))
    if not taints:
        return []
    text = f"untolerated taint {describe(taints[0])}"
    return [Reason("taints", f"node(s) had {text}", text, taints=taints, subject=describe(taints[0]))]


def _node_selector(requirements: PodRequirements, node: ObservedNode) -> list[Reason]:
    missing = [(key, value) for key, value in requirements.node_selector if node.labels.get(key) != value]
    if not missing:
        return []
    wanted = ",".join(f"{key}={value}" for key, value in missing)
    found = ", ".join(
        f"{key} is {node.labels[key]!r}" if key in node.labels else f"there is no label {key}"
        for key, _ in missing
    )
    summary = f"didn't match nodeSelector {wanted}"
    return [Reason("nodeSelector", f"node(s) {summary}", f"{summary}: {found}", subject=wanted)]


def _node_affinity(requirements: PodRequirements, node: ObservedNode) -> list[Reason]:
    if requirements.node_terms is None or matches_any(requirements.node_terms, node.name, node.labels):
        return []
    wanted = " or ".join(f"({term})" for term in requirements.node_terms) or "nothing at all"
    summary = "didn't match Pod's node affinity/selector"
    return [Reason("nodeAffinity", f"node(s) {summary}", f"{summary}: it requires {wanted}")]


def _devices(requirements: PodRequirements, node: ObservedNode) -> list[Reason]:
    if not requirements.devices:
        return []
    return [
        Reason("devices", f"node(s) had no device {path}", f"there is no device {path}", subject=path)
        for path in device_files.missing(requirements.devices, node.devices)
    ]


def _version(_requirements: PodRequirements, node: ObservedNode) -> list[Reason]:
    """Reject a node that is older than the previous release, which would ignore parts of a pod's spec."""
    if not node.is_too_old:
        return []
    text = "too old for this cluster"
    return [Reason("version", f"node(s) were {text}", f"{text}: upgrade it")]


def _host_ports(requirements: PodRequirements, node: ObservedNode) -> list[Reason]:
    taken = sorted(
        {
            f"{wanted.port}/{wanted.protocol}"
            for wanted in requirements.host_ports
            if any(wanted.conflicts(other) for other in node.host_ports)
        }
    )
    if not taken:
        return []
    return [
        Reason(
            "hostPorts",
            "node(s) didn't have free ports for the requested pod ports",
            f"host port {', '.join(taken)} is taken",
        )
    ]


def _resources(requirements: PodRequirements, node: ObservedNode) -> list[Reason]:
    reasons = []
    if node.pod_count >= node.max_pods:
        detail = f"Too many pods: {node.pod_count} of at most {node.max_pods}"
        shortage = Shortage("pods", 1, node.max_pods - node.pod_count, node.max_pods)
        reasons.append(Reason("resources", "Too many pods", detail, shortage))
    rows = (
        ("cpu", requirements.requests.cpu_millis, node.free.cpu_millis, node.allocatable.cpu_millis, _cores),
        (
            "memory",
            requirements.requests.memory_bytes,
            node.free.memory_bytes,
            node.allocatable.memory_bytes,
            _memory,
        ),
    )
    for name, requested, free, allocatable, text in rows:
        # A pod that requests nothing fits even on an overcommitted node.
        if requested and requested > free:
            detail = f"requested {text(requested)}, free {text(max(free, 0))} of {text(allocatable)}"
            summary = f"Insufficient {name}"
            shortage = Shortage(name, requested, free, allocatable)
            reasons.append(Reason("resources", summary, f"{summary}: {detail}", shortage, subject=name))
    for name, amount in requirements.extended:
        offered = node.extended.get(name, 0)
        free = node.free_for(requirements, name)
        # A node that cannot measure its disk offers no ephemeral storage, and is not limited by it.
        if amount > free and (name != EPHEMERAL_STORAGE or name in node.extended):
            show: Callable[[int], str] = _memory if name == EPHEMERAL_STORAGE else str
            detail = f"requested {show(amount)}, free {show(max(free, 0))} of {show(offered)}"
            subject = name
            if name not in node.extended and (meant := _similar_resource(name, node.extended)):
                subject += f" (did you mean {meant}?)"
            summary = f"Insufficient {subject}"
            shortage = Shortage(name, amount, free, offered)
            reasons.append(Reason("resources", summary, f"{summary}: {detail}", shortage, subject=subject))
    return reasons


def _cores(millis: int) -> str:
    return f"{millis / 1000:g}"


def _memory(count: int) -> str:
    """Format bytes in the largest binary unit that divides them evenly or leaves at least two digits before
    the point, so that people can compare amounts: `2Gi`, `1536Mi`, `10.5Gi`."""
    for power, suffix in ((3, "Gi"), (2, "Mi"), (1, "Ki")):
        if count >= 10 * 1024**power or (count and count % 1024**power == 0):
            return f"{count / 1024**power:.4g}{suffix}"
    return quantity.format_bytes(count)


#: The filters whose result does not depend on the pods of a node.
STATIC_FILTERS: tuple[Filter, ...] = (
    _valid_pod,
    _schedulable,
    _ready,
    _version,
    _taints,
    _node_selector,
    _node_affinity,
    _devices,
)
#: The filters that depend on the pods of a node. Adding a pod can make a node fail them, but never pass.
CAPACITY_FILTERS: tuple[Filter, ...] = (_host_ports, _resources)
#: In order: a summary counts a node under the first filter that rejects it.
FILTERS: tuple[Filter, ...] = (*STATIC_FILTERS, *CAPACITY_FILTERS)


def rejections(requirements: PodRequirements, node: ObservedNode) -> tuple[Reason, ...]:
    """Return all reasons why the node cannot take the pod, in the order of `FILTERS`; empty if it can."""
    return tuple(reason for check in FILTERS for reason in check(requirements, node))


def passes_static_filters(requirements: PodRequirements, node: ObservedNode) -> bool:
    """Return whether the node passes `STATIC_FILTERS`. Its resources and ports are not checked."""
    return not any(check(requirements, node) for check in STATIC_FILTERS)


def matches_node_affinity(requirements: PodRequirements, node: ObservedNode) -> bool:
    """Return whether the pod's node selector and required node affinity allow the node."""
    return not _node_selector(requirements, node) and not _node_affinity(requirements, node)


def tolerates_taints(requirements: PodRequirements, node: ObservedNode) -> bool:
    """Return whether the pod may be on the node as far as its readiness and its taints are concerned."""
    return (
        not _schedulable(requirements, node)
        and not _ready(requirements, node)
        and not _taints(requirements, node)
    )


def has_capacity(requirements: PodRequirements, node: ObservedNode) -> bool:
    """Return whether the node has enough free resources and ports for the pod, and may have one more pod.

    This is the most frequent call of all, so cpu and memory are compared here without building reasons."""
    if node.pod_count >= node.max_pods:
        return False
    cpu, memory = requirements.requests
    if cpu and cpu > node.allocatable.cpu_millis - node.requested.cpu_millis:
        return False
    if memory and memory > node.allocatable.memory_bytes - node.requested.memory_bytes:
        return False
    if not requirements.host_ports and not requirements.extended:
        return True
    return not any(check(requirements, node) for check in CAPACITY_FILTERS)


def _similar_resource(name: str, offered: Iterable[str]) -> str:
    """Return the offered resource whose name is about the same, or "" if there is none. Only the part after
    the slash is compared, such as `gpu` in `nvidia.com/gpu`."""
    by_word = {each.rpartition("/")[2]: each for each in offered}
    return by_word.get(nearest(name.rpartition("/")[2], by_word), "")
