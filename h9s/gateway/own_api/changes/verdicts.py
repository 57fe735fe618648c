"""The diagnoses of a stream's objects, each sent when it changes.

They are worked out beside the stream, in short turns of a thread. So neither a change nor another request
waits for them.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
from collections import defaultdict, deque
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from typing import NoReturn
from weakref import WeakValueDictionary

from h9s._pb import api_pb2
from h9s._pb.cluster_pb2 import ResourceAccess
from h9s._pb.cluster_settings_pb2 import ClusterSettings
from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.core_pb2 import Event
from h9s.api.kinds import ApiObject, Kind, kind_of
from h9s.api.objects import from_object
from h9s.client import Client
from h9s.concurrency.time_limit import time_limit
from h9s.diagnosis.rules import diagnose
from h9s.diagnosis.snapshot import Identity, Query, Snapshot, UnreadError, may_matter
from h9s.diagnosis.verdict import Verdict
from h9s.errors import TimeoutExpiredError, UnavailableError
from h9s.gateway.own_api.changes import lines
from h9s.syntax.names import LAST_APPLIED

logger = logging.getLogger(__name__)

#: In seconds: how long a turn goes on judging, and how often the time advances.
_TURN_SECONDS, _TICK_SECONDS = 0.05, 1.0
#: After a turn, a stream rests this many times as long, within these limits in seconds.
_REST, _SHORTEST_REST, _LONGEST_REST = 3, 0.02, 0.5
_CHANGES_PER_TURN, _QUERIES_PER_REVIEW = 5000, 400


@dataclass
class _Version:
    """One decoded version of an object. It wraps the message, which cannot be referred to weakly."""

    message: ApiObject


class Shared:
    """What the streams of a gateway share."""

    def __init__(self) -> None:
        #: Each further busy thread would slow the event loop down more.
        self.turns = asyncio.Lock()
        self._versions = WeakValueDictionary[tuple[str, int, bytes], _Version]()

    def decoded(self, stored: api_pb2.Object) -> _Version:
        """Return the decoded object, which all streams that hold it share. It is found by the bytes that the
        user was sent."""
        value = stored.value
        key = (value.type_url, stored.mod_revision, hashlib.sha256(value.value).digest())
        return self._versions.get(key) or self._versions.setdefault(key, _Version(_slim(from_object(stored))))


class Verdicts:
    """Judges the objects of one stream, and sends each verdict that changes."""

    def __init__(
        self, client: Client, send: Callable[[Iterable[bytes]], Awaitable[None]], shared: Shared
    ) -> None:
        self._client, self._clock, self._send, self._shared = client, client.clock, send, shared
        self._snapshot = Snapshot(0.0)
        #: The kinds of the stream of which the user sees anything.
        self._kinds: set[Kind] = set()
        self._changes: deque[tuple[api_pb2.Object, bool]] = deque()
        self._has_changes = asyncio.Event()
        #: Both by uid.
        self._held: dict[str, _Version] = {}
        self._sent: dict[str, Verdict] = {}
        #: The lists that rules have asked for, of which it is not known yet whether the user sees them.
        self._unread: set[Query] = set()

    def add_page(self, kind: Kind, page: api_pb2.ListResponse) -> None:
        """Take a part of the lists."""
        if not page.forbidden:
            self._kinds.add(kind)
        self._changes += ((each, False) for each in page.objects)

    def add_changes(self, events: Iterable[api_pb2.WatchEvent]) -> None:
        """Take changes that came after the lists."""
        self._changes += [(each.object, each.type == api_pb2.WatchEvent.DELETED) for each in events]
        self._has_changes.set()

    async def send_all(self, now: float, *, asks_scheduler: bool) -> None:
        """Judge the lists. Empty lines show meanwhile that the stream is alive."""
        self._snapshot.asks_scheduler = asks_scheduler
        self._snapshot.advance(now)
        while True:
            await self._send([lines.NO_DIAGNOSES])
            if not (self._changes or self._snapshot.outdated):
                return
            await self._take_turn()

    async def follow(self) -> NoReturn:
        """Judge the changes, and what the time changes."""
        snapshot, next_tick = self._snapshot, 0.0
        snapshot.begin_asking_scheduler()
        while True:
            self._has_changes.clear()
            began, now = self._clock.monotonic(), None
            if began >= next_tick and not snapshot.outdated:
                next_tick, now = began + _TICK_SECONDS, self._clock.wall()
            try:
                await self._take_turn(now)
            except (UnavailableError, TimeoutExpiredError) as error:
                logger.debug("diagnoses wait for an apiserver: %s", error.message)
            await asyncio.sleep(
                min(max(_REST * (self._clock.monotonic() - began), _SHORTEST_REST), _LONGEST_REST)
            )
            if not (snapshot.outdated or self._changes):
                with suppress(TimeoutError):
                    async with time_limit(next_tick - self._clock.monotonic()):
                        await self._has_changes.wait()

    async def _take_turn(self, now: float | None = None) -> None:
        async with self._shared.turns:
            changed = await asyncio.to_thread(self._judge, now)
        await self._send(changed)
        if self._unread:
            await self._review()

    def _judge(self, now: float | None) -> list[bytes]:
        snapshot, changed, waiting = self._snapshot, defaultdict(list), list[Identity]()
        if now is not None:
            snapshot.advance(now)
        waiting_changes = len(self._changes)
        for _ in range(min(waiting_changes, _CHANGES_PER_TURN)):
            stored, deleted = self._changes.popleft()
            version = self._shared.decoded(stored)
            obj = version.message
            self._held[obj.metadata.uid] = version
            deleted = deleted or (isinstance(obj, Event) and not may_matter(obj))
            snapshot.put(obj, deleted=deleted)
            if deleted:
                del self._held[obj.metadata.uid]
                self._sent.pop(obj.metadata.uid, None)
        if waiting_changes > _CHANGES_PER_TURN:
            return []
        end = self._clock.monotonic() + _TURN_SECONDS
        # The latest first: a change does not wait until all pending pods have been tried again.
        while snapshot.outdated and len(waiting) < _QUERIES_PER_REVIEW and self._clock.monotonic() < end:
            identity, _ = snapshot.outdated.popitem()
            if isinstance(obj := snapshot.objects[identity], Event | ClusterSettings):
                continue
            try:
                verdict = diagnose(obj, snapshot)
            except UnreadError as error:
                self._unread.update(
                    Query(each.cls, where) for each in error.queries for where in ("", each.namespace)
                )
                waiting.append(identity)
                continue
            uid, verdict = obj.metadata.uid, verdict.abridged()
            if self._sent.get(uid) != verdict:
                self._sent[uid] = verdict
                changed[type(obj).__name__, verdict].append(uid)
        snapshot.outdated.update(dict.fromkeys(waiting))
        return list(lines.diagnoses(changed))

    async def _review(self) -> None:
        """Ask which of the lists that rules have asked for the user may see. The lists leave out forbidden
        namespaces in silence, but a rule must know whether an object is missing or hidden. The answers hold:
        the stream ends when permissions change."""
        queries = list(islice(self._unread, _QUERIES_PER_REVIEW))
        accesses: list[ResourceAccess] = []
        for each in queries:
            kind = kind_of(each.cls)
            accesses += [
                ResourceAccess(verb=verb, group=kind.group, resource=kind.plural, namespace=each.namespace)
                for verb in ("list", "watch")
            ]
        review = await self._client.review_self(accesses)
        for each, *denials in zip(queries, review.denials[::2], review.denials[1::2], strict=True):
            self._snapshot.lists[each] = kind_of(each.cls) in self._kinds and not any(denials)
        self._unread.clear()


def _slim(obj: ApiObject) -> ApiObject:
    """Return a copy without what is large and no rule reads. Only a copy frees the memory."""
    obj.metadata.ClearField("managed_fields")
    obj.metadata.annotations.pop(LAST_APPLIED, None)
    if isinstance(obj, Secret):
        data = {key: obj.data[key] if key == "tls.crt" else b"" for key in obj.data}
        return Secret(metadata=obj.metadata, type=obj.type, data=data)
    if isinstance(obj, ConfigMap):
        return ConfigMap(metadata=obj.metadata)
    return type(obj).FromString(obj.SerializeToString())
