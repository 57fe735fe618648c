"""Simulated watchers that change between replicas, and record everything.

Each replica's store has the apiserver's real watch hub.
"""

from __future__ import annotations

import asyncio
import random

from cluster.sim.observed_store import ObservedStore
from cluster.sim.recorder import PREFIX, key_of
from cluster.sim.replicas import SimReplicas
from cluster.sim.watch_checks import RecordedEvent, RecordedResponse, RecordedStream, RecordedWatch
from h9s._pb import api_pb2
from h9s.apiserver.reads.selection import Selection
from h9s.apiserver.reads.watch_hub import WatchHub
from h9s.concurrency.time_limit import time_limit
from h9s.errors import CompactedError, UnavailableError

_BOOKMARK_SECONDS = 0.3
_SHORTEST_WAIT = 0.001


class SimHubs:
    """One hub for each running replica, created when it is needed."""

    def __init__(self, replicas: SimReplicas) -> None:
        self._replicas = replicas
        self._hubs: dict[str, tuple[ObservedStore, WatchHub, asyncio.Task[None]]] = {}

    def of(self, name: str) -> WatchHub | None:
        """The hub of a running replica, or None."""
        store = self._replicas.stores.get(name)
        known = self._hubs.get(name)
        if known is not None and known[0] is not store:
            known[2].cancel()
            del self._hubs[name]
            known = None
        if store is None:
            return None
        if known is None:
            hub = WatchHub(store, bookmark_seconds=_BOOKMARK_SECONDS)
            known = self._hubs[name] = (store, hub, self._replicas.loop.create_task(hub.run()))
        return known[1]


class SimWatcher:
    """Watches everything below the prefix."""

    def __init__(
        self, name: str, replicas: SimReplicas, hubs: SimHubs, *, rng: random.Random, wants_previous: bool
    ) -> None:
        self._replicas = replicas
        self._hubs = hubs
        self._rng = rng
        self._name = name
        self._wants_previous = wants_previous
        self._begin(0)

    def _begin(self, revision: int) -> None:
        self._watch = RecordedWatch(self._name, PREFIX, revision, self._wants_previous)
        self._replicas.recorder.watches.append(self._watch)

    async def run(self, *, until: float) -> None:
        """Watch changing replicas until the loop's time reaches `until`."""
        while (now := self._replicas.loop.time()) < until:
            if self._replicas.responsive:
                stay = self._rng.choice((0.05, 0.5, 3.0))
                await self._stay(self._rng.choice(self._replicas.responsive), until=min(until, now + stay))
            await asyncio.sleep(self._rng.uniform(0.0, 0.1))

    async def catch_up(self, revision: int) -> None:
        """Watch until everything up to a revision has come."""
        await self._stay(
            self._rng.choice(self._replicas.convergence.members()),
            until=self._replicas.loop.time() + 5.0,
            until_revision=revision,
        )
        if self._watch.revision < revision:
            self._replicas.fail(f"watch {self._name} stays at {self._watch.revision} and not {revision}")

    async def _stay(self, name: str, *, until: float, until_revision: int = 0) -> None:
        """Watch one replica while it runs, up to a time or a revision."""
        hub = self._hubs.of(name)
        if hub is None:
            return
        stream = RecordedStream(name, self._watch.revision)
        self._watch.streams.append(stream)
        selection = Selection(PREFIX)
        with hub.watch(
            selection, after_revision=stream.after_revision, previous=self._wants_previous
        ) as watcher:
            while (left := until - self._replicas.loop.time()) > _SHORTEST_WAIT and hub is self._hubs.of(
                name
            ):
                try:
                    # A replica that is down or paused sends nothing.
                    async with time_limit(min(left, 0.5)):
                        response = await watcher.next()
                except TimeoutError:
                    continue
                except UnavailableError:
                    # The replica has no leader, and sends its watchers on.
                    return
                except CompactedError:
                    # The watcher lists again, and continues from there.
                    if hub is self._hubs.of(name):
                        self._begin(self._replicas.stores[name].revision)
                    return
                if hub is not self._hubs.of(name):
                    # This process had stopped, and another one has changed its disk.
                    return
                stream.responses.append(_seen(response))
                if until_revision and response.revision >= until_revision:
                    return


def _seen(response: api_pb2.WatchResponse) -> RecordedResponse:
    events = []
    for event in response.events:
        is_deleted = event.type == api_pb2.WatchEvent.DELETED
        events.append(
            RecordedEvent(
                revision=event.object.mod_revision,
                key=key_of(event.object.value.value),
                value=None if is_deleted else event.object.value.value,
                previous=event.previous.value.value if event.HasField("previous") else None,
                type=api_pb2.WatchEvent.Type.Name(event.type),
            )
        )
    return RecordedResponse(response.revision, tuple(events))
