"""Looks after a pod while its worker waits for the runtime: probes it, reports it, and ends it if it has
failed and is deleted. The worker takes over again with its next observation."""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

from h9s._pb import core_pb2
from h9s.api.workloads import pods
from h9s.kubelet.pod_workers.worker_context import WorkerContext
from h9s.kubelet.pods.claim_holds import claims_of, hold_on
from h9s.kubelet.pods.sync_state import PodSyncState, remember
from h9s.kubelet.probes.desired_probes import desired_probes
from h9s.kubelet.probes.manager import ProbeManager
from h9s.kubelet.runtime.interface import Engine
from h9s.kubelet.runtime.observed import ObservedPod
from h9s.kubelet.status import outage_status
from h9s.kubelet.status.pod_status import pod_status
from h9s.kubelet.status.termination_messages import TerminationMessages


class LastKnown(NamedTuple):
    """What a worker knows of its pod."""

    observed: ObservedPod
    sync_state: PodSyncState


class PodOutage:
    """Looks after one pod while the runtime does not answer. Calls of `tend` must not overlap."""

    def __init__(
        self,
        uid: str,
        context: WorkerContext,
        probes: ProbeManager,
        messages: TerminationMessages,
        last_known: Callable[[], LastKnown],
    ) -> None:
        self._uid, self._context, self._probes, self._messages = uid, context, probes, messages
        self._last_known = last_known
        #: The monotonic time since when the worker tries to observe the pod, or None if it has succeeded.
        self.waiting_since: float | None = None
        #: Whether the pod was ready at that time.
        self.was_ready = False
        #: Whether `tend` has found that the pod still works.
        self.survives = False
        #: How often the worker has observed the pod.
        self._observations = 0
        #: When `_end` began to stop the pod, in monotonic seconds; None if it has not.
        self._stopping_since: float | None = None
        #: Whether `_end` has finished the pod.
        self._is_ended = False

    @contextmanager
    def observing(self) -> Iterator[None]:
        """Mark the block in which the worker observes the pod, so that a long wait for the runtime is
        noticed."""
        if self.waiting_since is None:
            self.waiting_since = self._context.clock.monotonic()
            pod = self._context.desired.get(self._uid)
            self.was_ready = pod is not None and pods.is_ready(pod)
        yield
        # This is not reached if the observation raises an error, so the wait goes on across failed attempts.
        self.waiting_since = None
        self._observations += 1

    async def tend(self, engine: Engine, *, is_overdue: bool) -> None:
        """Look at the pod once. With `is_overdue`, a pod that has failed is given up instead of waiting for
        the runtime to return. Raises RuntimeFailureError."""
        observations = self._observations
        pod = self._pod()
        has_worker_begun = observations > 0 or self.waiting_since is not None
        if pod is None or self._is_ended or not has_worker_begun:
            self.survives = False
            return
        seen = outage_status.last_seen(pod, self._last_known().observed)
        ids = [run.id for run in seen.running]
        ended = await engine.ended(ids)
        pod = self._pod()
        # `ended` is None if the processes cannot be seen. If the worker has observed the pod meanwhile, it
        # has taken over again.
        if pod is None or ended is None or observations != self._observations:
            return
        is_over = pods.is_terminal(pod)
        self.survives = not is_over and self._report(pod, outage_status.without(seen, ended), is_overdue)
        is_due = self._stopping_since is not None or (is_overdue and not self.survives)
        if is_due and pod.metadata.HasField("deletion_timestamp"):
            await self._end(engine, pod, ids)

    def _pod(self) -> core_pb2.Pod | None:
        """Return the pod with its latest status."""
        pod = copy.deepcopy(self._context.desired.get(self._uid))
        if pod is not None:
            pod.status.CopyFrom(copy.deepcopy(self._context.statuses.latest(pod)))
        return pod

    def _report(self, pod: core_pb2.Pod, living: ObservedPod, is_overdue: bool) -> bool:
        """Probe the pod and report its status. Return whether it is still at work."""
        probes, now = self._probes, self._context.clock.wall()
        probes.take_reported_results(pod, living)
        sync_state = self._last_known().sync_state.with_probe_results(probes.health, probes.hooks)
        is_held = hold_on(pod, claims_of(pod), self._context.holds) is not None
        probes.follow(pod, {} if is_held else desired_probes(pod, living, sync_state))
        status = outage_status.outage_status(pod, living, sync_state, now=now)
        has_failed = outage_status.has_failed(pod, status, living, sync_state)
        if has_failed and is_overdue:
            outage_status.give_up(status, now=now)
        self._context.statuses.report(pod, status)
        return not has_failed

    async def _end(self, engine: Engine, pod: core_pb2.Pod, ids: list[str]) -> None:
        """Stop a deleted pod without the runtime, and finish it once nothing runs. Its replacement may be
        waiting for its name or its volumes."""
        context = self._context
        if self._stopping_since is None:
            self._stopping_since = context.clock.monotonic()
            # A frozen engine may still have a request to start a container. Removing the files for the
            # termination messages makes that start fail.
            self._messages.forget()
        waited = context.clock.monotonic() - self._stopping_since
        if not await engine.stop(self._uid, ids, kill=waited >= pod.metadata.deletion_grace_period_seconds):
            return
        await context.run_options.release(self._uid)
        self._is_ended = True
        if not pods.is_terminal(pod):
            nothing = ObservedPod(self._last_known().observed.identity)
            now = context.clock.wall()
            sync_state = remember(self._last_known().sync_state, pod, nothing, now, reported=pod.status)
            names = {"host_ip": context.settings.host_ip, "runtime_name": context.runtime.name}
            context.statuses.report(pod, pod_status(pod, nothing, sync_state, {}, now=now, **names))
        context.statuses.finish(pod)
