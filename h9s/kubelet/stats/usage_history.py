"""Remembers the last hour's CPU and memory usage of the node and of its containers, in memory.

A reading has the total CPU time so far and the memory in use. A point is what is stored: a time, the average
CPU usage since the previous reading, and the memory in use.
"""

from __future__ import annotations

import asyncio
import logging
from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterable
from typing import NamedTuple, NoReturn

from h9s._pb import api_pb2
from h9s.clock import Clock
from h9s.concurrency.time_limit import time_limit
from h9s.kubelet.runtime.interface import Runtime, RuntimeFailureError
from h9s.kubelet.runtime.observed import ObservedContainer, ObservedPod
from h9s.kubelet.stats.usage import MIN_WINDOW, HostCounters

logger = logging.getLogger(__name__)

#: The time between two points, in seconds.
INTERVAL = 15
#: How long a point is kept, in seconds.
RETENTION = 3600
#: How long a request waits for the present usage. After that, it gets only the stored points.
_PRESENT_TIMEOUT_SECONDS = 2.5
#: The present usage is left out if the last point is younger than this: over so few seconds it would look
#: like a spike.
_PRESENT_WINDOW = 5.0
_MAX_VALUE = 2**32 - 1


class Reading(NamedTuple):
    """The counters at the moment `at`, which is in monotonic seconds. `run` is the id of the container that
    they belong to."""

    at: float
    cpu_nanos: int
    memory_bytes: int
    run: str = ""


class Series:
    """The points of one container, through its restarts, or of the node: 12 bytes each."""

    __slots__ = ("_cpu", "_last", "_memory", "_times")

    def __init__(self) -> None:
        self._last: Reading | None = None
        self._times = array("I")
        self._cpu = array("I")
        self._memory = array("I")

    def add(self, reading: Reading, *, age: float | None = None) -> None:
        """Store a point, with the average CPU usage since the last reading. A run's first reading has
        none to compare with, so its average is taken over `age`, the seconds since the run started. If `age`
        is None, that reading stores no point, and only serves as the start of the next average."""
        if point := self._point(reading, age):
            for column, value in zip((self._times, self._cpu, self._memory), point, strict=True):
                column.append(value)
        self._last = reading

    def forget_before(self, moment: float) -> None:
        """Drop the older points."""
        count = bisect_left(self._times, moment)
        del self._times[:count], self._cpu[:count], self._memory[:count]

    def message(
        self, *, epoch: float, present: Reading | None = None, age: float | None = None
    ) -> api_pb2.UsageSeries:
        """Return all points, and one for `present` as `add` would make it. `epoch` is the wall time at
        monotonic time 0, so that a step of the wall clock does not disorder the points."""
        points = list(zip(self._times, self._cpu, self._memory, strict=True))
        is_due = present is not None and (not points or present.at - points[-1][0] >= _PRESENT_WINDOW)
        if present is not None and is_due and (point := self._point(present, age)):
            points.append(point)
        return api_pb2.UsageSeries(
            times=[round(epoch) + at for at, _, _ in points],
            cpu_micros=[cpu for _, cpu, _ in points],
            memory_kibibytes=[memory for _, _, memory in points],
        )

    def _point(self, reading: Reading, age: float | None) -> tuple[int, int, int] | None:
        """Return the time, the CPU usage in millionths of a core and the memory in KiB for a reading, or None
        if it is too soon after the last one."""
        if self._last is not None and self._last.run == reading.run:
            # A CPU time that is a sum over processes falls when a process ends that nobody in the container
            # waits for.
            spent = max(0, reading.cpu_nanos - self._last.cpu_nanos)
            seconds = reading.at - self._last.at
        else:
            spent = reading.cpu_nanos
            seconds = age or 0.0
        if seconds < MIN_WINDOW or (self._times and int(reading.at) <= self._times[-1]):
            return None
        cpu = round(spent / seconds / 1000)
        memory = reading.memory_bytes // 1024
        return int(reading.at), min(cpu, _MAX_VALUE), min(memory, _MAX_VALUE)


