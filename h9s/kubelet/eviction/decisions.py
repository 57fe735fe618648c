"""Decides which pod is evicted, and says why. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from h9s._pb import core_pb2
from h9s.api.cluster.components import DISK_PRESSURE, MEMORY_PRESSURE, PID_PRESSURE
from h9s.api.workloads import pods
from h9s.kubelet.kernel.directories import DiskUse
from h9s.kubelet.settings.eviction import Signal
from h9s.placement.pod_requirements import EPHEMERAL_STORAGE, requirements_of
from h9s.syntax import quantity

#: The signals behind each condition of the node.
SIGNALS = {
    MEMORY_PRESSURE: (Signal.MEMORY,),
    DISK_PRESSURE: (Signal.NODE_BYTES, Signal.IMAGE_BYTES, Signal.NODE_INODES, Signal.IMAGE_INODES),
    PID_PRESSURE: (Signal.PIDS,),
}
ON_IMAGE_DISK = (Signal.IMAGE_BYTES, Signal.IMAGE_INODES)
_INODES = (Signal.NODE_INODES, Signal.IMAGE_INODES)
_RESOURCES = {Signal.MEMORY: "memory", Signal.PIDS: "pids", **dict.fromkeys(_INODES, "inodes")}
#: Between two measurements: normally, and at least.
_LONGEST_PAUSE, _SHORTEST_PAUSE = 1.0, 0.1


class Level(NamedTuple):
    """How much there is of one resource."""

    capacity: int
    available: int
    threshold: int

    @property
    def is_short(self) -> bool:
        """Whether the node is under pressure."""
        return self.available < self.threshold

    @property
    def goal(self) -> int:
        """How much should be freed, so that it is not short again at once."""
        return self.threshold * 3 // 2 - self.available


class Reading(NamedTuple):
    """One measurement of the machine. A signal that cannot be measured is missing. `has_pods`: they run
    on this machine."""

    levels: Mapping[Signal, Level]
    is_one_disk: bool = True
    has_pods: bool = True

    def short(self, condition: str) -> list[Signal]:
        """Return the condition's signals that are below their thresholds."""
        return [each for each in SIGNALS[condition] if each in self.levels and self.levels[each].is_short]


@dataclass(frozen=True)
class PodDisk:
    """What goes with a pod. `containers`: the layer and log of each one's newest run, and `volumes`: the
    emptyDirs on disk, both by name. `in_runtime`: all that the runtime has, also of earlier runs."""

    containers: Mapping[str, DiskUse] = field(default_factory=dict)
    volumes: Mapping[str, DiskUse] = field(default_factory=dict)
    in_runtime: tuple[DiskUse, ...] = ()

    def amount(self, signal: Signal, *, is_one_disk: bool) -> int:
        """Return how much of it counts for the signal."""
        parts = [*self.in_runtime] if is_one_disk or signal in ON_IMAGE_DISK else []
        parts += self.volumes.values() if is_one_disk or signal not in ON_IMAGE_DISK else ()
        return sum(part.inodes if signal in _INODES else part.bytes for part in parts)


class Use(NamedTuple):
    """What a pod's end would free of a resource. `growth`: how much of that came during the shortage.
    `is_inherited`: it was started by a version that evicted nothing."""

    pod: core_pb2.Pod
    amount: int
    growth: int = 0
    is_inherited: bool = False


