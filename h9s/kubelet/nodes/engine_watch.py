"""Notices that the container runtime is away or late, and keeps the pods that do not need it in service.

Pods run on without Docker, so its absence alone ends none of them. The node takes no new pods meanwhile.
After `unhealthy_seconds`, each pod that has failed is given up, so that it is replaced on another node. If no
pod is left that works, the node stops its heartbeats too.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import NoReturn

from h9s._pb import meta_pb2
from h9s.api.cluster.components import RUNTIME_READY, RUNTIME_UNAVAILABLE
from h9s.concurrency.periods import sleep_until_next
from h9s.concurrency.time_limit import time_limit
from h9s.kubelet.context import NodeContext
from h9s.kubelet.pod_workers.pod_worker import PodWorker
from h9s.kubelet.pod_workers.workers import PodWorkers
from h9s.kubelet.runtime.interface import Engine, RuntimeFailureError

logger = logging.getLogger(__name__)

_PING_SECONDS = 2.0
#: After this time a ping is sent again, on a new connection.
_PING_TIMEOUT_SECONDS = 60.0
#: An engine that does not answer counts as away after this long. One that refuses connections counts as away
#: at once.
_SILENT_SECONDS = 10
#: A pod is looked after once its worker has waited so long for the runtime.
_LATE_SECONDS = 2.0


class EngineWatch:
    """Watches the container runtime of one node. `on_change` is called when `conditions` has changed."""

    def __init__(self, context: NodeContext, workers: PodWorkers, *, on_change: Callable[[], None]) -> None:
        self._context, self._workers, self._on_change = context, workers, on_change
        self._limit = context.settings.unhealthy_seconds
        #: Why the last ping has failed, and why the last listing of the runtime's pods has; "" if it has not.
        #: The howbelet does that listing, and sets `list_problem`.
        self.ping_problem = self.list_problem = ""
        #: Seconds without an answer. They are counted in ticks, and not read from the clock, so that a
        #: howbelet which got no processor for a while does not blame the engine.
        self._silence = 0
        #: The problem that was last announced.
        self._told = ""

    @property
    def _problem(self) -> str:
        silent = "the container runtime is not responding" if self._silence >= _SILENT_SECONDS else ""
        return self.ping_problem or self.list_problem or silent

    def is_healthy(self) -> bool:
        """Return whether the runtime has answered within `unhealthy_seconds`, or some pod works without
        it."""
        return self._silence < self._limit or any(
            worker.outage.survives for worker in self._workers.by_uid.values()
        )

    def conditions(self) -> list[meta_pb2.Condition]:
        """Return the node's condition that says whether the runtime responds."""
        if problem := self._problem:
            message = f"{problem}; the node accepts no new pods, and those that work keep running"
            return [
                meta_pb2.Condition(
                    type=RUNTIME_READY, status="False", reason=RUNTIME_UNAVAILABLE, message=message
                )
            ]
        message = "the container runtime is responding"
        return [meta_pb2.Condition(type=RUNTIME_READY, status="True", reason="Answering", message=message)]

    async def run(self) -> NoReturn:
        """Run until cancelled."""
        engine = self._context.runtime.engine
        # By pod uid: the task that looks after the pod in place of its worker, which waits for the runtime.
        tending: dict[str, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group:
            group.create_task(self._ping(engine))
            while True:
                await sleep_until_next(1.0)
                self._silence += 1
                self._announce()
                tending = {uid: task for uid, task in tending.items() if not task.done()}
                for uid, worker in self._workers.by_uid.items():
                    is_late = self._problem or self._waited(worker) >= _LATE_SECONDS
                    if engine is not None and is_late and uid not in tending:
                        tending[uid] = group.create_task(self._tend(engine, worker))
        raise AssertionError("watching does not end")

    async def _ping(self, engine: Engine | None) -> NoReturn:
        while True:
            try:
                if engine is not None:
                    async with time_limit(_PING_TIMEOUT_SECONDS):
                        await engine.ping()
            except RuntimeFailureError as error:
                self.ping_problem = error.message
            except TimeoutError:
                continue
            else:
                self.ping_problem = ""
                if not self.list_problem:
                    self._silence = 0
            await sleep_until_next(_PING_SECONDS)

    def _announce(self) -> None:
        problem, context = self._problem, self._context
        if problem:
            # A howbelet that has started without the runtime has no workers yet.
            self._workers.wake_all(context.desired.uids() - self._workers.by_uid.keys())
        if problem == self._told:
            return
        if not problem:
            logger.info("the container runtime is responding again")
            context.recorder.record(
                context.node, "Normal", RUNTIME_READY, "the container runtime is responding again"
            )
            self._workers.wake_all(self._workers.by_uid)
        elif not self._told:
            logger.warning("the container runtime is unavailable: %s", problem)
            context.recorder.record(context.node, "Warning", RUNTIME_UNAVAILABLE, problem)
        self._told = problem
        self._on_change()

    def _waited(self, worker: PodWorker) -> float:
        since = worker.outage.waiting_since
        return 0.0 if since is None else self._context.clock.monotonic() - since

    async def _tend(self, engine: Engine, worker: PodWorker) -> None:
        """Check the pod once in place of its worker. If the pod has failed and the runtime is overdue by
        `unhealthy_seconds`, the pod is given up."""
        # A long wait counts only for a pod that was ready. An engine that is only busy will get to the pods
        # that have yet to start.
        has_waited = worker.outage.was_ready and self._waited(worker) >= self._limit
        try:
            await worker.outage.tend(engine, is_overdue=has_waited or self._silence >= self._limit)
        except RuntimeFailureError as error:
            logger.warning("pod %s: %s", worker.observed.identity, error.message)
        except Exception:  # an error about one pod must not end the howbelet
            logger.exception("pod %s: unexpected error; trying again", worker.uid)
