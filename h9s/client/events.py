"""Events: what components tell users about objects. Recording one never blocks the component.

`record` only queues the event; a background task writes it, in batches. A repeated event (same object, type,
reason, message and details) increases the count of the first one.
"""

from __future__ import annotations

import asyncio
import logging
from collections import OrderedDict
from dataclasses import dataclass
from typing import Literal, NoReturn, TypeAlias

from h9s._pb import core_pb2, meta_pb2
from h9s.api.details import NO_DETAILS, PREFIX, Details
from h9s.api.kinds import ApiObject
from h9s.api.objects import object_reference
from h9s.client import operations as ops
from h9s.client.client import Client
from h9s.client.connection import metrics
from h9s.client.retry import DEFAULT_POLICY, Backoff, is_retriable
from h9s.clock import now_timestamp
from h9s.errors import AlreadyExistsError, H9sError, NotFoundError

logger = logging.getLogger(__name__)

#: Where events about cluster-scoped objects are written.
_FALLBACK_NAMESPACE = "default"
_BATCH = 100

EventSeverity: TypeAlias = Literal["Normal", "Warning"]


@dataclass
class _Series:
    """One event and its repeats."""

    event: core_pb2.Event
    #: Whether the Event object exists, so that a repeat updates it.
    stored: bool = False


class EventRecorder:
    """The queue of one component's events.

    `run` writes them; without it they are only queued, up to `capacity`.
    """

    def __init__(
        self,
        client: Client,
        component: str,
        *,
        host: str = "",
        capacity: int = 1000,
        remembered: int = 4096,
        interval: float = 0.5,
    ) -> None:
        """Make a recorder with an empty queue.

        At most `capacity` events wait to be written; more are dropped, and counted. Repeats are recognised
        for `remembered` different events. `interval` is the seconds between writes.
        """
        self._client = client
        self._source = core_pb2.EventSource(component=component, host=host)
        self._component = component
        self._capacity = capacity
        self._remembered = remembered
        self._interval = interval
        #: The events whose repeats are recognised, the least recently recorded first.
        self._series: OrderedDict[tuple[str, ...], _Series] = OrderedDict()
        #: The events that were recorded or repeated since they were last written.
        self._unwritten: dict[tuple[str, ...], _Series] = {}
        self._wakeup = asyncio.Event()
        #: The metric that counts the written events.
        self._written = metrics.EVENTS_RECORDED.labels(component)

    def record(
        self,
        obj: ApiObject,
        type: EventSeverity,  # noqa: A002
        reason: str,
        message: str,
        details: Details = NO_DETAILS,
    ) -> None:
        """Queue an event about `obj`. Returns at once and never fails."""
        about = object_reference(obj)
        key = (about.uid or f"{about.kind}/{about.namespace}/{about.name}", type, reason, message, *details)
        if key not in self._unwritten and len(self._unwritten) >= self._capacity:
            metrics.EVENTS_DROPPED.labels(self._component, "full").inc()
            return
        series = self._series.get(key)
        if series is None:
            series = self._series[key] = _Series(self._new_event(about, type, reason, message))
            series.event.metadata.annotations.update(details.written(PREFIX))
            while len(self._series) > self._remembered:
                self._series.popitem(last=False)
        self._series.move_to_end(key)
        series.event.count += 1
        series.event.last_timestamp.CopyFrom(now_timestamp(self._client.clock))
        self._unwritten[key] = series
        self._wakeup.set()

    async def run(self) -> NoReturn:
        """Write recorded events until cancelled, however long the apiservers are unavailable."""
        backoff = Backoff(DEFAULT_POLICY, self._client.rng)
        while True:
            await self._wakeup.wait()
            try:
                await self.flush()
                backoff.reset()
                await asyncio.sleep(self._interval)
            except H9sError as error:
                logger.warning("cannot write events yet: %s", error.message)
                await asyncio.sleep(backoff.next())

    async def flush(self) -> None:
        """Write everything recorded so far.

        Raises H9sError if the apiservers are unavailable; the events stay queued. Events that an apiserver
        refuses are dropped and counted.
        """
        self._wakeup.clear()
        while self._unwritten:
            keys = list(self._unwritten)[:_BATCH]
            batch = {key: self._unwritten.pop(key) for key in keys}
            try:
                await self._write(list(batch.values()))
            except BaseException:
                self._unwritten = batch | self._unwritten
                self._wakeup.set()
                raise

    async def _write(self, batch: list[_Series]) -> None:
        """Write the batch in one transaction, without those that an apiserver refuses."""
        while batch:
            operations = [ops.update(s.event) if s.stored else ops.create(s.event) for s in batch]
            try:
                await self._client.commit(operations)
            except H9sError as error:
                if is_retriable(error):
                    raise
                batch = self._without_refused(batch, error)
            else:
                for series in batch:
                    series.stored = True
                self._written.inc(len(batch))
                return

    def _without_refused(self, batch: list[_Series], error: H9sError) -> list[_Series]:
        """Return the part of a refused batch that may succeed, corrected where that helps."""
        if error.operation is None:
            self._drop(batch, error)
            return []
        series = batch[error.operation]
        if series.stored and isinstance(error, NotFoundError):
            # The Event was deleted meanwhile, so create it again.
            series.stored = False
        elif not series.stored and isinstance(error, AlreadyExistsError):
            series.event.metadata.name = self._new_name(series.event.involved_object.name)
        else:
            self._drop([series], error)
            return [other for other in batch if other is not series]
        return batch

    def _drop(self, refused: list[_Series], error: H9sError) -> None:
        logger.info("%d events were refused: %s", len(refused), error.message)
        metrics.EVENTS_DROPPED.labels(self._component, error.reason).inc(len(refused))

    def _new_event(
        self, about: meta_pb2.ObjectReference, severity: str, reason: str, message: str
    ) -> core_pb2.Event:
        return core_pb2.Event(
            metadata=meta_pb2.ObjectMeta(
                name=self._new_name(about.name), namespace=about.namespace or _FALLBACK_NAMESPACE
            ),
            involved_object=about,
            reason=reason,
            message=message,
            source=self._source,
            type=severity,
            first_timestamp=now_timestamp(self._client.clock),
        )

    def _new_name(self, name: str) -> str:
        # Events of one transaction share a revision, so the name contains the time to keep them in order.
        microseconds = int(self._client.clock.wall() * 1_000_000)
        return f"{name[:200]}.{microseconds:013x}{self._client.rng.getrandbits(32):08x}"
