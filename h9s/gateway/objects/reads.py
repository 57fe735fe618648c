"""Get and list.

Both read the latest state (they are linearizable). That is new enough for any resourceVersion that a client
names as a minimum. Only a list at an exact resourceVersion reads an earlier state.

A REST resourceVersion is not a revision of the store: it is the revision followed by eight more digits.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing
from dataclasses import replace

from aiohttp import web

from h9s._pb import api_pb2
from h9s.api import resource_versions
from h9s.clock import Clock
from h9s.concurrency.tasks import cancel_and_wait
from h9s.errors import CompactedError, FutureRevisionError, NotFoundError
from h9s.gateway.custom.conversion import convert
from h9s.gateway.objects import heartbeats
from h9s.gateway.objects.cache import SerializationCache
from h9s.gateway.objects.options import ListOptions, key_of, parse_version, requested_version
from h9s.gateway.objects.rendering import Renderer, rendered, time_sliced
from h9s.gateway.objects.subresources import scale_of
from h9s.gateway.request import ApiRequest
from h9s.gateway.responses import respond

_PAGE_SIZE = 1000


class Reads:
    """The handlers of get and list."""

    def __init__(self, cache: SerializationCache, *, clock: Clock) -> None:
        self._cache, self._clock = cache, clock

    async def get(self, request: ApiRequest) -> web.StreamResponse:
        """Answer with one object, or with its Scale."""
        renderer = Renderer(request, self._clock)
        version = requested_version(request)
        try:
            answer = await request.client.stored.get(api_pb2.GetRequest(key=key_of(request, request.name)))
        except NotFoundError:
            # The Leases of nodes are not stored. The gateway makes them from the nodes.
            if not heartbeats.has_node_leases(request):
                raise
            answer = await heartbeats.get_lease(request)
        _require_reached(version, answer.revision)
        await convert(request, [answer.object])
        await heartbeats.add_times(request, [answer.object])
        entry = self._cache.get(request.resource, answer.object)
        if request.subresource == "scale":
            return respond(request, scale_of(entry))
        return await renderer.send(entry)

    async def list(self, request: ApiRequest) -> web.StreamResponse:
        """Answer with a collection, or with one page of it."""
        renderer = Renderer(request, self._clock)
        options = ListOptions.of(request)
        try:
            return await self._list(request, renderer, options)
        except CompactedError:
            # The client may have given a revision of the store in place of a resourceVersion.
            if not options.exact or not (version := await version_if_plain(request, options)):
                raise
            return await self._list(request, renderer, replace(options, version=version))

    async def _list(
        self, request: ApiRequest, renderer: Renderer, options: ListOptions
    ) -> web.StreamResponse:
        async def items_of(page: api_pb2.ListResponse) -> list[bytes]:
            return [
                await rendered(renderer.item, self._cache.get(request.resource, stored))
                async for stored in time_sliced(page.objects, self._clock)
            ]

        async def all_items(first: list[bytes]) -> AsyncIterator[list[bytes]]:
            yield first
            async for later in pages:
                yield await items_of(later)

        async with aclosing(list_pages(request, options)) as pages:
            page = await anext(pages)
            items = await items_of(page)
            if page.continue_token and not options.limit and renderer.can_stream:
                # The client reads one page while the apiserver builds the next.
                # It gets all pages, so the list's metadata must have no continue token.
                whole = api_pb2.ListResponse(revision=page.revision)
                return await renderer.stream_list(all_items(items), list_metadata(whole, options))
            async for page in pages:
                items += await items_of(page)
        return await renderer.send_list(items, list_metadata(page, options))


def list_metadata(last_page: api_pb2.ListResponse, options: ListOptions) -> dict[str, str]:
    """Return the `metadata` of a list."""
    version = options.version if options.exact else resource_versions.of_collection(last_page.revision)
    token = last_page.continue_token
    return {"resourceVersion": str(version), **({"continue": token} if token else {})}


async def list_pages(request: ApiRequest, options: ListOptions) -> AsyncGenerator[api_pb2.ListResponse, None]:
    """Yield the selected objects up to the limit, all at one revision, in at least one page."""

    def fetch(token: str, count: int) -> asyncio.Task[api_pb2.ListResponse]:
        wanted = api_pb2.ListRequest(
            key=key_of(request),
            label_selector=options.label_selector,
            field_selector=options.field_selector,
            limit=min(_PAGE_SIZE, options.limit - count) if options.limit else _PAGE_SIZE,
            continue_token=token,
            revision=resource_versions.revision_of(options.version) if options.exact else 0,
        )
        return asyncio.create_task(request.client.stored.page(wanted))

    fetching = fetch(options.continue_token, 0)
    count = 0
    more = True
    try:
        while more:
            page = await fetching
            _require_reached(options.version, page.revision)
            await convert(request, page.objects)
            # The times of heartbeats are those of now, which a list at an exact revision must not show.
            if not options.exact:
                await heartbeats.add_times(request, page.objects)
            if heartbeats.has_node_leases(request) and not page.continue_token:
                await heartbeats.add_leases(request, options, page)
            # This is the part of the field selector that the gateway has to apply itself.
            if selector := options.after_conversion:
                selected = [
                    each
                    async for each in time_sliced(page.objects, request.client.clock)
                    if selector.is_selected(each)
                ]
                page = api_pb2.ListResponse(
                    revision=page.revision, continue_token=page.continue_token, objects=selected
                )
            count += len(page.objects)
            has_reached_limit = 0 < options.limit <= count
            more = bool(page.continue_token) and not has_reached_limit
            if more:
                # The apiserver builds the next page while the caller works on this one.
                fetching = fetch(page.continue_token, count)
            yield page
    finally:
        await cancel_and_wait(fetching)


async def version_if_plain(request: ApiRequest, options: ListOptions) -> int:
    """Read the request's resourceVersion as a plain revision, and return that as a REST resourceVersion.

    A *plain revision* is a revision of the store, as howbectl prints it. A large one is first mistaken for a
    REST resourceVersion, and then seems compacted (see `h9s.api.resource_versions`). Returns 0 if the number
    is not such a revision.

    Call this only after a CompactedError, because it costs a call to learn the cluster's latest revision.
    """
    number = parse_version(request.query.get("resourceVersion", ""))
    if not number or number != options.version:
        return 0
    wanted = api_pb2.ListRequest(key=key_of(request), field_selector=options.field_selector, limit=1)
    latest = (await request.client.stored.page(wanted)).revision
    is_plain = resource_versions.is_plain_revision(number, latest=latest)
    return resource_versions.of_collection(number) if is_plain else 0


def _require_reached(version: int, revision: int) -> None:
    """Raise FutureRevisionError if the requested resourceVersion is newer than the revision that was read."""
    if resource_versions.is_plain_revision(version, latest=revision):
        version = resource_versions.of_collection(version)
    if version > (current := resource_versions.of_collection(revision)):
        raise FutureRevisionError(f"{version}, current: {current}")
