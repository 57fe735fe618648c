"""Watches: each is one gRPC watch, which moves to another apiserver without the client's notice.

Events are sent in the order of their resourceVersions, initial events too. So a client can resume after any
event, on any gateway (see `h9s.api.resource_versions`).
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import AbstractContextManager, aclosing, asynccontextmanager, nullcontext, suppress
from dataclasses import replace
from typing import Any, NamedTuple

import orjson
from aiohttp import web

from h9s._pb import api_pb2
from h9s.api import resource_versions
from h9s.api.fields import FieldRequirement
from h9s.api.kinds import is_unknown_kind
from h9s.api.nodes import heartbeats
from h9s.clock import Clock
from h9s.concurrency.tasks import cancel_and_wait
from h9s.concurrency.time_limit import time_limit
from h9s.errors import (
    CompactedError,
    ForbiddenError,
    H9sError,
    TimeoutExpiredError,
    UnauthenticatedError,
    UnavailableError,
)
from h9s.gateway.custom.conversion import convert
from h9s.gateway.custom.definitions import Definitions
from h9s.gateway.custom.resources import CustomResource
from h9s.gateway.encoding import protobuf
from h9s.gateway.negotiation import JSON, PROTOBUF, YAML
from h9s.gateway.objects.cache import SerializationCache, SerializedObject
from h9s.gateway.objects.endpoint_watchers import EndpointWatchers
from h9s.gateway.objects.heartbeats import has_node_leases, node_leases_in
from h9s.gateway.objects.options import ListOptions, key_of
from h9s.gateway.objects.reads import list_pages, version_if_plain
from h9s.gateway.objects.rendering import Renderer, rendered, time_sliced
from h9s.gateway.request import ApiRequest
from h9s.gateway.resources import Resource
from h9s.gateway.responses import add_warnings, chunks, drain
from h9s.gateway.status import StatusError, status_of
from h9s.gateway.streams.protocol_switches import require_protocol_beside_token, websocket_protocols

BOOKMARK_SECONDS = 20.0
INITIAL_EVENTS_END = {"k8s.io/initial-events-end": "true"}
#: A watch without timeoutSeconds ends after a time in this range, as in Kubernetes.
_DEFAULT_SECONDS = (1800, 3600)
_MAX_SECONDS = 365 * 86400
_BATCH_EVENTS = 100
#: These errors end a watch without an ERROR event, as in Kubernetes. The client's next request gets the
#: status. The framework kopf exits on such an event, so it would exit whenever its pod's token expires.
_ENDS_WITHOUT_EVENT = (UnauthenticatedError, ForbiddenError, UnavailableError, TimeoutExpiredError)
_EVENT_TYPES = {number: name for name, number in api_pb2.WatchEvent.Type.items()}


class Event(NamedTuple):
    """One event of a watch."""

    type: str
    #: In JSON.
    object: bytes

    def as_json(self) -> bytes:
        return b'{"type":"%b","object":%b}\n' % (self.type.encode(), self.object)

    def as_protobuf(self) -> bytes:
        return protobuf.encode_watch_event(self.type, orjson.loads(self.object))


async def watch(
    request: ApiRequest,
    *,
    cache: SerializationCache,
    definitions: Definitions,
    watchers: EndpointWatchers,
    clock: Clock,
) -> web.StreamResponse:
    """Stream the changes of a collection, in a chunked response or over a WebSocket. A watch of custom
    objects ends when their definition changes or goes."""
    renderer = Renderer(request, clock)
    events = _Watch(request, renderer, cache, definitions, clock)
    async with _ending_with_definition(events, request.resource, definitions):
        return await send_events(request, renderer, events.batches(), watchers.counting(request))


def watch_seconds(request: ApiRequest) -> float:
    """Return after how many seconds the watch ends."""
    wanted = max(0, request.integer("timeoutSeconds") or 0)
    return min(wanted or request.client.rng.uniform(*_DEFAULT_SECONDS), _MAX_SECONDS)


async def send_events(
    request: ApiRequest,
    renderer: Renderer,
    batches: AsyncGenerator[list[Event], None],
    accepted: AbstractContextManager[None] | None = None,
) -> web.StreamResponse:
    """Answer a watch with the events of `batches`, which must yield at least one batch, even an empty one.

    The first batch shows that the watch is accepted. The context `accepted` is entered from then on.
    """
    if renderer.media_type == YAML:
        raise StatusError(406, "NotAcceptable", f"a watch is sent as {JSON} or {PROTOBUF}")
    async with aclosing(batches):
        # An error before the first batch is the status of the response.
        first = await anext(batches)

        async def forward(send: Callable[[Sequence[Event]], Awaitable[None]]) -> None:
            await send(first)
            async for batch in batches:
                await send(batch)

        is_websocket = request.http.headers.get("Upgrade", "").lower() == "websocket"
        serve = _over_websocket if is_websocket else _over_http
        with accepted or nullcontext():
            return await serve(request, renderer.media_type, forward)


@asynccontextmanager
async def _ending_with_definition(
    events: _Watch, resource: Resource, definitions: Definitions
) -> AsyncIterator[None]:
    if not isinstance(resource, CustomResource):
        yield
        return

    async def follow() -> None:
        # If the definition was deleted, the apiserver ends the watch once it has sent the deletions of the
        # objects. Ending it here could lose those events, and no later watch could deliver them.
        if await definitions.wait_for_change(resource):
            events.end()

    following = asyncio.create_task(follow())
    try:
        yield
    finally:
        if following.cancel():
            await asyncio.wait([following])
        else:
            following.result()


#: Runs a whole watch, and passes each batch of events to the function that it is given.
_Forward = Callable[[Callable[[Sequence[Event]], Awaitable[None]]], Awaitable[None]]


async def _over_http(request: ApiRequest, media_type: str, forward: _Forward) -> web.StreamResponse:
    is_json = media_type == JSON
    response = web.StreamResponse(headers={"Content-Type": JSON if is_json else f"{PROTOBUF};stream=watch"})
    add_warnings(response, request.warnings)

    async def send(events: Sequence[Event]) -> None:
        for chunk in chunks(map(Event.as_json if is_json else Event.as_protobuf, events)):
            await drain(response.write(chunk))

    await response.prepare(request.http)
    await forward(send)
    return response


async def _over_websocket(request: ApiRequest, media_type: str, forward: _Forward) -> web.StreamResponse:
    # As in Kubernetes, any protocol is accepted. A browser that sends its token as a protocol must offer a
    # real one too, and closes the connection if the answer names none.
    protocols = websocket_protocols(request.http)
    require_protocol_beside_token(request.http, protocols)
    socket = web.WebSocketResponse(protocols=protocols, compress=False, max_msg_size=4096)

    async def send(events: Sequence[Event]) -> None:
        for event in events:
            if media_type == JSON:
                await drain(socket.send_str(event.as_json().decode()))
            else:
                # A WebSocket message has its own length, so the frame's four bytes of length are left out.
                await drain(socket.send_bytes(event.as_protobuf()[4:]))

    async def answer_pings() -> None:
        async for _ in socket:
            continue

    await socket.prepare(request.http)
    tasks = [asyncio.ensure_future(forward(send)), asyncio.ensure_future(answer_pings())]
    try:
        await next(iter(asyncio.as_completed(tasks)))
    finally:
        await cancel_and_wait(*tasks)
    return socket


class _Watch:
    """The events of one watch."""

    def __init__(
        self,
        request: ApiRequest,
        renderer: Renderer,
        cache: SerializationCache,
        definitions: Definitions,
        clock: Clock,
    ) -> None:
        self._definitions = definitions
        self._request, self._renderer, self._cache, self._clock = request, renderer, cache, clock
        options = ListOptions.of(request, watch=True)
        if request.name:
            by_name = str(FieldRequirement("metadata.name", True, request.name))
            options = replace(
                options, field_selector=",".join(filter(None, (by_name, options.field_selector)))
            )
        self._options = options
        self._deadline = clock.monotonic() + watch_seconds(request)
        self._wants_bookmarks = request.flag("allowWatchBookmarks")
        #: The client has every change up to this resourceVersion.
        self._version = options.version
        #: The time limit of the present wait for the apiservers, which `end` cuts short.
        self._waiting: asyncio.Timeout | None = None
        #: The Leases of nodes that the client has got, by name.
        self._node_leases: dict[str, bytes] = {}

    def end(self) -> None:
        """End the watch regularly, without waiting for more changes."""
        self._deadline = self._clock.monotonic()
        if self._waiting is not None and not self._waiting.expired():
            self._waiting.reschedule(0)

    async def batches(self) -> AsyncGenerator[list[Event], None]:
        """Yield the events in batches. The first batch comes as soon as the apiservers have accepted the
        watch, and may be empty. Most later errors, and always an expired resourceVersion, are a last event of
        type ERROR."""
        has_started = False
        try:
            for source in (self._initial_events, self._changes):
                async with aclosing(source()) as batches:
                    async for batch in batches:
                        has_started = True
                        yield batch
        except H9sError as error:
            if not has_started and not isinstance(error, CompactedError):
                raise
            # The error "unknown kind" gets no event either. It is how the apiservers end the watch of a kind
            # whose definition has gone.
            if not is_unknown_kind(error) and not isinstance(error, _ENDS_WITHOUT_EVENT):
                yield [Event("ERROR", orjson.dumps(status_of(error).document()))]
        else:
            yield self._bookmark()

    async def _initial_events(self) -> AsyncGenerator[list[Event], None]:
        options, request = self._options, self._request
        # A watch from a resourceVersion begins with the existing objects only if it asks for them.
        if options.version and not options.initial_events:
            return
        # With sendInitialEvents=false, a list of one object only fetches the revision to start from.
        sends_objects = options.initial_events is not False
        added = []
        async with aclosing(list_pages(request, replace(options, limit=0 if sends_objects else 1))) as pages:
            async for page in pages:
                objects = time_sliced(page.objects if sends_objects else (), self._clock)
                added += [("ADDED", self._cache.get(request.resource, stored)) async for stored in objects]
        if has_node_leases(request):
            self._node_leases = node_leases_in(page) if sends_objects else {}
        added.sort(key=lambda change: change[1].version)
        for start in range(0, len(added), _BATCH_EVENTS):
            yield await self._events(added[start : start + _BATCH_EVENTS])
        self._version = resource_versions.of_collection(page.revision)
        if options.initial_events:
            yield self._bookmark(annotations=INITIAL_EVENTS_END)

    async def _changes(self) -> AsyncGenerator[list[Event], None]:
        """Yield the changes until the watch's time is over. A resourceVersion that seems compacted is tried
        again as a plain revision: a revision of the store as howbectl prints it, without the eight digits
        that a REST resourceVersion adds."""
        async with aclosing(self._follow()) as batches:
            try:
                first = await anext(batches, None)
            except CompactedError:
                is_as_requested = self._version == self._options.version
                if not is_as_requested:
                    raise
                version = await version_if_plain(self._request, self._options)
                if not version:
                    raise
                self._version = version
            else:
                if first is not None:
                    yield first
                async for batch in batches:
                    yield batch
                return
        # This is the second attempt, from the plain revision.
        async with aclosing(self._follow()) as batches:
            async for batch in batches:
                yield batch

    async def _follow(self) -> AsyncGenerator[list[Event], None]:
        """Yield the events of the apiservers' watch until the time is over.

        The Leases of nodes are not stored, so no event announces their changes. A watch of them is restarted
        in each heartbeat period, and the first response of each restart compares the Leases again.
        """
        has_periods = has_node_leases(self._request)
        while True:
            async with aclosing(
                self._stream(heartbeats.PERIOD_SECONDS if has_periods else math.inf)
            ) as batches:
                async for batch in batches:
                    yield batch
            if not has_periods or self._clock.monotonic() >= self._deadline:
                return

    async def _stream(self, seconds: float) -> AsyncGenerator[list[Event], None]:
        end = self._clock.monotonic() + seconds
        wanted = api_pb2.WatchRequest(
            key=key_of(self._request),
            label_selector=self._options.label_selector,
            field_selector=self._options.field_selector,
            after_revision=resource_versions.last_complete_revision(self._version),
            min_bookmark_interval_ms=int(BOOKMARK_SECONDS * 1000),
            previous=bool(self._options.after_conversion),
            require_leader=True,
        )
        async with aclosing(self._request.client.stored.watch(wanted)) as responses:
            response = await anext(responses)
            if await self._is_too_new(response):
                return
            yield await self._advance(response)
            with suppress(TimeoutError):
                while (remaining := min(self._deadline, end) - self._clock.monotonic()) > 0:
                    try:
                        async with time_limit(remaining) as self._waiting:
                            response = await anext(responses)
                    finally:
                        self._waiting = None
                    if await self._is_too_new(response):
                        return
                    yield await self._advance(response) or self._bookmark()

    async def _is_too_new(self, response: api_pb2.WatchResponse) -> bool:
        """Return whether the response has events although the kind's definition has changed. The old schema
        would remove new fields from their objects. The client's next watch gets them."""
        return bool(response.events) and await self._definitions.has_changed(self._request.resource)

    async def _advance(self, response: api_pb2.WatchResponse) -> list[Event]:
        """Return the events of a response that the client has not got yet, and move `_version` past them."""
        # `selector` is the part of the field selector that the gateway applies itself.
        changes, selector = [], self._options.after_conversion
        previous = (event.previous for event in response.events if event.HasField("previous"))
        await convert(self._request, [*(event.object for event in response.events), *previous])
        async for event in time_sliced(response.events, self._clock):
            if selector and not selector.select_event(event):
                continue
            deleted = event.type == api_pb2.WatchEvent.DELETED
            entry = self._cache.get(self._request.resource, event.object, deleted=deleted)
            # A client may resume in the middle of a revision, and then has some of its events already.
            if entry.version > self._version:
                changes.append((_EVENT_TYPES[event.type], entry))
        self._version = max(self._version, resource_versions.of_collection(response.revision))
        changes.sort(key=lambda change: change[1].version)
        if has_node_leases(self._request):
            changes += await self._node_lease_changes(changes)
        return await self._events(changes)

    async def _node_lease_changes(
        self, stored: Sequence[tuple[str, SerializedObject]]
    ) -> list[tuple[str, SerializedObject]]:
        """Return how the Leases of nodes differ from those that the client has got.

        These changes have no revision of their own. They get the last one that the watch has completed, so
        that a client which resumes from one of them misses nothing.
        """
        request, before = self._request, self._node_leases
        async for page in list_pages(request, replace(self._options, version=0, exact=False)):
            self._node_leases = node_leases_in(page)
        now = self._node_leases
        # A node's Lease gets no DELETED event if a stored Lease of the same name has just changed.
        replaced = {entry.name for _, entry in stored}
        changes = [("DELETED", before[name]) for name in before.keys() - now.keys() - replaced]
        changes += [
            ("MODIFIED" if name in before else "ADDED", lease)
            for name, lease in now.items()
            if lease != before.get(name)
        ]
        revision = resource_versions.last_complete_revision(self._version)
        return [(verb, SerializedObject(request.resource, revision, lease)) for verb, lease in changes]

    async def _events(self, changes: Iterable[tuple[str, SerializedObject]]) -> list[Event]:
        sliced = time_sliced(changes, self._clock)
        return [
            Event(event_type, await rendered(self._renderer.single, entry))
            async for event_type, entry in sliced
        ]

    def _bookmark(self, **metadata: Any) -> list[Event]:
        if not self._wants_bookmarks:
            return []
        return [
            Event("BOOKMARK", self._renderer.bookmark({"resourceVersion": str(self._version), **metadata}))
        ]
