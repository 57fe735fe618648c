"""Starts a worker for each pod of a node, and ends all pods when the machine shuts down."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import aclosing
from typing import NoReturn

from h9s.kubelet.context import NodeContext
from h9s.kubelet.pod_workers.pod_worker import PodWorker
from h9s.kubelet.pod_workers.shutdown import Shutdown
from h9s.kubelet.pod_workers.worker_context import WorkerContext
from h9s.kubelet.probes.manager import ProbeManager
from h9s.kubelet.status.termination_messages import TerminationMessages


class PodWorkers:
    """The workers of one node's pods. A worker stays until nothing is left of its pod."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self.message_folder = context.data_dir / "messages"
        self.by_uid: dict[str, PodWorker] = {}
        self._group: asyncio.TaskGroup | None = None
        self._shutdown: Shutdown | None = None

    def start(self, group: asyncio.TaskGroup, shared: WorkerContext) -> None:
        """Let workers run from now on, as tasks of this group."""
        self._group, self._shared = group, shared

    def wake(self, uid: str) -> None:
        """Wake the pod's worker; make one if it has none. It does nothing before `start`."""
        if self._group is None:
            return
        if self._shutdown is not None:
            # This comes first, so that the worker already knows if its pod has to end.
            self._shutdown.notice_change()
        worker = self.by_uid.get(uid)
        if worker is None:
            worker = self.by_uid[uid] = self._new_worker(uid)
            self._group.create_task(self._work(worker), name=f"pod {uid}")
        worker.wake()

    def wake_all(self, uids: Iterable[str]) -> None:
        """Call `wake` for each of the pods."""
        for uid in sorted(uids):
            self.wake(uid)

    async def follow_runtime(self) -> NoReturn:
        """Wake a pod's worker when the runtime reports a change."""
        async with aclosing(self._context.runtime.events()) as events:
            async for uid in events:
                # An empty uid says that any pod may have changed.
                if uid:
                    self.wake(uid)
                else:
                    self.wake_all(self.by_uid.keys() | self._context.desired.uids())
        raise AssertionError("a runtime's events do not end")

    async def end_all(self) -> None:
        """End all pods within the time that the settings allow. A pod that arrives after this call is not
        started."""
        self.wake_all(self._context.desired.uids())
        self._shutdown = Shutdown(self._context)
        await self._shutdown.end(list(self.by_uid.values()))

    def _new_worker(self, uid: str) -> PodWorker:
        context = self._context
        probes = ProbeManager(
            context.runtime, clock=context.clock, recorder=context.recorder, wake=lambda: self.wake(uid)
        )
        worker = PodWorker(
            uid, self._shared, probes, TerminationMessages(uid, context.runtime, self.message_folder)
        )
        if self._shutdown is not None:
            worker.shut_down(context.clock.wall())
        return worker

    async def _work(self, worker: PodWorker) -> None:
        await worker.run()
        del self.by_uid[worker.uid]
