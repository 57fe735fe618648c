"""Serves the kinds of Kubernetes of which h9s never has an object (`api.kinds.absent`).

Lists are empty, watches have no changes, and nothing is created.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator

from aiohttp import web

from h9s.api import resource_versions
from h9s.clock import Clock
from h9s.errors import H9sError
from h9s.gateway import authentication
from h9s.gateway.objects.changes import APPLY_PATCH
from h9s.gateway.objects.options import ListOptions
from h9s.gateway.objects.rendering import Renderer
from h9s.gateway.objects.watches import (
    BOOKMARK_SECONDS,
    INITIAL_EVENTS_END,
    Event,
    send_events,
    watch_seconds,
)
from h9s.gateway.request import ApiRequest
from h9s.gateway.status import StatusError, not_found

#: The version of the last change of these resources. Every later resourceVersion has the same objects.
_VERSION = resource_versions.of_collection(1)


async def serve(request: ApiRequest, verb: str, *, clock: Clock) -> web.StreamResponse:
    """Answer any request for such a resource."""
    # This handler reads nothing from the apiservers, so only this check can refuse the request.
    await authentication.check(request.client)
    resource = request.resource
    if verb in ("list", "watch"):
        renderer = Renderer(request, clock)
        options = ListOptions.of(request, watch=verb == "watch")
        metadata = {"resourceVersion": str(options.version or _VERSION)}
        if verb == "list":
            return await renderer.send_list([], metadata)
        return await send_events(request, renderer, _bookmarks(request, renderer, metadata, clock))
    if verb in ("get", "update", "delete") or (verb == "patch" and request.content_type != APPLY_PATCH):
        raise not_found(resource, request.name)
    message = f"{resource.qualified_name} can only be read, and there are none: {resource.absence}"
    raise StatusError(405, "MethodNotAllowed", message, {})


async def _bookmarks(
    request: ApiRequest, renderer: Renderer, metadata: dict[str, str], clock: Clock
) -> AsyncGenerator[list[Event], None]:
    """Yield bookmarks until the watch's time is over, or its user may not watch any more."""
    deadline = clock.monotonic() + watch_seconds(request)

    def bookmark(**more: object) -> list[Event]:
        event = Event("BOOKMARK", renderer.bookmark(metadata | more))
        return [event] if request.flag("allowWatchBookmarks") else []

    yield bookmark(annotations=INITIAL_EVENTS_END) if request.flag("sendInitialEvents") else []
    while (remaining := deadline - clock.monotonic()) > 0:
        await asyncio.sleep(min(remaining, BOOKMARK_SECONDS))
        try:
            await authentication.check(request.client)
        except H9sError:
            # As with other watches, the client's next request gets the status.
            return
        yield bookmark()
