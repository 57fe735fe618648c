"""Taints and tolerations."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple, Protocol, TypeVar

from h9s._pb import placement_pb2
from h9s.api.cluster.components import DISK_PRESSURE, MEMORY_PRESSURE, PID_PRESSURE

NO_SCHEDULE, PREFER_NO_SCHEDULE, NO_EXECUTE = EFFECTS = ("NoSchedule", "PreferNoSchedule", "NoExecute")
#: The effects that keep a pod from being scheduled to a node.
HARD_EFFECTS = frozenset({NO_SCHEDULE, NO_EXECUTE})

#: Keys of the taints that stand for the state of a node.
UNSCHEDULABLE = "node.kubernetes.io/unschedulable"
NOT_READY = "node.kubernetes.io/not-ready"
UNREACHABLE = "node.kubernetes.io/unreachable"
NETWORK_UNAVAILABLE = "node.kubernetes.io/network-unavailable"


class TaintLike(Protocol):
    """A taint, as a message or as a tuple."""

    @property
    def key(self) -> str: ...
    @property
    def value(self) -> str: ...
    @property
    def effect(self) -> str: ...


class TolerationLike(TaintLike, Protocol):
    """A toleration, as a message or as a tuple."""

    @property
    def operator(self) -> str: ...


class Taint(NamedTuple):
    """A taint in a form that can be compared and hashed."""

    key: str
    value: str
    effect: str


class Toleration(NamedTuple):
    """A toleration in a form that can be compared and hashed, without tolerationSeconds."""

    key: str
    operator: str
    value: str
    effect: str


#: By the node condition that they stand for.
PRESSURE_TAINTS = {
    DISK_PRESSURE: Taint("node.kubernetes.io/disk-pressure", "", NO_SCHEDULE),
    MEMORY_PRESSURE: Taint("node.kubernetes.io/memory-pressure", "", NO_SCHEDULE),
    PID_PRESSURE: Taint("node.kubernetes.io/pid-pressure", "", NO_SCHEDULE),
}
DISK_TOLERATION = Toleration(PRESSURE_TAINTS[DISK_PRESSURE].key, "Exists", "", NO_SCHEDULE)

T = TypeVar("T", bound=TaintLike)


def read_taint(taint: placement_pb2.Taint) -> Taint:
    """Convert a taint from a message to a tuple."""
    return Taint(taint.key, taint.value, taint.effect)


def read_toleration(toleration: placement_pb2.Toleration) -> Toleration:
    """Convert a toleration from a message to a tuple."""
    return Toleration(toleration.key, toleration.operator, toleration.value, toleration.effect)


def tolerates(toleration: TolerationLike, taint: TaintLike) -> bool:
    """Return whether the toleration matches the taint. An empty effect matches every effect, an empty key
    with operator Exists every key."""
    if toleration.effect and toleration.effect != taint.effect:
        return False
    if toleration.key and toleration.key != taint.key:
        return False
    if toleration.operator == "Exists":
        return True
    return bool(toleration.key) and toleration.operator in ("", "Equal") and toleration.value == taint.value


def untolerated(
    tolerations: Sequence[TolerationLike], taints: Iterable[T], *, effects: Collection[str] = HARD_EFFECTS
) -> T | None:
    """Return the first taint with one of the effects that is not tolerated; None if all are."""
    for taint in taints:
        if taint.effect in effects and not any(tolerates(each, taint) for each in tolerations):
            return taint
    return None


def seconds_tolerated(
    tolerations: Sequence[placement_pb2.Toleration], taints: Iterable[TaintLike]
) -> float | None:
    """Return how long a pod may stay on a node with these NoExecute taints (others are ignored): 0.0 if it
    may not stay, None if there is no limit. Of several tolerations that match a taint, the shortest time
    counts."""
    shortest: float | None = None
    for taint in taints:
        if taint.effect != NO_EXECUTE:
            continue
        matching = [each for each in tolerations if tolerates(each, taint)]
        if not matching:
            return 0.0
        times = [
            float(max(each.toleration_seconds, 0)) for each in matching if each.HasField("toleration_seconds")
        ]
        shortest = min((time for time in (*times, shortest) if time is not None), default=None)
    return shortest


def describe(taint: TaintLike) -> str:
    """Format a taint as `key=value:NoSchedule`, or as `key:NoSchedule` if it has no value."""
    value = f"={taint.value}" if taint.value else ""
    return f"{taint.key}{value}:{taint.effect}"
