"""Decides which pod is evicted for a shortage or for its own disk limits, and says why. Pure.

The invariant of a shortage: a critical pod is never evicted, and another one only if that helps to end the
shortage, or keeps the pod from taking what is left. `victim` has the steps.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from h9s._pb import core_pb2
from h9s.api.cluster.components import DISK_PRESSURE, MEMORY_PRESSURE, PID_PRESSURE
from h9s.api.workloads import pods
from h9s.kubelet.kernel.directories import DiskUse
from h9s.kubelet.settings.eviction import Signal
from h9s.placement.pod_requirements import EPHEMERAL_STORAGE, requirements_of
from h9s.syntax import quantity

#: The signals behind each condition of the node. A signal is one resource that is measured, such as the free
#: inodes of a disk.
SIGNALS = {
    MEMORY_PRESSURE: (Signal.MEMORY,),
    DISK_PRESSURE: (Signal.NODE_BYTES, Signal.IMAGE_BYTES, Signal.NODE_INODES, Signal.IMAGE_INODES),
    PID_PRESSURE: (Signal.PIDS,),
}
ON_IMAGE_DISK = (Signal.IMAGE_BYTES, Signal.IMAGE_INODES)
_INODES = (Signal.NODE_INODES, Signal.IMAGE_INODES)
#: The names of resources in messages. The signals that are missing here measure ephemeral storage.
_RESOURCES = {Signal.MEMORY: "memory", Signal.PIDS: "pids", **dict.fromkeys(_INODES, "inodes")}
#: The usual and the shortest pause between two measurements, in seconds.
_LONGEST_PAUSE = 1.0
_SHORTEST_PAUSE = 0.1


class Level(NamedTuple):
    """How much the machine has of one resource, and how much of it should stay available."""

    capacity: int
    available: int
    threshold: int

    @property
    def is_short(self) -> bool:
        """Whether the node is under pressure."""
        return self.available < self.threshold

    @property
    def goal(self) -> int:
        """How much should be freed, so that the resource is not short again at once."""
        return self.threshold * 3 // 2 - self.available


class Reading(NamedTuple):
    """One measurement of the machine.

    `levels` lacks the signals that cannot be measured. `has_pods` says whether the pods run on this machine.
    `is_one_disk` says whether the runtime's images and containers share a disk with the pods' emptyDirs.
    """

    levels: Mapping[Signal, Level]
    is_one_disk: bool = True
    has_pods: bool = True
    #: The memory that all pods use together, or None if that is not known.
    pods_memory: int | None = None

    @property
    def is_memory_outside_pods(self) -> bool:
        """Whether more memory is used outside pods than by them, and by more than what should stay
        available."""
        level = self.levels.get(Signal.MEMORY)
        if level is None or self.pods_memory is None:
            return False
        outside = level.capacity - level.available - self.pods_memory
        return outside > self.pods_memory + level.threshold

    def short(self, condition: str) -> list[Signal]:
        """Return the condition's signals that are below their thresholds."""
        return [each for each in SIGNALS[condition] if each in self.levels and self.levels[each].is_short]


@dataclass(frozen=True)
class PodDisk:
    """The disk space that is freed when a pod goes.

    `containers` has the layer and the log of each container's newest run, and `volumes` the emptyDirs on
    disk, both by name. `in_runtime` has all that the runtime keeps, also of earlier runs.
    """

    containers: Mapping[str, DiskUse] = field(default_factory=dict)
    volumes: Mapping[str, DiskUse] = field(default_factory=dict)
    in_runtime: tuple[DiskUse, ...] = ()

    def amount(self, signal: Signal, *, is_one_disk: bool) -> int:
        """Return how many of the pod's bytes or inodes count for the signal."""
        parts: list[DiskUse] = []
        if is_one_disk or signal in ON_IMAGE_DISK:
            parts += self.in_runtime
        if is_one_disk or signal not in ON_IMAGE_DISK:
            parts += self.volumes.values()
        return sum(part.inodes if signal in _INODES else part.bytes for part in parts)


class Use(NamedTuple):
    """What a pod's end would free of a resource.

    `growth` is how much of that came during the shortage. An inherited pod was started by a version that
    evicted nothing.
    """

    pod: core_pb2.Pod
    amount: int
    growth: int = 0
    is_inherited: bool = False


