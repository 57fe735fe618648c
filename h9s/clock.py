"""The sources of time and of random numbers, which code receives as arguments.

Nothing else in h9s asks the operating system what time it is or for a random number; everything
takes a `Clock` and a `random.Random`, so that a whole cluster can run on virtual time from a seed.
"""

from __future__ import annotations

import random
import time
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    import asyncio

    from google.protobuf.timestamp_pb2 import Timestamp

#: How many seconds a machine's clock may differ from a server's. New certificates are backdated by twice as
#: much, so any two machines accept each other's at once. A larger difference is a fault.
MAX_CLOCK_DIFFERENCE = 300.0


class Clock(Protocol):
    """A source of time."""

    def monotonic(self) -> float:
        """Return the seconds since an arbitrary moment. This time never goes back."""
        ...

    def wall(self) -> float:
        """Return the seconds since 1970. This time may jump."""
        ...


class SystemClock:
    """The machine's clocks."""

    def monotonic(self) -> float:
        return time.monotonic()

    def wall(self) -> float:
        return time.time()


def thread_seconds() -> float:
    """Return how much processor time the calling thread has used, in seconds."""
    return time.thread_time()


class LoopClock:
    """The running event loop's time, so that timers and clock agree on a virtual-time loop.

    `epoch` is the wall time, in seconds since 1970, at loop time 0.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, *, epoch: float = 1_700_000_000.0) -> None:
        self._loop = loop
        self._epoch = epoch

    def monotonic(self) -> float:
        return self._loop.time()

    def wall(self) -> float:
        return self._epoch + self._loop.time()


def system_random() -> random.Random:
    """Return a generator seeded by the operating system, for processes that run for real."""
    return random.SystemRandom()


def now_timestamp(clock: Clock) -> Timestamp:
    """Return the clock's wall time in whole seconds, as Kubernetes stamps its objects."""
    # Not at the top: programs that need nothing but the time start sooner.
    from google.protobuf.timestamp_pb2 import Timestamp

    return Timestamp(seconds=int(clock.wall()))


def seconds_of(moment: Timestamp) -> float:
    """Return a timestamp in seconds since 1970."""
    return moment.seconds + moment.nanos / 1e9


def wall_ms(clock: Clock) -> int:
    """Return the clock's wall time in milliseconds since 1970."""
    return int(clock.wall() * 1000)
