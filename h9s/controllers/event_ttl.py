"""Deletes old events."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import ClassVar

from h9s._pb import core_pb2
from h9s.client import operations
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller
from h9s.controllers.decision import Decision

#: The controller's only key.
_EVERYTHING = "events"
_LONGEST_INTERVAL_SECONDS = 600.0
_BATCH_SIZE = 500


def decide(
    events: Sequence[core_pb2.Event], *, now: float, ttl_seconds: float, requeue_after: float
) -> Decision:
    """Delete events that last happened more than `ttl_seconds` ago, unless they happen again meanwhile.

    Events that are more than `ttl_seconds` in the future are deleted too: a clock was ahead. `now` is in
    seconds since 1970.

    The events are deleted in batches, with no wait between them. The next pass follows after `requeue_after`
    seconds. If no event will be old by then, it follows later, because a large cluster has very many to list.
    """
    old = [event for event in events if abs(now - _last_seen(event)) > ttl_seconds]
    oldest = min([now, *map(_last_seen, events)])
    wait = max(requeue_after, min(oldest + ttl_seconds - now, _LONGEST_INTERVAL_SECONDS))

    def delete_from(start: int) -> Decision:
        end = start + _BATCH_SIZE
        batch = tuple(map(operations.delete_unchanged, old[start:end]))
        if end < len(old):
            return Decision(batch, requeue_after=0.0, then=lambda _: delete_from(end))
        return Decision(batch, requeue_after=wait)

    return delete_from(0)


class EventTtlController(Controller[str]):
    """Deletes old events. It has one key, for all events, and reconciles it at regular intervals."""

    name: ClassVar[str] = "eventttl"
    workers: ClassVar[int] = 1

    def __init__(self, cluster: Cluster, *, ttl_seconds: float) -> None:
        super().__init__(cluster)
        self._ttl_seconds = ttl_seconds
        self._interval_seconds = min(_LONGEST_INTERVAL_SECONDS, max(1.0, ttl_seconds / 50))

    def initial_keys(self) -> Iterable[str]:
        return (_EVERYTHING,)

    async def decide(self, key: str) -> Decision:
        del key
        events = (await self._client.list(core_pb2.Event)).items
        return decide(
            events,
            now=self._clock.wall(),
            ttl_seconds=self._ttl_seconds,
            requeue_after=self._interval_seconds,
        )


def _last_seen(event: core_pb2.Event) -> int:
    if event.HasField("last_timestamp"):
        return event.last_timestamp.seconds
    return event.metadata.creation_timestamp.seconds
