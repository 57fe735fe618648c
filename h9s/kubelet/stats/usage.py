"""Measures the CPU and memory usage of containers: their CPU time at two moments gives the rate.

Nothing is measured unless there is a request. If the last request was less than a minute ago, the result
is the average since then; the first request waits a second for the second measurement.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from h9s._pb import api_pb2
from h9s.clock import Clock
from h9s.kubelet.runtime.interface import ContainerSample, Runtime
from h9s.kubelet.runtime.observed import ObservedContainer, ObservedPod

#: The shortest time between two measurements that are compared, in seconds.
MIN_WINDOW = 1.0
#: The preferred time between them.
BEST_WINDOW = 15.0
#: How long a measurement is kept.
MAX_AGE = 60.0


class Measurement(NamedTuple):
    """The CPU time that was used until the moment `at`, which is in monotonic seconds."""

    at: float
    node_cpu_nanos: int
    containers: Mapping[str, ContainerSample]


def choose_base(earlier: Iterable[Measurement], now: float) -> Measurement | None:
    """Return the earlier measurement to compare with: the one nearest to the best window, or None if none is
    old enough and not too old."""
    fit = [moment for moment in earlier if MIN_WINDOW <= now - moment.at <= MAX_AGE]
    return min(fit, key=lambda moment: abs(now - moment.at - BEST_WINDOW), default=None)


class CpuRates(NamedTuple):
    """The average usage of the machine, and of containers by id, in billionths of a core."""

    node: int
    containers: Mapping[str, int]


def nano_cores(before_nanos: int, after_nanos: int, seconds: float) -> int:
    """Return the average usage between two moments, in billionths of a core. A counter that went back has
    started again at 0."""
    spent = after_nanos - before_nanos if after_nanos >= before_nanos else after_nanos
    return round(spent / seconds)


def cpu_millis(before_nanos: int, after_nanos: int, seconds: float) -> int:
    """Return the same as `nano_cores`, in thousandths of a core."""
    return round(nano_cores(before_nanos, after_nanos, seconds) / 1e6)


@dataclass(frozen=True)
class HostCounters:
    """The host's own counters in /proc."""

    proc: Path = Path("/proc")

    def cpu_nanos(self) -> int:
        """Return the CPU time that all processes have used since the machine started."""
        line = self.proc.joinpath("stat").read_text(encoding="ascii").splitlines()[0]
        user, nice, system, _idle, _iowait, irq, softirq = (int(word) for word in line.split()[1:8])
        return (user + nice + system + irq + softirq) * 10_000_000  # USER_HZ is 100 everywhere

    def memory_bytes(self) -> int:
        """Return the memory in use that the kernel cannot free at once."""
        lines = self.proc.joinpath("meminfo").read_text(encoding="ascii").splitlines()
        kilobytes = {name: int(rest.split()[0]) for name, _, rest in (line.partition(":") for line in lines)}
        return (kilobytes["MemTotal"] - kilobytes["MemAvailable"]) * 1024


class UsageMeter:
    """Measures the running containers of one node on request."""

    def __init__(
        self,
        runtime: Runtime,
        observed: Callable[[], Iterable[ObservedPod]],
        *,
        node_name: str,
        clock: Clock,
        machine: HostCounters | None = None,
    ) -> None:
        """Create the meter. `observed` returns the last observed state of each pod."""
        self._runtime = runtime
        self._observed = observed
        self._node_name = node_name
        self._clock = clock
        self._host = machine or HostCounters()
        self._earlier: deque[Measurement] = deque()
        self._lock = asyncio.Lock()

    async def usage(self, namespace: str = "") -> api_pb2.UsageResponse:
        """Return the usage of the node, and of the running containers of all pods, or of one namespace's."""
        return self._response(*await self._window(), namespace)

    async def cpu_rates(self) -> CpuRates:
        """Return the CPU usage of the node, and of its running containers."""
        base, latest = await self._window()
        running = [container for pod in self._observed() for container in pod.running]
        containers = {
            container.id: nano_cores(before.cpu_nanos, after.cpu_nanos, seconds)
            for container, before, after, seconds in self._compared(running, base, latest)
        }
        return CpuRates(
            nano_cores(base.node_cpu_nanos, latest.node_cpu_nanos, latest.at - base.at), containers
        )

    async def _window(self) -> tuple[Measurement, Measurement]:
        async with self._lock:
            # Concurrent callers share the measurements.
            base = choose_base(self._earlier, self._clock.monotonic())
            if base is None:
                base = await self._measure()
                await asyncio.sleep(MIN_WINDOW)
            return base, await self._measure()

    async def _measure(self) -> Measurement:
        running = [container.id for pod in self._observed() for container in pod.running]
        samples = await self._runtime.sample(running)
        moment = Measurement(self._clock.monotonic(), self._host.cpu_nanos(), samples)
        while self._earlier and moment.at - self._earlier[0].at > MAX_AGE:
            self._earlier.popleft()
        self._earlier.append(moment)
        return moment

    def _response(self, base: Measurement, latest: Measurement, namespace: str) -> api_pb2.UsageResponse:
        seconds = latest.at - base.at
        node_millis = cpu_millis(base.node_cpu_nanos, latest.node_cpu_nanos, seconds)
        response = api_pb2.UsageResponse()
        response.nodes.add(
            name=self._node_name,
            cpu_millis=node_millis,
            memory_bytes=self._host.memory_bytes(),
            measured_at_ms=int(self._clock.wall() * 1000),
            window_ms=int(seconds * 1000),
        )
        for pod in self._observed():
            if namespace in ("", pod.identity.namespace):
                containers = self._containers(pod.running, base, latest)
                if containers:
                    response.pods.add(**pod.identity._asdict(), containers=containers)
        return response

    def _containers(
        self, running: Iterable[ObservedContainer], base: Measurement, latest: Measurement
    ) -> list[api_pb2.ContainerUsage]:
        return [
            api_pb2.ContainerUsage(
                name=container.name,
                cpu_millis=cpu_millis(before.cpu_nanos, after.cpu_nanos, seconds),
                memory_bytes=after.memory_bytes,
                measured_at_ms=int(self._clock.wall() * 1000),
                window_ms=int(seconds * 1000),
            )
            for container, before, after, seconds in self._compared(running, base, latest)
        ]

    def _compared(
        self, running: Iterable[ObservedContainer], base: Measurement, latest: Measurement
    ) -> Iterator[tuple[ObservedContainer, ContainerSample, ContainerSample, float]]:
        """Yield the containers that were in both measurements, or have started since the first. Each comes
        with its two samples and the seconds between them."""
        wall = self._clock.wall()
        for container in running:
            after = latest.containers.get(container.id)
            if after is None:
                continue
            before = base.containers.get(container.id)
            seconds = latest.at - base.at
            if before is None:
                # The container is new, so its usage is the average since its start, when its counter was 0.
                age = wall - container.started_at if container.started_at is not None else 0.0
                if age < MIN_WINDOW:
                    continue
                before, seconds = ContainerSample(0, 0), age
            yield container, before, after, seconds