def victim(signal: Signal, level: Level, uses: Iterable[Use]) -> Use | None:
    """Return the pod to evict, or None if no pod's end would help, because something other than pods uses the
    resource."""
    if not level.is_short:
        return None
    # Rank the pods whose end would free anything.
    candidates = [use for use in uses if use.amount and not pods.is_critical(use.pod)]
    ranked = sorted(candidates, key=lambda use: _rank(use, signal))

    # Three groups are tried in turn: the large pods that use more than they request, all pods that use more
    # than they request, and all large pods. A pod is large if it uses at least a tenth of the goal. The first
    # group whose pods together could end the shortage supplies the victim.
    noticeable = max(level.goal // 10, 1)
    large = [use for use in ranked if use.amount >= noticeable]
    above_request = [use for use in ranked if _excess(use, signal) > 0]
    large_and_above_request = [use for use in above_request if use.amount >= noticeable]
    first = _first_of_sufficient_group((large_and_above_request, above_request, large), level.goal)

    # An inherited pod stays until the shortage is grave, and no other pod goes in its place.
    is_grave = level.available < level.threshold // 2
    if first is not None and (is_grave or not first.is_inherited):
        return first

    # No pod is evicted to end the shortage. But a large pod that has grown noticeably during the shortage is
    # evicted, so that it does not use up what is left.
    return next((use for use in large if use.growth >= noticeable), None)


def _first_of_sufficient_group(groups: Iterable[Sequence[Use]], goal: int) -> Use | None:
    """Return the first pod of the first group whose pods together use as much as the goal."""
    for group in groups:
        if sum(use.amount for use in group) >= goal:
            return group[0]
    return None


def _rank(use: Use, signal: Signal) -> tuple[bool, bool, int, int]:
    """Return the key that sorts the pod to evict first.

    Pods that have ended go first. The rest is Kubernetes' order: those that use more than they request, the
    lowest priority, and the most above the request.
    """
    excess = _excess(use, signal)
    return not pods.is_terminal(use.pod), excess <= 0, use.pod.spec.priority, -excess


def _excess(use: Use, signal: Signal) -> int:
    """Return how much more the pod uses than it requests. A pod that has ended has a right to nothing."""
    if pods.is_terminal(use.pod):
        return use.amount
    return use.amount - _request(use.pod, signal)


def _request(pod: core_pb2.Pod, signal: Signal) -> int:
    """Return how much the pod requests of the signal's resource. Pids and inodes cannot be requested."""
    requirements = requirements_of(pod)
    if signal is Signal.MEMORY:
        return requirements.requests.memory_bytes
    # Only the signals for ephemeral storage are missing from `_RESOURCES`.
    return 0 if signal in _RESOURCES else dict(requirements.extended).get(EPHEMERAL_STORAGE, 0)


def shortage(signal: Signal, level: Level) -> str:
    """Return a sentence that says how short the resource is."""
    available = _text(signal, level.available)
    threshold = _text(signal, level.threshold)
    return f"{signal} was {available}, below the threshold of {threshold}"


def eviction_message(signal: Signal, level: Level, use: Use) -> str:
    """Return why the pod is evicted. The message begins as Kubernetes' does, because people and alerts search
    for that."""
    resource = _RESOURCES.get(signal, EPHEMERAL_STORAGE)
    request = _request(use.pod, signal)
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
    """Return in words which limit the pod exceeds, or "" if none. The pod's own limit is the sum of its
    containers', or that of one init container. Raises InvalidError."""
    checks = [
        (f"emptyDir volume {each.name!r}", disk.volumes[each.name].bytes, each.empty_dir.size_limit)
        for each in pod.spec.volumes
        if each.name in disk.volumes
    ]
    # Sidecars and main containers run together, so their limits add up. A regular init container runs only
    # beside the sidecars that have started before it.
    long_running_bytes = init_peak_bytes = 0
    inits = {each.name for each in pod.spec.init_containers} - pods.sidecar_names(pod)
    for container in (*pod.spec.init_containers, *pod.spec.containers):
        limit = container.resources.limits.get(EPHEMERAL_STORAGE) or "0"
        checks.append(
            (f"container {container.name}", disk.containers.get(container.name, DiskUse()).bytes, limit)
        )
        if container.name in inits:
            init_peak_bytes = max(init_peak_bytes, long_running_bytes + quantity.byte_count(limit))
        else:
            long_running_bytes += quantity.byte_count(limit)
    total = sum(use.bytes for use in (*disk.containers.values(), *disk.volumes.values()))
    checks.append(("the pod", total, quantity.format_bytes(max(long_running_bytes, init_peak_bytes))))
    for what, used, limit in checks:
        if 0 < quantity.byte_count(limit or "0") < used:
            return f"Ephemeral storage: {what} used {_size(used)}, more than its limit of {limit}."
    return ""


def pause(before: Reading, after: Reading, seconds: float) -> float:
    """Return how long to wait before the next measurement. The sooner a falling level would be short, the
    shorter the wait. `seconds` is the time between the two readings."""
    wait_seconds = _LONGEST_PAUSE
    for signal, level in after.levels.items():
        fall = before.levels.get(signal, level).available - level.available
        # Every level wavers a little, so a fall of less than 5% of the threshold a second is ignored.
        # Otherwise the wait is a quarter of the time until the level would reach the threshold.
        if fall > level.threshold * seconds / 20:
            wait_seconds = min(wait_seconds, (level.available - level.threshold) / fall * seconds / 4)
    return max(wait_seconds, _SHORTEST_PAUSE)


def _text(signal: Signal, amount: int) -> str:
    return str(amount) if signal is Signal.PIDS or signal in _INODES else _size(amount)


def _size(count: int) -> str:
    for power, suffix in ((30, "Gi"), (20, "Mi"), (10, "Ki")):
        if count >> power:
            return f"{count / (1 << power):.4g}{suffix}"
    return str(count)
