"""The scheduling loop.

Whenever pods are waiting, a *round* chooses their nodes. The resulting bindings are committed concurrently.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Any, NoReturn

from h9s._pb import coordination_pb2, core_pb2
from h9s.api.details import Details
from h9s.api.objects import key_of
from h9s.api.workloads.pods import unscheduled_message
from h9s.client import Client, EventRecorder
from h9s.client.caches.cache import Cache
from h9s.client.election import NAMESPACE
from h9s.clock import now_timestamp
from h9s.diagnosis.scheduling import plain_summary
from h9s.errors import ConflictError, H9sError, NotFoundError
from h9s.placement.preemption import Nomination
from h9s.placement.state import ALL_CLASSES, SchedulingCycle, SchedulingState
from h9s.scheduler import metrics
from h9s.scheduler.binding import CONFLICT_SECONDS, ERROR_SECONDS, Binder, batches
from h9s.scheduler.commits import Commit, leave_pending, mark_gated, preemption_message

logger = logging.getLogger(__name__)

COMPONENT = "howbe-scheduler"


class Scheduler:
    """One scheduler process. `watch` keeps its state current, also in standbys; `lead` schedules pods."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._recorder = EventRecorder(client, COMPONENT)
        self._binder = Binder(client, self._recorder, on_failure=self._retry)
        self._cache = Cache(client, ALL_CLASSES)
        self.nodes = self._cache.of(core_pb2.Node)
        self._state = SchedulingState()
        self._wakeup = asyncio.Event()
        metrics.PODS.labels("round").set_function(lambda: self._state.waiting_count)
        metrics.PODS.labels("change").set_function(lambda: self._state.unschedulable_count)
        metrics.PODS.labels("binding").set_function(lambda: self._state.binding_count)
        for collection in self._cache.collections:
            collection.add_handler(self._observe)

    async def watch(self) -> None:
        """Keep the cache current and write events, until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._cache.run(), name="cache")
            group.create_task(self._recorder.run(), name="events")

    async def lead(self) -> NoReturn:
        """Schedule until cancelled. `watch` must be running. May be run again."""
        # The cache must have all bindings of an earlier leader, or their resources would be given away
        # again. Any list returns the current revision, and Leases are listed because there are few of them.
        await self._cache.wait_for((await self._client.list(coordination_pb2.Lease, NAMESPACE)).revision)
        try:
            async with asyncio.TaskGroup() as group:
                while True:
                    self._carry_out(self._schedule(), group)
                    # Let other tasks run, because the wait below does not yield if pods are still waiting.
                    await asyncio.sleep(0)
                    self._wake()
                    await self._wakeup.wait()
        finally:
            # The state counts bindings and preemptions before they are committed. Those under way are
            # cancelled now.
            self._state.forget_all_assumed()
        raise AssertionError("scheduling does not end")

    def _observe(self, old: Any, new: Any) -> None:
        self._state.observe(old, new)
        self._wake()

    def _wake(self) -> None:
        """Let `lead` start another round, if any pod waits for one."""
        if self._state.waiting_count:
            self._wakeup.set()

    def _schedule(self) -> SchedulingCycle:
        self._wakeup.clear()
        with metrics.ROUND_SECONDS.time():
            return self._state.schedule()

    def _carry_out(self, decided: SchedulingCycle, group: asyncio.TaskGroup) -> None:
        for bindings in batches(decided.bindings):
            group.create_task(self._binder.bind_batch(bindings))
        for binding in decided.provisionings:
            group.create_task(self._binder.ask_provisioners(binding))
        now = now_timestamp(self._client.clock)
        for pod, why in decided.unschedulable:
            metrics.ATTEMPTS.labels("unschedulable").inc()
            if why.summary() != unscheduled_message(pod):
                details = Details(text=plain_summary(why))
                self._recorder.record(pod, "Warning", "FailedScheduling", why.explanation(), details)
            nomination = decided.nominations.get(key_of(pod))
            commit = leave_pending(pod, why, nomination, now)
            if nomination is not None and nomination.victims:
                group.create_task(self._preempt(pod, nomination, commit))
            elif commit:
                group.create_task(self._write_condition(pod, commit))
        for pod in decided.gated:
            group.create_task(self._write_condition(pod, mark_gated(pod, now)))

    async def _preempt(self, pod: core_pb2.Pod, nomination: Nomination, commit: Commit) -> None:
        node, victims, _ = nomination
        try:
            await self._client.commit(commit)
        except (ConflictError, NotFoundError) as error:
            logger.debug("nothing was preempted for %s: %s", pod.metadata.name, error.message)
            metrics.PREEMPTIONS.labels("conflict").inc()
            await asyncio.sleep(CONFLICT_SECONDS)
        except H9sError as error:
            logger.warning("nothing could be preempted for %s: %s", pod.metadata.name, error.message)
            metrics.PREEMPTIONS.labels("error").inc()
            self._recorder.record(pod, "Warning", "FailedPreemption", error.message)
            await asyncio.sleep(ERROR_SECONDS)
        else:
            metrics.PREEMPTIONS.labels("done").inc()
            message = f"Waiting for {len(victims)} preempted pod(s) to leave node {node}"
            self._recorder.record(pod, "Normal", "Preempting", message)
            for victim in victims:
                metrics.VICTIMS.labels("broken" if victim.broken_budget else "kept").inc()
                self._recorder.record(
                    victim.pod, "Normal", "Preempted", preemption_message(victim, pod, node)
                )
            return
        # The commit has failed, so take the preemption back and decide on the pod again.
        self._state.forget_victims(pod)
        self._wake()

    def _retry(self, pod: core_pb2.Pod) -> None:
        """Schedule a pod again that could not be bound."""
        self._state.forget_assumed(pod)
        self._wake()

    async def _write_condition(self, pod: core_pb2.Pod, commit: Commit) -> None:
        """Write why the pod is pending, unless it has changed since: that change starts another round."""
        try:
            await self._client.commit(commit)
        except (ConflictError, NotFoundError) as error:
            logger.debug("the condition of %s was not written: %s", pod.metadata.name, error.message)
        except H9sError as error:
            logger.warning("the condition of %s could not be written: %s", pod.metadata.name, error.message)
