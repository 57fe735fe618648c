"""How long something took in each of the last seconds, for people who watch a replica."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

from h9s._pb import cluster_pb2
from h9s.clock import Clock

KEPT_SECONDS = 120


@dataclass(slots=True)
class _Second:
    """The number, the sum and the longest of the durations that ended in one second."""

    wall_second: int
    count: int = 0
    total: float = 0.0
    longest: float = 0.0


class RecentLatency:
    """Durations, summed up by the second in which they ended. Any thread may add one."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._lock = threading.Lock()
        self._seconds: deque[_Second] = deque(maxlen=KEPT_SECONDS)

    def observe(self, duration: float) -> None:
        """Record a duration, in seconds, that has just ended."""
        now = int(self._clock.wall())
        with self._lock:
            seconds = self._seconds
            # If the clock was set back, forget the seconds that now lie in the future.
            while seconds and seconds[-1].wall_second > now:
                seconds.pop()
            if not seconds or seconds[-1].wall_second < now:
                seconds.append(_Second(now))
            last = seconds[-1]
            last.count += 1
            last.total += duration
            last.longest = max(last.longest, duration)

    def measure(self, work: Callable[[], None]) -> None:
        """Do the work and observe its duration."""
        started = self._clock.monotonic()
        work()
        self.observe(self._clock.monotonic() - started)

    def samples(self, seconds: int) -> list[cluster_pb2.LatencySample]:
        """Return a sample for each of the last `seconds` in which something ended, the oldest first."""
        now = int(self._clock.wall())
        with self._lock:
            return [
                cluster_pb2.LatencySample(
                    wall_second=each.wall_second,
                    count=each.count,
                    total_seconds=each.total,
                    longest_seconds=each.longest,
                )
                for each in self._seconds
                if now - seconds < each.wall_second <= now
            ]
