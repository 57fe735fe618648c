"""The diagnoses of a stream's objects, each sent when it changes.

A *stream* is a long response of JSON lines that sends a client lists of objects, and then their changes. It
also hands both to `Verdicts`, which works through them in *turns*. A turn runs briefly in a thread, so
neither a change nor another request waits for it. It applies the queued changes to a snapshot, diagnoses the
objects that they affect, and sends the verdicts that differ from the last ones.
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

#: How long one turn may diagnose objects.
_TURN_SECONDS = 0.05
#: How often the snapshot's time advances, for verdicts that depend on the time.
_TICK_SECONDS = 1.0
#: After a turn, a stream rests this many times as long as the turn took.
_REST_FACTOR = 3
#: The limits of that rest, in seconds.
_SHORTEST_REST = 0.02
_LONGEST_REST = 0.5
#: The most changes that one turn applies.
_CHANGES_PER_TURN = 5000
#: The most lists whose permissions one call checks.
_QUERIES_PER_REVIEW = 400


@dataclass
class _Version:
    """One decoded version of an object. It wraps the message, which cannot be referred to weakly."""

    message: ApiObject


class Shared:
    """What the streams of a gateway share."""

    def __init__(self) -> None:
        #: Only one stream takes a turn at a time, because each busy thread slows the event loop down.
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
        #: The objects that are still to be put into the snapshot, each with whether it was deleted.
        self._changes: deque[tuple[api_pb2.Object, bool]] = deque()
        self._has_changes = asyncio.Event()
        #: The objects of the snapshot, by uid. These references keep them in the weak cache of `Shared`.
        self._held: dict[str, _Version] = {}
        #: The last verdict that was sent for each object, by uid.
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
        """Judge all listed objects, and send their verdicts.

        Between turns, a line without diagnoses tells the client that the stream is alive. With
        `asks_scheduler`, the diagnosis of a pending pod tries to schedule it.
        """
        self._snapshot.asks_scheduler = asks_scheduler
        self._snapshot.advance(now)
        while True:
            await self._send([lines.NO_DIAGNOSES])
            if not (self._changes or self._snapshot.outdated):
                return
            await self._take_turn()

    async def follow(self) -> NoReturn:
        """Keep the verdicts current as objects change and time passes."""
        snapshot, next_tick = self._snapshot, 0.0
        snapshot.begin_asking_scheduler()
        while True:
            self._has_changes.clear()
            began, now = self._clock.monotonic(), None
            if began >= next_tick and not snapshot.outdated:
                next_tick = began + _TICK_SECONDS
                now = self._clock.wall()
            try:
                await self._take_turn(now)
            except (UnavailableError, TimeoutExpiredError) as error:
                logger.debug("diagnoses wait for an apiserver: %s", error.message)
            await asyncio.sleep(
                min(max(_REST_FACTOR * (self._clock.monotonic() - began), _SHORTEST_REST), _LONGEST_REST)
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
        """Do the work of one turn, and return the lines to send. `now`, if given, advances the time."""
        snapshot = self._snapshot
        changed = defaultdict(list)
        # The objects that cannot be judged before `_review` has checked the user's permissions.
        awaiting_review: list[Identity] = []
        if now is not None:
            snapshot.advance(now)
        waiting_changes = len(self._changes)
        for _ in range(min(waiting_changes, _CHANGES_PER_TURN)):
            stored, deleted = self._changes.popleft()
            version = self._shared.decoded(stored)
            obj = version.message
            self._held[obj.metadata.uid] = version
            # An Event that no rule reads is treated as deleted, so that it is not kept.
            deleted = deleted or (isinstance(obj, Event) and not may_matter(obj))
            snapshot.put(obj, deleted=deleted)
            if deleted:
                del self._held[obj.metadata.uid]
                self._sent.pop(obj.metadata.uid, None)
        # Judge nothing until the snapshot has all queued changes.
        if waiting_changes > _CHANGES_PER_TURN:
            return []
        end = self._clock.monotonic() + _TURN_SECONDS
        # Judge the latest first, so that a change need not wait until all pending pods have been tried again.
        while (
            snapshot.outdated and len(awaiting_review) < _QUERIES_PER_REVIEW and self._clock.monotonic() < end
        ):
            identity, _ = snapshot.outdated.popitem()
            # Rules read these objects, but they get no verdict of their own.
            if isinstance(obj := snapshot.objects[identity], Event | ClusterSettings):
                continue
            try:
                verdict = diagnose(obj, snapshot)
            except UnreadError as error:
                # A rule needs a list that the user may or may not see. Ask about that list in its namespace,
                # and in all of them ("").
                self._unread.update(
                    Query(each.cls, where) for each in error.queries for where in ("", each.namespace)
                )
                awaiting_review.append(identity)
                continue
            uid, verdict = obj.metadata.uid, verdict.abridged()
            if self._sent.get(uid) != verdict:
                self._sent[uid] = verdict
                changed[type(obj).__name__, verdict].append(uid)
        snapshot.outdated.update(dict.fromkeys(awaiting_review))
        return list(lines.diagnoses(changed))

    async def _review(self) -> None:
        """Check the user's permission for the lists that diagnosis rules need.

        The stream's lists leave out forbidden namespaces without saying so, but a rule must know whether an
        object is missing or only hidden. The answers stay valid, because the stream ends when permissions
        change.
        """
        queries = list(islice(self._unread, _QUERIES_PER_REVIEW))
        accesses: list[ResourceAccess] = []
        for each in queries:
            kind = kind_of(each.cls)
            accesses += [
                ResourceAccess(verb=verb, group=kind.group, resource=kind.plural, namespace=each.namespace)
                for verb in ("list", "watch")
            ]
        review = await self._client.review_self(accesses)
        # Each query has two answers in a row, for "list" and for "watch". An empty one means allowed.
        for each, *denials in zip(queries, review.denials[::2], review.denials[1::2], strict=True):
            self._snapshot.lists[each] = kind_of(each.cls) in self._kinds and not any(denials)
        # Queries beyond the limit are dropped too. Their objects are judged again, and ask for them again.
        self._unread.clear()


def _slim(obj: ApiObject) -> ApiObject:
    """Return a copy without the large fields that no rule reads. `obj` is changed too, and must not be kept:
    protobuf does not free the memory of cleared fields."""
    obj.metadata.ClearField("managed_fields")
    obj.metadata.annotations.pop(LAST_APPLIED, None)
    if isinstance(obj, Secret):
        data = {key: obj.data[key] if key == "tls.crt" else b"" for key in obj.data}
        return Secret(metadata=obj.metadata, type=obj.type, data=data)
    if isinstance(obj, ConfigMap):
        return ConfigMap(metadata=obj.metadata)
    return type(obj).FromString(obj.SerializeToString())
