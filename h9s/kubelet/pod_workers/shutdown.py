"""Ends all pods of a machine that shuts down, each at its moment. `pods/node_shutdown.py` has the rules."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection
from contextlib import suppress

from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.api.cluster.components import READY
from h9s.api.workloads import pods
from h9s.concurrency.tasks import cancel_and_wait
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError
from h9s.kubelet.context import NodeContext
from h9s.kubelet.pod_workers.pod_worker import PodWorker
from h9s.kubelet.pods import node_shutdown

logger = logging.getLogger(__name__)

#: How long killing containers after their grace period may take.
_KILL_SECONDS = 2.0
#: How often the other nodes are looked at, since they may shut down too.
_LOOK_SECONDS = 1.0
#: How long that may take: long enough for the apiservers to elect a new leader.
_AWAY_SECONDS = 3.0


class Shutdown:
    """One shutdown of the machine."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        #: Whether no replacement can come: no other node is ready, or no apiserver answers.
        self._is_alone = False
        #: This is set and replaced whenever a pod may not have to wait any longer.
        self._change = asyncio.Event()

    def notice_change(self) -> None:
        """Have the pods that wait with their stop decide again."""
        self._change.set()
        self._change = asyncio.Event()

    async def end(self, workers: Collection[PodWorker]) -> None:
        """End these pods within the time that the settings allow: first the ordinary ones, then the critical
        ones."""
        settings = self._context.settings
        critical = [worker for worker in workers if pods.is_critical(self._pod_of(worker))]
        ordinary = [worker for worker in workers if worker not in critical]
        total = settings.shutdown_grace_seconds
        for_critical = min(settings.shutdown_grace_critical_seconds, total) if critical else 0.0
        looking = asyncio.create_task(self._follow_other_nodes(), name="other nodes")
        try:
            await self._end_group(ordinary, total - for_critical)
            await self._end_group(critical, for_critical)
        finally:
            await cancel_and_wait(looking)

    async def _end_group(self, group: Collection[PodWorker], seconds: float) -> None:
        try:
            async with time_limit(seconds + _KILL_SECONDS):
                await asyncio.gather(*(self._end_pod(worker, group, seconds) for worker in group))
        except TimeoutError:
            left = [str(worker.observed.identity) for worker in group if not worker.ended.is_set()]
            logger.warning("pods that have not ended in time: %s", ", ".join(left))

    async def _end_pod(self, worker: PodWorker, group: Collection[PodWorker], seconds: float) -> None:
        """End a pod within `seconds`, as soon as it is not needed any more."""
        deadline = self._context.clock.wall() + seconds
        with suppress(TimeoutError):
            async with time_limit(node_shutdown.spare_seconds(self._pod_of(worker), seconds)):
                while self._is_needed(worker, group):
                    await self._change.wait()
        worker.shut_down(deadline)
        await worker.ended.wait()
        self.notice_change()

    def _is_needed(self, worker: PodWorker, group: Collection[PodWorker]) -> bool:
        running = (self._pod_of(each) for each in group if each.observed.running)
        return node_shutdown.is_needed(self._pod_of(worker), running, is_alone=self._is_alone)

    def _pod_of(self, worker: PodWorker) -> core_pb2.Pod:
        """Return the worker's pod, or an empty one if the API has dropped it."""
        return self._context.desired.get(worker.uid) or core_pb2.Pod()

    async def _follow_other_nodes(self) -> None:
        """Look at the other nodes until no replacement can come any more."""
        while await self._is_another_node_ready():
            # A pod whose containers have become unready wakes nobody when the API has stored that.
            self.notice_change()
            await asyncio.sleep(_LOOK_SECONDS)
        self._is_alone = True
        self.notice_change()

    async def _is_another_node_ready(self) -> bool:
        try:
            async with time_limit(_AWAY_SECONDS):
                nodes = (await self._context.client.list(core_pb2.Node)).items
        except (TimeoutError, H9sError) as error:
            logger.warning("no pod waits for a replacement, since the apiservers do not answer: %r", error)
            return False
        others = [node for node in nodes if node.metadata.name != self._context.settings.node_name]
        return any(conditions.is_true(node.status.conditions, READY) for node in others)
