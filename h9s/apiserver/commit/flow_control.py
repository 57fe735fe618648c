"""Priority queues for writes when more arrive than the leader can handle.

Building a transaction takes processor time of the event loop that also runs Raft. So each iteration of the
loop builds transactions for only a few milliseconds, and the others wait for the next iterations. Leases go
first, then people, then nodes, then controllers: they write most, and delays harm them least. A write that
has waited for long goes before all others, so that none starves. If a queue is so long that callers would
time out, new writes are refused at once, and the error says after how many seconds to try again.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from enum import Enum
from typing import NamedTuple

from h9s._pb import api_pb2, coordination_pb2
from h9s.api.kinds import kind_of
from h9s.apiserver import metrics
from h9s.apiserver.auth.user_info import SYSTEM
from h9s.clock import Clock
from h9s.errors import UnavailableError
from h9s.pki import ROLE_ADMIN, ROLE_NODE, ROLE_USER, Identity

#: How long one iteration of the event loop builds transactions; the last of them may take longer.
_ITERATION_SECONDS = 0.01
#: Transactions with less time than this between them belong to one iteration.
_GAP_SECONDS = 0.0005
#: After so long in a queue, a write goes first, whatever its priority.
_STARVATION_SECONDS = 1.0
#: Only one write in each such interval goes first for that reason. In a long overload, all writes of the
#: lowest priority have waited for long, and would otherwise take over.
_STARVATION_INTERVAL_SECONDS = 0.1
#: Writes that would wait for longer than this are refused.
_MAX_WAIT_SECONDS = 2.0
#: The weight of the last duration in the moving average.
_WEIGHT = 0.05
_LEASE = kind_of(coordination_pb2.Lease).type_url


class Priority(Enum):
    """The priority of a write, the highest first. The values are labels of the metrics."""

    LEASES = "leases"
    PEOPLE = "people"
    NODES = "nodes"
    CONTROLLERS = "controllers"


def priority_of(caller: Identity, operations: Sequence[api_pb2.Operation]) -> Priority:
    """Return the priority of a Commit: by the caller's role, and by what it writes."""
    if len(operations) == 1 and operations[0].object.type_url == _LEASE:
        return Priority.LEASES
    if caller.role == ROLE_ADMIN or (caller.role == ROLE_USER and not caller.name.startswith("system:")):
        return Priority.PEOPLE
    # What the apiserver writes itself is mostly about nodes: whether they are ready, their addresses.
    return Priority.NODES if caller is SYSTEM or caller.role == ROLE_NODE else Priority.CONTROLLERS


class _QueuedWrite(NamedTuple):
    """A write that waits for its transaction to be built."""

    queued_at: float
    #: The number of operations, which decides how long it takes.
    size: int
    run: Callable[[], None]


class _Queue:
    """The queue of one priority."""

    def __init__(self, priority: Priority) -> None:
        self.writes: deque[_QueuedWrite] = deque()
        #: The number of operations in all of `writes`.
        self.size = 0
        self._depth = metrics.FLOW_WAITING.labels(priority.value)
        self._wait_seconds = metrics.FLOW_WAIT_SECONDS.labels(priority.value)
        self.refused = metrics.FLOW_REFUSED.labels(priority.value)

    def put(self, write: _QueuedWrite) -> None:
        self.writes.append(write)
        self.size += write.size
        self._depth.set(len(self.writes))

    def take(self, now: float) -> _QueuedWrite:
        write = self.writes.popleft()
        self.size -= write.size
        self._depth.set(len(self.writes))
        self._wait_seconds.observe(now - write.queued_at)
        return write


class FlowControl:
    """The queues of one replica. They belong to one event loop."""

    def __init__(self, *, clock: Clock) -> None:
        self._clock = clock
        #: The highest priority first.
        self._queues = {priority: _Queue(priority) for priority in Priority}
        #: The length of all queues together.
        self._queued = 0
        self._is_scheduled = False
        #: When this iteration started to build transactions, and when the last one was built.
        self._started = self._ended = clock.monotonic()
        #: When a write was last preferred because it had waited for long.
        self._last_preferred = self._started
        #: The moving average of the time that one operation takes to build. It begins with a guess.
        self._seconds_per_operation = 0.0002

    def check(self, priority: Priority) -> UnavailableError | None:
        """Return the error for a new write of this priority, if its queue is too long."""
        if not self._queued:
            return None
        seconds = self._expected_wait(priority)
        if seconds <= _MAX_WAIT_SECONDS:
            return None
        self._queues[priority].refused.inc()
        # By then half of the queue is done.
        retry_after = seconds / 2
        return UnavailableError(
            f"the leader is overloaded: {seconds:.1f} s of writes are queued; "
            f"try again in {retry_after:.1f} s",
            retry_after=retry_after,
        )

    def run(self, priority: Priority, size: int, write: Callable[[], None]) -> None:
        """Call `write`, which builds a transaction of `size` operations: at once if nothing is queued and
        this iteration has time for it, otherwise from the queue."""
        now = self._clock.monotonic()
        if now - self._ended > _GAP_SECONDS:
            self._started = now
        if self._queued or now - self._started >= _ITERATION_SECONDS:
            self._queues[priority].put(_QueuedWrite(now, size, write))
            self._queued += 1
            self._schedule()
        else:
            self._run(now, size, write)

    def _expected_wait(self, priority: Priority) -> float:
        """Return the seconds that the queued writes of this and all higher priorities will take."""
        size = 0
        for each, queue in self._queues.items():
            size += queue.size
            if each is priority:
                break
        return size * self._seconds_per_operation

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_soon(self._run_queued)

    def _run_queued(self) -> None:
        """Run queued writes for one iteration."""
        self._is_scheduled = False
        now = self._started = self._clock.monotonic()
        try:
            while now - self._started < _ITERATION_SECONDS and (queue := self._next(now)) is not None:
                write = queue.take(now)
                self._queued -= 1
                now = self._run(now, write.size, write.run)
        finally:
            # The other writes must still run after an exception.
            if self._queued:
                self._schedule()

    def _next(self, now: float) -> _Queue | None:
        busy = [queue for queue in self._queues.values() if queue.writes]
        if not busy:
            return None
        oldest = min(busy, key=lambda queue: queue.writes[0].queued_at)
        is_starving = now - oldest.writes[0].queued_at > _STARVATION_SECONDS
        if is_starving and now - self._last_preferred > _STARVATION_INTERVAL_SECONDS:
            self._last_preferred = now
            return oldest
        return busy[0]

    def _run(self, now: float, size: int, write: Callable[[], None]) -> float:
        """Call `write`, add its duration to the moving average, and return the time at which it ended."""
        write()
        self._ended = self._clock.monotonic()
        took = (self._ended - now) / max(size, 1)
        self._seconds_per_operation += _WEIGHT * (took - self._seconds_per_operation)
        return self._ended