def victim(signal: Signal, level: Level, uses: Iterable[Use]) -> Use | None:
    """Return the pod to evict. None if no pod's end would help: what is short is somebody else's.

    Pods that have ended go first. Then Kubernetes' order: those that use more than they request, the lowest
    priority, the most above the request. Small pods are passed over where larger ones suffice. If an
    inherited pod is first, it stays until the shortage is grave, and no other goes in its place.
    """
    if not level.is_short:
        return None
    least = max(level.goal // 10, 1)

    def excess(use: Use) -> int:
        return use.amount - (0 if pods.is_terminal(use.pod) else _request(use.pod, signal))

    ranked = sorted(
        (use for use in uses if use.amount and not pods.is_critical(use.pod)),
        key=lambda use: (
            not pods.is_terminal(use.pod),
            excess(use) <= 0,
            use.pod.spec.priority,
            -excess(use),
        ),
    )
    above = [use for use in ranked if excess(use) > 0]
    large = [use for use in ranked if use.amount >= least]
    for group in ([use for use in above if use.amount >= least], above, large):
        if sum(use.amount for use in group) >= level.goal:
            if not group[0].is_inherited or level.available < level.threshold // 2:
                return group[0]
            break
    # Nobody is to end the shortage, but no pod may take what is left.
    return next((use for use in large if use.growth >= least), None)


def _request(pod: core_pb2.Pod, signal: Signal) -> int:
    requirements = requirements_of(pod)
    if signal is Signal.MEMORY:
        return requirements.requests.memory_bytes
    return 0 if signal in _RESOURCES else dict(requirements.extended).get(EPHEMERAL_STORAGE, 0)


def shortage(signal: Signal, level: Level) -> str:
    """Return a shortage in words."""
    available, threshold = _text(signal, level.available), _text(signal, level.threshold)
    return f"{signal} was {available}, below the threshold of {threshold}"


def eviction_message(signal: Signal, level: Level, use: Use) -> str:
    """Return why the pod is evicted. It begins as Kubernetes' does: people and alerts search for that."""
    resource, request = _RESOURCES.get(signal, EPHEMERAL_STORAGE), _request(use.pod, signal)
    return (
        f"The node was low on resource: {resource}. {shortage(signal, level)}. The pod used"
        f" {_text(signal, use.amount)} and requested {_text(signal, request) if request else 'none'}."
    )


def has_disk_limits(pod: core_pb2.Pod) -> bool:
    """Return whether `exceeded_limit` can find anything."""
    return any(volume.empty_dir.size_limit for volume in pod.spec.volumes) or any(
        EPHEMERAL_STORAGE in container.resources.limits
        for container in (*pod.spec.init_containers, *pod.spec.containers)
    )


def exceeded_limit(pod: core_pb2.Pod, disk: PodDisk) -> str:
    """Return which limit the pod exceeds, in words; "" if none. The pod's own limit is the sum of its
    containers', or that of one init container. Raises InvalidError."""
    checks = [
        (f"emptyDir volume {each.name!r}", disk.volumes[each.name].bytes, each.empty_dir.size_limit)
        for each in pod.spec.volumes
        if each.name in disk.volumes
    ]
    together = alone = 0
    inits = {each.name for each in pod.spec.init_containers} - pods.sidecar_names(pod)
    for container in (*pod.spec.init_containers, *pod.spec.containers):
        limit = container.resources.limits.get(EPHEMERAL_STORAGE) or "0"
        checks.append(
            (f"container {container.name}", disk.containers.get(container.name, DiskUse()).bytes, limit)
        )
        if container.name in inits:
            alone = max(alone, together + quantity.byte_count(limit))
        else:
            together += quantity.byte_count(limit)
    total = sum(use.bytes for use in (*disk.containers.values(), *disk.volumes.values()))
    checks.append(("the pod", total, quantity.format_bytes(max(together, alone))))
    for what, used, limit in checks:
        if 0 < quantity.byte_count(limit or "0") < used:
            return f"Ephemeral storage: {what} used {_size(used)}, more than its limit of {limit}."
    return ""


def pause(before: Reading, after: Reading, seconds: float) -> float:
    """Return how long to wait with the next measurement: shorter the sooner a falling level would be
    short."""
    found = _LONGEST_PAUSE
    for signal, level in after.levels.items():
        fall = before.levels.get(signal, level).available - level.available
        # Every level wavers a little.
        if fall > level.threshold * seconds / 20:
            found = min(found, (level.available - level.threshold) / fall * seconds / 4)
    return max(found, _SHORTEST_PAUSE)


def _text(signal: Signal, amount: int) -> str:
    return str(amount) if signal is Signal.PIDS or signal in _INODES else _size(amount)


def _size(count: int) -> str:
    for power, suffix in ((30, "Gi"), (20, "Mi"), (10, "Ki")):
        if count >> power:
            return f"{count / (1 << power):.4g}{suffix}"
    return str(count)
