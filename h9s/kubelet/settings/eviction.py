"""How much of a machine is kept from pods, and when a resource counts as short. The functions are pure."""

from __future__ import annotations

import enum
import math
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from fractions import Fraction
from typing import NamedTuple

from h9s.errors import InvalidError, UsageError
from h9s.syntax import quantity
from h9s.syntax.durations import parse_duration

MI = 1 << 20
GI = 1 << 30
DEFAULT_TRANSITION_PERIOD = "1m"
#: The reserve is the part of a resource that is kept for h9s and the system. With "pods", a common cgroup
#: limits all pods together, so that they cannot use the reserve.
ENFORCEMENTS = ("pods", "none")
RESERVABLE = ("cpu", "memory", "ephemeral-storage", "pid")


class Signal(enum.StrEnum):
    """What can run short, by Kubernetes' names. nodefs has the howbelet's data, imagefs the engine's."""

    MEMORY = "memory.available"
    NODE_BYTES = "nodefs.available"
    NODE_INODES = "nodefs.inodesFree"
    IMAGE_BYTES = "imagefs.available"
    IMAGE_INODES = "imagefs.inodesFree"
    PIDS = "pid.available"


RESOURCE_SIGNALS = {"memory": Signal.MEMORY, "ephemeral-storage": Signal.NODE_BYTES, "pid": Signal.PIDS}


