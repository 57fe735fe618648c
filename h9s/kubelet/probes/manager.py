"""Runs a pod's probes and lifecycle hooks while its worker waits."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from types import TracebackType
from typing import Any, Self

from h9s._pb import core_pb2, probes_pb2
from h9s.api.details import Check, Details
from h9s.clock import Clock
from h9s.concurrency.time_limit import time_limit
from h9s.kubelet.context import PodEventRecorder
from h9s.kubelet.metrics import PROBE_RESULTS, ProbeSeries
from h9s.kubelet.pods.sync_state import ContainerHealth, HookKind, HookState, ProbeResult
from h9s.kubelet.probes.desired_probes import DesiredProbe, ProbeKey, health_from_status
from h9s.kubelet.probes.handlers import ProbedContainer, ProbeTimeoutError, run_hook, run_probe
from h9s.kubelet.probes.http import ProbeError
from h9s.kubelet.probes.thresholds import (
    ProbeHistory,
    ProbeKind,
    Timings,
    is_final,
    next_delay_seconds,
    record_answer,
)
from h9s.kubelet.runtime.interface import GoneError, Runtime, RuntimeFailureError, RuntimeUnavailableError
from h9s.kubelet.runtime.observed import ObservedPod

#: The pause between two attempts to run a hook while the runtime is unavailable.
_HOOK_RETRY_SECONDS = 1.0
#: How long a failed probe waits for the runtime to say whether the container has ended.
_OBSERVE_SECONDS = 1.0
#: An exec probe may time out because the engine hangs. So its timeout counts as a failure only if the engine
#: then answers a ping within this time.
_ENGINE_SECONDS = 3.0
#: If a probe's timeout fires this much too late, the howbelet itself was not running, and may have missed the
#: answer.
_STALL_SECONDS = 1.0


class ProbeManager:
    """The probes and hooks of one pod. Their results are in `health` and `hooks`; the worker is woken when
    one changes. An unexpected error in a probe or hook ends the pod's worker."""

    def __init__(self, runtime: Runtime, *, clock: Clock, recorder: PodEventRecorder, wake: Any) -> None:
        """Create the manager. `wake` is called when a result changes."""
        self.health: dict[str, ContainerHealth] = {}
        self.hooks: dict[tuple[str, HookKind], HookState] = {}
        self._runtime = runtime
        self._clock = clock
        self._recorder = recorder
        self._wake = wake
        self._group = asyncio.TaskGroup()
        #: Containers that are being stopped but still have a readiness probe. Its failures cause no events.
        self._stopping: set[str] = set()
        self._counts = Counter[ProbeSeries]()
        self._probers: dict[ProbeKey, asyncio.Task[None]] = {}
        self._hook_tasks: dict[tuple[str, HookKind], asyncio.Task[None]] = {}

    async def __aenter__(self) -> Self:
        """Let probes and hooks run within the block."""
        await self._group.__aenter__()
        # The node's /metrics/probes is made from this registry.
        PROBE_RESULTS[self] = self._counts
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Cancel all probes and hooks."""
        del PROBE_RESULTS[self]
        for task in (*self._probers.values(), *self._hook_tasks.values()):
            task.cancel()
        await self._group.__aexit__(kind, error, trace)

    def take_reported_results(self, pod: core_pb2.Pod, observed: ObservedPod) -> None:
        """Start each newly seen container with the results in the pod's status, and drop the results and
        hooks of containers that have ended."""
        running = {run.id for run in observed.running}
        for gone in self.health.keys() - running:
            del self.health[gone]
        for key in [key for key in self.hooks if key[0] not in running]:
            self.cancel_hook(*key)
            del self.hooks[key]
        if running - self.health.keys():
            reported = health_from_status(pod)
            for new in running - self.health.keys():
                self.health[new] = reported.get(new) or ContainerHealth()

    def follow(self, pod: core_pb2.Pod, wanted: Mapping[ProbeKey, DesiredProbe]) -> None:
        """Run exactly these probes."""
        for key in self._probers.keys() - wanted.keys():
            self._probers.pop(key).cancel()
        self._stopping = {key.container_id for key, probe in wanted.items() if probe.is_stopping}
        for key in wanted.keys() - self._probers.keys():
            self._probers[key] = self._start(self._probe(pod, key, wanted[key]), f"{key.kind.value} probe")

    def start_hook(self, pod: core_pb2.Pod, target: ProbedContainer, kind: HookKind) -> None:
        """Run this hook of the target container."""
        key = (target.container_id, kind)
        self.hooks[key] = HookState.RUNNING
        self._hook_tasks[key] = self._start(self._hook(pod, target, kind), f"{kind.value} hook")

    def cancel_hook(self, container_id: str, kind: HookKind) -> None:
        """Stop the hook. It does nothing if it has ended, or never began."""
        task = self._hook_tasks.pop((container_id, kind), None)
        if task is not None:
            task.cancel()

    def _start(self, work: Coroutine[Any, Any, None], name: str) -> asyncio.Task[None]:
        return self._group.create_task(work, name=name)

    # -- probes

    async def _probe(self, pod: core_pb2.Pod, key: ProbeKey, wanted: DesiredProbe) -> None:
        timings = Timings.of(wanted.probe)
        target = wanted.target
        has_succeeded = wanted.result is ProbeResult.SUCCESS
        # The start time may lie in the future, if it comes from another clock or this clock was set back.
        age = max(self._clock.wall() - wanted.started_at, 0.0)
        await run_prober(
            partial(self._run_probe, pod, target, wanted.probe, timings.timeout_seconds),
            kind=key.kind,
            timings=timings,
            history=ProbeHistory(wanted.result, has_succeeded=has_succeeded),
            first_in_seconds=timings.initial_delay_seconds - age,
            clock=self._clock,
            on_answer=partial(self._on_answer, pod, key, target.container.name),
        )

    async def _run_probe(
        self, pod: core_pb2.Pod, target: ProbedContainer, probe: probes_pb2.Probe, timeout_seconds: float
    ) -> None:
        """Run a probe once. Raises GoneError if it fails because the container has ended meanwhile, and
        RuntimeUnavailableError if it times out because the engine or the howbelet hangs."""
        due = self._clock.monotonic() + timeout_seconds
        try:
            await run_probe(self._runtime, target, probe, timeout_seconds=timeout_seconds)
        except ProbeError as error:
            if isinstance(error, ProbeTimeoutError):
                if probe.HasField("exec"):
                    await self._require_engine()
                elif self._clock.monotonic() > due + _STALL_SECONDS:
                    raise RuntimeUnavailableError("the howbelet was held up during the probe") from None
            if await self._has_ended(pod, target):
                raise GoneError(f"container {target.container_id} has ended") from None
            raise

    async def _require_engine(self) -> None:
        try:
            if (engine := self._runtime.engine) is not None:
                async with time_limit(_ENGINE_SECONDS):
                    await engine.ping(thorough=True)
        except TimeoutError:
            raise RuntimeUnavailableError("the engine was held up during the probe") from None

    async def _has_ended(self, pod: core_pb2.Pod, target: ProbedContainer) -> bool:
        """Return whether the container has ended. Return False if the runtime does not say, because a probe
        that has run counts even then."""
        with suppress(TimeoutError, RuntimeUnavailableError):
            async with time_limit(_OBSERVE_SECONDS):
                observed = await self._runtime.observe(pod.metadata.uid)
            return all(run.id != target.container_id for run in observed.running)
        return False

    def _on_answer(
        self, pod: core_pb2.Pod, key: ProbeKey, name: str, history: ProbeHistory, error: ProbeError | None
    ) -> None:
        """Count an answer, record an event for a failure, and wake the worker if the result has changed."""
        if error or history.successes:
            names = pod.metadata.namespace, pod.metadata.name, pod.metadata.uid, name
            self._counts[ProbeSeries(*names, key.kind.value, "failed" if error else "successful")] += 1
        if error and key.container_id not in self._stopping:
            message = f"{key.kind.value} probe failed: {error.message}"
            details = Details.of_error(error)._replace(container=name, check=Check[key.kind.name])
            self._recorder.record(pod, "Warning", "Unhealthy", message, details)
        known = self.health.get(key.container_id, ContainerHealth())
        match key.kind:
            case ProbeKind.STARTUP:
                health = replace(known, startup=history.result)
            case ProbeKind.LIVENESS:
                health = replace(known, liveness=history.result)
            case ProbeKind.READINESS:
                health = replace(known, readiness=history.result)
        if health != known:
            self.health[key.container_id] = health
            self._wake()

    # -- hooks

    async def _hook(self, pod: core_pb2.Pod, target: ProbedContainer, kind: HookKind) -> None:
        key = (target.container_id, kind)
        try:
            await self._run_hook(target, kind)
        except ProbeError as error:
            message = f"the {kind.value} hook of container {target.container.name} failed: {error.message}"
            details = Details.of_error(error)._replace(container=target.container.name, check=kind.value)
            self._recorder.record(pod, "Warning", f"Failed{kind.value}Hook", message, details)
            self.hooks[key] = HookState.FAILED
        else:
            self.hooks[key] = HookState.DONE
        self._hook_tasks.pop(key, None)
        self._wake()

    async def _run_hook(self, target: ProbedContainer, kind: HookKind) -> None:
        """Run a hook. Run it again if the runtime went away meanwhile, since a hook has to run at least
        once."""
        while True:
            try:
                await run_hook(self._runtime, target, handler_of(target.container, kind))
                return
            except RuntimeUnavailableError:
                await asyncio.sleep(_HOOK_RETRY_SECONDS)


def handler_of(container: core_pb2.Container, kind: HookKind) -> probes_pb2.LifecycleHandler:
    """Return the container's hook of that kind, which is empty if it has none."""
    lifecycle = container.lifecycle
    return lifecycle.post_start if kind is HookKind.POST_START else lifecycle.pre_stop


async def run_prober(
    question: Callable[[], Awaitable[None]],
    *,
    kind: ProbeKind,
    timings: Timings,
    history: ProbeHistory,
    first_in_seconds: float,
    clock: Clock,
    on_answer: Callable[[ProbeHistory, ProbeError | None], None],
) -> None:
    """Run a probe periodically until its result is final, at first after `first_in_seconds`. `question`
    raises ProbeError if the probe fails. If it raises RuntimeFailureError, the probe could not run, and
    counts neither as success nor as failure. `on_answer` gets the history, and why a counted failure
    failed (None otherwise)."""
    await asyncio.sleep(max(first_in_seconds, 0.0))
    while not is_final(history, kind):
        failure, asked_at = None, clock.monotonic()
        try:
            await question()
        except ProbeError as error:
            failure = error
        except RuntimeFailureError:
            # An error of the engine says nothing about the container.
            await asyncio.sleep(timings.period_seconds)
            continue
        before = history
        history = record_answer(history, timings, is_success=failure is None, now=asked_at)
        on_answer(history, failure if history.failures > before.failures else None)
        next_at = asked_at + next_delay_seconds(history, timings, kind, now=asked_at)
        await asyncio.sleep(max(next_at - clock.monotonic(), 0.0))
