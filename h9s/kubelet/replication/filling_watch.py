"""Measures the volumes that are in use on a node, and reacts when they fill up.

A volume that grows by itself reports `full_at_bytes`, its size when it was found to fill up, so that it gets
enlarged. Meanwhile it may get the *brake*: the kernel caches no writes for it, which slows its writers. The
module `filling` decides when each of these is due.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import NoReturn

from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api import previous_release
from h9s.api.volumes.replication import RAN_FULL
from h9s.client.events import EventRecorder
from h9s.clock import Clock
from h9s.kubelet.replication import filling
from h9s.kubelet.replication.filling import Gauge
from h9s.kubelet.replication.worker import VolumeWorker
from h9s.syntax.quantity import format_bytes

logger = logging.getLogger(__name__)

#: How often volumes are measured.
_MEASURE_SECONDS = 0.25
#: How often the watch checks whether a volume was full between two measurements.
_LOOK_BACK_SECONDS = 2.0
#: How often the event about a volume that stays full is repeated.
_EVENT_SECONDS = 300.0


@dataclass
class _Watched:
    """What the watch keeps about one volume between two measurements."""

    worker: VolumeWorker
    gauge: Gauge
    #: This is None at first, because an earlier howbelet may have left the brake on.
    is_braked: bool | None = None
    #: The last event, and its time.
    told: str = ""
    told_at: float = -math.inf

    def brake(self, *, is_on: bool) -> None:
        if is_on != self.is_braked:
            self.is_braked = is_on
            stack = self.worker.copy.stack
            try:
                filling.set_brake(stack.minor, is_on=is_on)
            except OSError as error:
                logger.warning(
                    "%s: cannot change how many writes the kernel caches: %s", stack.resource, error
                )


class FillingWatch:
    """Sets `full_at_bytes` of the workers, and records an event about each claim whose volume runs full."""

    def __init__(self, workers: Mapping[str, VolumeWorker], recorder: EventRecorder, clock: Clock) -> None:
        self._workers, self._recorder, self._clock = workers, recorder, clock
        self._watched: dict[str, _Watched] = {}

    async def run(
        self, on_change: Callable[[], None], next_round: Callable[[], Awaitable[object]]
    ) -> NoReturn:
        """Run until cancelled. `on_change` is called when a `full_at_bytes` has changed. While no volume is
        in use, it measures only each time that `next_round` returns."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._look_back(next_round), name="volumes that were full")
            try:
                while True:
                    if self.measure():
                        on_change()
                    if self._watched:
                        await asyncio.sleep(_MEASURE_SECONDS)
                    else:
                        await next_round()
            finally:
                for each in self._watched.values():
                    each.brake(is_on=False)

    def measure(self) -> bool:
        """Measure all volumes that are in use. Return whether that changes a report."""
        # The volumes that remain in `before` after the loop are no longer in use.
        before = self._watched
        self._watched = {}
        has_changed = False
        for name, worker in self._workers.items():
            record = worker.seen.record
            if record is None or not (worker.copy.users and worker.copy.is_mounted):
                continue
            try:
                usage = filling.measure(worker.copy.stack.mount_point, self._clock.monotonic())
            except OSError:
                # It was just unmounted.
                continue
            if (watched := before.pop(name, None)) is None:
                watched = _Watched(worker, Gauge(usage))
            else:
                watched.gauge.add(usage)
            self._watched[name] = watched
            gauge, grows = watched.gauge, record.spec.auto_grow
            if usage.is_full:
                self._tell(watched)
            # The brake only gains time for growing, so a volume that cannot grow gets none.
            cannot_grow = previous_release.cannot_grow(record.status)
            watched.brake(is_on=grows and gauge.should_brake and not cannot_grow)
            full_at_bytes = record.status.size_bytes if grows and gauge.should_grow else 0
            has_changed |= full_at_bytes != worker.full_at_bytes
            worker.full_at_bytes = full_at_bytes
        for each in before.values():
            each.brake(is_on=False)
        return has_changed

    async def _look_back(self, next_round: Callable[[], Awaitable[object]]) -> NoReturn:
        def were_full(candidates: list[_Watched]) -> list[_Watched]:
            return [
                each
                for each in candidates
                if filling.was_just_full(f"drbd{each.worker.copy.stack.minor}", each.gauge.usage)
            ]

        while True:
            await asyncio.sleep(_LOOK_BACK_SECONDS)
            if not self._watched:
                await next_round()
            # This needs a thread and skips frozen volumes, because the kernel may have to read from the
            # device.
            elif thawed := [each for each in self._watched.values() if not each.worker.frozen_seconds]:
                for each in await asyncio.to_thread(were_full, thawed):
                    self._tell(each)
                    each.gauge.hurry()

    def _tell(self, watched: _Watched) -> None:
        """Record an event about the claim of a full volume, unless the same event was recorded recently."""
        record, now = watched.worker.seen.record, self._clock.monotonic()
        if record is None or not record.spec.claim_name:
            return
        claim = ObjectMeta(namespace=record.spec.claim_namespace, name=record.spec.claim_name)
        what = "ran full" if watched.gauge.usage.free_inodes else "ran out of inodes for further files"
        message = f"its volume {what} at a size of {format_bytes(record.status.size_bytes)}"
        if message != watched.told or now - watched.told_at >= _EVENT_SECONDS:
            watched.told, watched.told_at = message, now
            self._recorder.record(PersistentVolumeClaim(metadata=claim), "Warning", RAN_FULL, message)