class Amount(NamedTuple):
    """A share of a capacity, but no more than `at_most` and no less than `at_least`. On a small machine,
    `at_least` is lowered to a third of the capacity."""

    share: Fraction
    at_most: Fraction | float = math.inf
    at_least: int = 0

    def of(self, capacity: int) -> int:
        """Return the amount for this capacity."""
        return max(int(min(self.share * capacity, self.at_most)), min(self.at_least, capacity // 3))


# The upper bounds keep a large disk that has room for months from counting as full. The lower bounds are for
# small disks, where a pod has to be evicted before the apiserver is down to its own reserve of 256 MiB.
_DISK = Amount(Fraction(1, 10), 5 * GI, GI)
_INODES = Amount(Fraction(1, 20), 100_000, 50_000)
_PIDS = Amount(Fraction(1, 4), 4096)
_THRESHOLDS = {
    Signal.MEMORY: Amount(Fraction(1, 5), 100 * MI),
    Signal.NODE_BYTES: _DISK,
    Signal.NODE_INODES: _INODES,
    Signal.IMAGE_BYTES: _DISK,
    Signal.IMAGE_INODES: _INODES,
    Signal.PIDS: _PIDS,
}
#: The thresholds on somebody's own computer, since people work with disks that are nearly full.
_GUEST_THRESHOLDS = dict.fromkeys((Signal.NODE_BYTES, Signal.IMAGE_BYTES), Amount(Fraction(1, 3), 512 * MI))


@dataclass(frozen=True)
class EvictionPolicy:
    """When a node evicts pods, and what it keeps from them.

    `reserved` and `thresholds` have only what differs from the defaults. `transition_seconds` is how long a
    node condition such as MemoryPressure stays after the shortage has ended. `is_server` says that the
    control plane runs on the machine too.
    """

    reserved: Mapping[str, Amount] = field(default_factory=dict)
    thresholds: Mapping[Signal, Amount] = field(default_factory=dict)
    transition_seconds: float = parse_duration(DEFAULT_TRANSITION_PERIOD)
    #: Whether a common cgroup keeps the pods from using the reserve; see `ENFORCEMENTS`.
    bounds_pods: bool = False
    is_server: bool = False

    def threshold(self, signal: Signal, capacity: int) -> int:
        """Return the available amount below which the resource is short."""
        return self.thresholds.get(signal, _THRESHOLDS[signal]).of(capacity)

    def reserve(self, resource: str, capacity: int) -> int:
        """Return how much is kept for h9s and the system. CPU is counted in thousandths."""
        if resource in self.reserved and not self.leaves_nothing(resource, capacity):
            return self.reserved[resource].of(capacity)
        match resource:
            case "cpu":
                return min(200 if self.is_server else 100, capacity // 4)
            case "memory":
                # The reserve includes the programs' code: if that is pushed out of the cache, heartbeats
                # stall. A larger machine runs more pods, and the engine has processes for each.
                extra_for_size = min(max(capacity - GI, 0) // 20, 2 * GI) // MI * MI
                return min((640 if self.is_server else 512) * MI + extra_for_size, capacity * 3 // 5)
            case "pid":
                return _PIDS.of(capacity)
        # The remaining resource is "ephemeral-storage".
        return min(GI, capacity // 10)

    def leaves_nothing(self, resource: str, capacity: int) -> bool:
        """Return whether the reserve that was set is too large for this machine. The default holds then."""
        given = self.reserved.get(resource)
        return given is not None and 0 < capacity <= given.of(capacity) + self._margin(resource, capacity)

    def allocatable(self, resource: str, capacity: int) -> int:
        """Return what pods can use together before one of them is evicted."""
        left = max(capacity - self.reserve(resource, capacity) - self._margin(resource, capacity), 0)
        return left if resource in ("cpu", "pid") else left // MI * MI

    def _margin(self, resource: str, capacity: int) -> int:
        """Return the eviction threshold of a resource, or 0 if it has none."""
        return self.threshold(RESOURCE_SIGNALS[resource], capacity) if resource in RESOURCE_SIGNALS else 0


def reserve_of_copies(policy: EvictionPolicy, capacity: int) -> int:
    """Return how many bytes replicated volumes leave free on a disk for which pods are evicted. That is twice
    the threshold: the second half is for logs and images."""
    return 2 * policy.threshold(Signal.NODE_BYTES, capacity)


def eviction_policy(
    *,
    system_reserved: str = "",
    eviction_hard: str = "",
    eviction_pressure_transition_period: str = DEFAULT_TRANSITION_PERIOD,
    enforce_node_allocatable: str = "",
    is_server: bool = False,
    is_guest: bool = False,
) -> EvictionPolicy:
    """Return the policy that the howbelet's options ask for. `is_guest` says that the node is on somebody's
    own computer. Raises UsageError."""
    if enforce_node_allocatable not in ("", *ENFORCEMENTS):
        raise UsageError(
            f"enforce node allocatable: there is no {enforce_node_allocatable!r}; there are pods, none"
        )
    try:
        seconds = parse_duration(eviction_pressure_transition_period)
    except ValueError as error:
        raise UsageError(f"eviction pressure transition period: {error}") from error
    if seconds < 0:
        raise UsageError("eviction pressure transition period: it is negative")
    given = _amounts("eviction hard", eviction_hard, "<", [signal.value for signal in Signal])
    return EvictionPolicy(
        reserved=_amounts("system reserved", system_reserved, "=", RESERVABLE),
        thresholds=(_GUEST_THRESHOLDS if is_guest else {}) | {Signal(key): given[key] for key in given},
        transition_seconds=seconds,
        bounds_pods=enforce_node_allocatable == "pods" if enforce_node_allocatable else not is_guest,
        is_server=is_server,
    )


def _amounts(setting: str, text: str, sign: str, names: Collection[str]) -> dict[str, Amount]:
    """Parse a list of `NAME{sign}AMOUNT`, separated by commas. `setting` names the option in messages. Raises
    UsageError."""
    found = {}
    for entry in filter(None, map(str.strip, text.split(","))):
        name, has_sign, value = (part.strip() for part in entry.partition(sign))
        if not has_sign or name not in names:
            raise UsageError(f"{setting}: {entry!r} is not NAME{sign}AMOUNT with one of {', '.join(names)}")
        try:
            number = quantity.parse(value.removesuffix("%"))
        except InvalidError as error:
            raise UsageError(f"{setting}: {name}: {error.message}") from error
        if number < 0 or (value.endswith("%") and number >= 100):
            raise UsageError(f"{setting}: {name}: {value} is negative, or leaves nothing for pods")
        if value.endswith("%"):
            found[name] = Amount(number / 100)
        else:
            # A fixed amount is written as the whole capacity, but at most that amount.
            found[name] = Amount(Fraction(1), number * 1000 if name == "cpu" else number)
    return found
