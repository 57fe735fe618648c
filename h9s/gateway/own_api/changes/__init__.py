"""`changes`: one stream with the objects of many resources, and then their changes in the store's order.

The stream lists each resource at one revision, sends a SYNCED line, and then follows one gRPC watch of all of
them. The apiservers leave out what the user may not see. A gateway keeps no state about a client, so the
client can resume at any gateway. `options` has the parameters, and `lines` the format.

Two parameters each leave out one half of the stream:

- With `after`, a client resumes. It has the objects already, and gets only the changes after that revision.
- With `at`, a client looks at the past. It gets the objects as they were at that revision, and no changes.

With the parameter `diagnoses`, the stream also has diagnoses of the objects. `Verdicts` makes and sends them.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing
from typing import NoReturn

from aiohttp import web

from h9s._pb import api_pb2
from h9s.api.kinds import ALL_KINDS_LEVEL, is_unknown_kind
from h9s.client import Client
from h9s.clock import Clock
from h9s.concurrency.tasks import cancel_and_wait
from h9s.errors import (
    CompactedError,
    FutureRevisionError,
    H9sError,
    InvalidError,
    TimeoutExpiredError,
)
from h9s.gateway import health
from h9s.gateway.objects.cache import SerializationCache
from h9s.gateway.objects.rendering import rendered, time_sliced
from h9s.gateway.own_api.changes import lines
from h9s.gateway.own_api.changes.options import Options
from h9s.gateway.own_api.changes.verdicts import Shared, Verdicts
from h9s.gateway.request import ApiRequest
from h9s.gateway.resources import Resource
from h9s.gateway.responses import LiveResponse
from h9s.gateway.status import StatusError, status_of

logger = logging.getLogger(__name__)

BOOKMARK_SECONDS = 1.0
_PAGE_SIZE = 1000
_NO_LEADER, _NO_APISERVER = "NoLeader", "NoApiserver"


async def serve(
    request: ApiRequest, *, cache: SerializationCache, own_client: Client, clock: Clock, shared: Shared
) -> web.StreamResponse:
    """Answer with the stream. `own_client` has the gateway's identity. An error before the first line is
    the status of the response, unless it means that the client has to list again."""
    options = Options.of(request)
    async with LiveResponse(request) as response:
        verdicts = Verdicts(request.client, response.send, shared) if request.flag("diagnoses") else None
        try:
            await _Stream(request.client, options, response, cache, own_client, clock, verdicts).run()
        except (H9sError, StatusError) as error:
            status = _status(error, options)
            if not response.has_begun and status.code != web.HTTPGone.status_code:
                raise status from error
            await response.send([lines.error(status)])
        return await response.finish()


def _status(error: H9sError | StatusError, options: Options) -> StatusError:
    if isinstance(error, StatusError):
        return error
    if isinstance(error, FutureRevisionError) and options.at:
        return StatusError(400, "BadRequest", error.message)
    # A revision that does not exist yet is one from before the cluster was restored.
    if isinstance(error, CompactedError | FutureRevisionError):
        return StatusError(410, "Expired", error.message)
    return status_of(error)


class _Stream:
    """The answer to one request."""

    def __init__(
        self,
        client: Client,
        options: Options,
        response: LiveResponse,
        cache: SerializationCache,
        own_client: Client,
        clock: Clock,
        verdicts: Verdicts | None,
    ) -> None:
        self._client, self._own_client = client, own_client
        self._options, self._response = options, response
        self._cache, self._clock = cache, clock
        #: The client has been sent every change up to this one.
        self._revision = options.after or options.at
        #: The names of the requested resources of which the user may see nothing.
        self._forbidden: list[str] = []
        #: Why no changes can come at present (`_NO_LEADER` or `_NO_APISERVER`), or "".
        self._problem = ""
        #: None unless the client has asked for diagnoses.
        self._verdicts = verdicts
        self._watched = [*options.resources.values(), *(options.for_diagnoses if verdicts else ())]
        self._type_urls = {each.stored.type_url for each in self._watched if each.stored}
        #: Whether all objects are read. A client that resumes has them already, but diagnoses need them.
        self._needs_lists = verdicts is not None or not options.after
        #: The revision of the lists. With `after`, the first changes are older, and diagnoses skip them.
        self._listed_at = 0

    async def run(self) -> None:
        """Send the lists, and then the changes. The call returns only if the request has the parameter `at`.
        Raises H9sError, StatusError and ConnectionError."""
        await self._find_problem()
        await self._send_lists()
        if self._options.at:
            await self._end_past_view()
        else:
            await self._follow()

    async def _end_past_view(self) -> None:
        """Send the last lines for a request with `at`. Raises StatusError if all resources are forbidden."""
        if len(self._forbidden) == len(self._options.resources):
            message = (
                f"revision {self._revision} needs `list` and `watch` on a resource, and `get` on history"
            )
            raise StatusError(403, "Forbidden", message)
        time = (await self._client.history.point(revision=self._revision)).time
        if self._verdicts:
            await self._verdicts.send_all(time, asks_scheduler=True)
        await self._response.send([lines.synced(self._revision, time, self._forbidden)])

    async def _send_lists(self) -> None:
        """Send the objects of all resources at one revision. With `after`, send no objects, but find out
        which resources are forbidden."""
        options = self._options
        first, *others = options.resources.values()
        # `pages` has one task for each resource, which reads its next page. The first page of the first
        # resource fixes the revision, and the others are then read concurrently.
        pages = [asyncio.create_task(self._page(first, options.at))]
        try:
            revision = options.at or (await pages[0]).revision
            pages += (asyncio.create_task(self._page(each, revision)) for each in others)
            for index, (name, resource) in enumerate(options.resources.items()):
                page = await pages[index]
                if page.forbidden:
                    self._forbidden.append(name)
                if not self._needs_lists:
                    continue
                while True:
                    if page.continue_token:
                        # The apiserver builds the next page while this one is sent.
                        pages[index] = asyncio.create_task(
                            self._page(resource, revision, page.continue_token)
                        )
                    await self._send_page(name, resource, page)
                    if not page.continue_token:
                        break
                    page = await pages[index]
        finally:
            await cancel_and_wait(*pages)
        for resource in options.for_diagnoses:
            if self._verdicts and resource.stored:
                self._verdicts.add_page(resource.stored, await self._page(resource, revision))
        self._revision = self._revision or revision
        self._listed_at = revision

    async def _send_page(self, name: str, resource: Resource, page: api_pb2.ListResponse) -> None:
        if self._verdicts:
            assert resource.stored is not None
            self._verdicts.add_page(resource.stored, page)
        if self._options.after:
            # The client gets no objects. During long lists, a DIAGNOSES line without entries shows it that
            # the gateway is alive.
            await self._response.send([lines.NO_DIAGNOSES] if page.continue_token else [])
            return
        items = [await self._text(resource, each) async for each in time_sliced(page.objects, self._clock)]
        await self._response.send(lines.lists(name, items))

    async def _page(self, resource: Resource, revision: int, token: str = "") -> api_pb2.ListResponse:
        wanted = api_pb2.ListRequest(
            key=_key(resource),
            limit=_PAGE_SIZE if self._needs_lists else 1,
            continue_token=token,
            revision=revision,
            # Without a leader, what one replica knows is the best that there is.
            stale_ok=bool(self._problem),
            # Leave out the namespaces that the user may not see, instead of refusing the list.
            permitted_only=True,
        )
        try:
            return await self._client.stored.page(wanted)
        except InvalidError as error:
            if not (revision and is_unknown_kind(error)):
                raise
            # This replica is too old to know the kind, so the kind has no objects yet. The watch for later
            # changes goes to a newer replica.
            return api_pb2.ListResponse(revision=revision)

    async def _follow(self) -> NoReturn:
        async with aclosing(self._watch()) as responses:
            # SYNCED must not be sent before an apiserver has accepted a watch from the lists' revision.
            first = await anext(responses)
            if self._verdicts and self._options.after:
                # A client that resumes still has its diagnoses, so the changes need not wait for new ones.
                await self._response.send([lines.NO_DIAGNOSES])
            elif self._verdicts:
                # Trying to schedule the pending pods may take long, so that is left for later.
                await self._verdicts.send_all(self._clock.wall(), asks_scheduler=False)
            await self._response.send([lines.synced(self._revision, self._clock.wall(), self._forbidden)])

            async def forward() -> None:
                await self._send_changes(first)
                async for response in responses:
                    await self._send_changes(response)

            judging = [self._verdicts.follow] if self._verdicts else []
            await _until_one_fails(forward, self._send_bookmarks, self._watch_for_problems, *judging)

    async def _watch(self) -> AsyncGenerator[api_pb2.WatchResponse, None]:
        """Yield the responses of a watch of all resources. Once it has begun, it waits for apiservers and a
        leader as long as it takes."""
        kinds = {resource.stored: _key(resource) for resource in self._watched}
        has_begun = False
        while True:
            wanted = api_pb2.WatchRequest(
                key=api_pb2.ObjectKey(feature_level=ALL_KINDS_LEVEL),
                kinds=kinds.values(),
                after_revision=self._revision,
                require_leader=has_begun or not self._problem,
            )
            try:
                async with aclosing(self._client.stored.watch(wanted)) as responses:
                    async for response in responses:
                        has_begun = True
                        yield response
                        # Without a leader, one response is enough to begin. Then wait for a leader again.
                        if not wanted.require_leader:
                            break
            except TimeoutExpiredError as error:
                if not has_begun:
                    raise
                logger.debug("the stream of changes begins another watch: %s", error.message)

    async def _send_changes(self, response: api_pb2.WatchResponse) -> None:
        events = []
        async for event in time_sliced(response.events, self._clock):
            stored, event_type = event.object, api_pb2.WatchEvent.Type.Name(event.type)
            for name, resource in self._options.by_type_url.get(stored.value.type_url, ()):
                text = await self._text(resource, stored, deleted=event.type == api_pb2.WatchEvent.DELETED)
                events.append(lines.event(stored.mod_revision, event_type, name, text))
        self._revision = max(self._revision, response.revision)
        await self._response.send(lines.changes(events, response.revision))
        if self._verdicts:
            self._verdicts.add_changes(
                each
                for each in response.events
                if each.object.mod_revision > self._listed_at
                and each.object.value.type_url in self._type_urls
            )

    async def _text(self, resource: Resource, stored: api_pb2.Object, *, deleted: bool = False) -> bytes:
        return await rendered(lambda entry: entry.brief, self._cache.get(resource, stored, deleted=deleted))

    async def _send_bookmarks(self) -> None:
        while True:
            await asyncio.sleep(BOOKMARK_SECONDS)
            await self._response.send([lines.bookmark(self._revision, self._problem)])

    async def _watch_for_problems(self) -> None:
        while True:
            await asyncio.sleep(BOOKMARK_SECONDS)
            await self._find_problem()

    async def _find_problem(self) -> None:
        try:
            self._problem = "" if await health.has_leader(self._own_client) else _NO_LEADER
        except H9sError:
            self._problem = _NO_APISERVER


def _key(resource: Resource) -> api_pb2.ObjectKey:
    assert resource.stored is not None
    return api_pb2.ObjectKey(group=resource.stored.group, kind=resource.stored.kind)


async def _until_one_fails(*endless: Callable[[], Awaitable[None]]) -> NoReturn:
    """Run the functions until one fails, and raise its error. Unlike a TaskGroup, this does not wrap the
    error in a group."""
    tasks = [asyncio.ensure_future(each()) for each in endless]
    try:
        await next(iter(asyncio.as_completed(tasks)))
    finally:
        await cancel_and_wait(*tasks)
    raise AssertionError("they end only with an error")