class UsageHistory:
    """The recent usage of a node and its containers, measured every `INTERVAL` seconds. A pod's points are
    dropped with the pod."""

    def __init__(
        self,
        runtime: Runtime,
        observed: Callable[[], Iterable[ObservedPod]],
        *,
        clock: Clock,
        machine: HostCounters | None = None,
    ) -> None:
        """Create the history. `observed` returns the last observed state of each pod."""
        self._runtime = runtime
        self._observed = observed
        self._clock = clock
        self._host = machine or HostCounters()
        self._node = Series()
        #: By the pod's uid and the container's name.
        self._pods: dict[str, dict[str, Series]] = {}

    async def run(self) -> NoReturn:
        """Record until cancelled. While the runtime does not answer, the containers get no points."""
        while True:
            try:
                await self._record()
            except Exception:
                # Whatever the kernel or an engine answers, a missing point must not stop the howbelet.
                logger.exception("cannot record the usage")
            await asyncio.sleep(INTERVAL)

    async def read(self, request: api_pb2.UsageHistoryRequest) -> api_pb2.UsageHistoryResponse:
        """Return the history of the pods that the request names, or else of the node. Each series ends with a
        recent point, so a new container has a point after a second."""
        response = api_pb2.UsageHistoryResponse(interval_seconds=INTERVAL)
        epoch = self._clock.wall() - self._clock.monotonic()
        if not request.pod_uids:
            response.node.CopyFrom(self._node.message(epoch=epoch, present=self._read_node()))
            return response
        uids = set(request.pod_uids)
        pods = [
            pod
            for pod in self._observed()
            if pod.identity.uid in uids and request.namespace in ("", pod.identity.namespace)
        ]
        readings = await self._read_containers(pods, _PRESENT_TIMEOUT_SECONDS)
        for pod in pods:
            stored = self._pods.get(pod.identity.uid, {})
            running = {run.name: run for run in pod.running if run.id in readings}
            history = response.pods.add(uid=pod.identity.uid)
            for name in sorted(stored.keys() | running.keys()):
                run = running.get(name)
                present, age = (readings[run.id], self._age(run)) if run else (None, None)
                series = stored.get(name, Series()).message(epoch=epoch, present=present, age=age)
                if series.times:
                    history.containers[name].CopyFrom(series)
        return response

    async def _record(self) -> None:
        oldest = self._clock.monotonic() - RETENTION
        if reading := self._read_node():
            self._node.add(reading)
        self._node.forget_before(oldest)
        pods = list(self._observed())
        readings = await self._read_containers(pods, INTERVAL)
        self._pods = {pod.identity.uid: self._pods.get(pod.identity.uid, {}) for pod in pods}
        for pod in pods:
            containers = self._pods[pod.identity.uid]
            for run in pod.running:
                if run.id in readings:
                    if run.name not in containers:
                        containers[run.name] = Series()
                    containers[run.name].add(readings[run.id], age=self._age(run))
            for series in containers.values():
                series.forget_before(oldest)

    def _age(self, run: ObservedContainer) -> float | None:
        """Return how long a new container has run. Return None for one that has run longer than two
        intervals, such as one that ran before this howbelet, because its average since then says little about
        now."""
        age = None if run.started_at is None else self._clock.wall() - run.started_at
        return age if age is not None and age <= 2 * INTERVAL else None

    def _read_node(self) -> Reading | None:
        try:
            return Reading(self._clock.monotonic(), self._host.cpu_nanos(), self._host.memory_bytes())
        except OSError as error:
            logger.warning("cannot measure the node's usage: %s", error)
            return None

    async def _read_containers(self, pods: Iterable[ObservedPod], seconds: float) -> dict[str, Reading]:
        """Return the counters of the running containers, by id. There are none if the runtime fails or takes
        longer than `seconds`."""
        running = [run.id for pod in pods for run in pod.running]
        try:
            async with time_limit(seconds):
                samples = await self._runtime.sample(running) if running else {}
        except (RuntimeFailureError, TimeoutError, OSError) as error:
            # The howbelet warns of a runtime that does not answer.
            logger.debug("cannot measure the containers' usage: %r", error)
            return {}
        at = self._clock.monotonic()
        return {run: Reading(at, each.cpu_nanos, each.memory_bytes, run) for run, each in samples.items()}
