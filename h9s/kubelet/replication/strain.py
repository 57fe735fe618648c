"""Says how far a node's resyncs and comparisons have to slow down, for its pods and for Raft.

DRBD itself yields only to the writes of the same volume. Resyncs never stop, or a busy machine would keep its
volumes on one copy.
"""

from __future__ import annotations

import re
from pathlib import Path

from h9s.clock import Clock

#: How many times the rate is halved while programs wait for a processor or a disk.
_FOR_PODS = 2
#: How many times the rate is halved after a commit or the howbelet itself has been late.
_FOR_RAFT = 4
#: The share of the last 10 s in which some program has waited for a processor, or for a disk.
_PRESSURE = re.compile(r"some avg10=(\d+)")
#: From this share on, the machine counts as short of the resource.
_HIGH_PERCENT = 50
#: A longer delay counts as late, because a Raft leader that is silent for twice as long may be replaced.
_LATE_SECONDS = 0.5
#: How long resyncs stay slow after such a delay.
_MEMORY_SECONDS = 15.0


class Strain:
    """How strained the machine and the cluster are. `pressure` is the folder of the kernel's pressure stall
    information."""

    def __init__(self, clock: Clock, pressure: Path = Path("/proc/pressure")) -> None:
        self._clock, self._pressure = clock, pressure
        self._late_until = clock.monotonic()

    def note_delay(self, seconds: float) -> None:
        """Note how long a commit has taken, or how much too late the howbelet has woken up."""
        if seconds > _LATE_SECONDS:
            self._late_until = self._clock.monotonic() + _MEMORY_SECONDS

    def slowdown(self) -> int:
        """Return how often the rate is to be halved now."""
        if self._clock.monotonic() < self._late_until:
            return _FOR_RAFT
        return _FOR_PODS if any(map(self._is_short_of, ("cpu", "io"))) else 0

    def _is_short_of(self, resource: str) -> bool:
        try:
            found = _PRESSURE.match((self._pressure / resource).read_text(encoding="ascii"))
        except OSError:
            # Some kernels tell that only with the parameter psi=1.
            return False
        return found is not None and int(found[1]) >= _HIGH_PERCENT
