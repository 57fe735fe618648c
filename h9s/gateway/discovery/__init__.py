"""What the server says about itself: its version, its groups and resources, and their OpenAPI schemas."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Sequence

import orjson
from aiohttp import web

from h9s.api.kinds import is_custom_group
from h9s.errors import H9sError
from h9s.gateway.custom.definitions import Definitions
from h9s.gateway.discovery import groups, openapi
from h9s.gateway.discovery.groups import VERSIONS, Groups, RemoteVersion
from h9s.gateway.discovery.static import StaticBody, choose_media_type
from h9s.gateway.negotiation import JSON

logger = logging.getLogger(__name__)

#: The media types of aggregated discovery, which lists all resources in one answer, each with its version.
_AGGREGATED = {
    f"{JSON};g=apidiscovery.k8s.io;v={version};as=APIGroupDiscoveryList": version
    for version in ("v2", "v2beta1")
}
#: The paths whose documents do not depend on the cluster's state.
_FIXED_PATHS = frozenset({"/api", "/version", *VERSIONS, *(openapi.V3 + path for path in VERSIONS)})
#: The paths whose documents cover all groups. If no apiserver answers, they show the custom groups that were
#: known last. They must not fail, because clients need them for the built-in kinds too.
_SUMMARIES = frozenset({"", "/apis", openapi.V2, openapi.V3})


async def _no_remote_versions() -> Sequence[RemoteVersion]:
    return ()


class Discovery:
    """Makes each document when it is first asked for, and again after what it describes has changed."""

    def __init__(
        self,
        definitions: Definitions,
        *,
        remote_versions: Callable[[], Awaitable[Sequence[RemoteVersion]]] = _no_remote_versions,
    ) -> None:
        """Begin without documents. `remote_versions` returns the versions that APIServices send elsewhere."""
        self._definitions, self._remote_versions = definitions, remote_versions
        self._groups = Groups()
        #: The documents of `_groups`, by path and media type.
        self._bodies: dict[tuple[str, str], StaticBody] = {}
        self._openapi = openapi.OpenApi()

    async def serve(self, http: web.BaseRequest) -> web.StreamResponse | None:
        """Answer a request for discovery or OpenAPI, or return None if its path is another one. Raises
        StatusError, and H9sError if a custom group cannot be looked up."""
        path = http.path.removesuffix("/")
        if path in _SUMMARIES or (path not in _FIXED_PATHS and _group_in(path)):
            await self._refresh(path)
        if path.startswith("/openapi/"):
            return await self._openapi.serve(http, path, self._groups)
        if path not in self._groups.paths:
            return None
        media_type = choose_media_type(http, (JSON, *_AGGREGATED) if path in ("/api", "/apis") else (JSON,))
        # This document names the host that the client has asked for, so it is not cached.
        if path == "/api" and media_type == JSON:
            address = http.host.encode(errors="replace").decode()
            return StaticBody(orjson.dumps(groups.core_versions(address))).response(http)
        if (path, media_type) not in self._bodies:
            document = (
                self._groups.plain(path)
                if media_type == JSON
                else self._groups.aggregated(_AGGREGATED[media_type], core=path == "/api")
            )
            self._bodies[path, media_type] = StaticBody(orjson.dumps(document), media_type)
        return self._bodies[path, media_type].response(http)

    async def _refresh(self, path: str) -> None:
        is_custom = is_custom_group(_group_in(path))
        try:
            if is_custom or path in _SUMMARIES:
                await self._definitions.refresh()
        except H9sError as error:
            if is_custom:
                raise
            logger.warning("%s may lack recent extensions of the API: %s", path or "/", error.message)
        remote = tuple(await self._remote_versions())
        custom = self._definitions.last_known()
        if (custom, remote) != (self._groups.custom, self._groups.remote):
            self._groups, self._bodies = Groups(custom, remote), {}


def _group_in(path: str) -> str:
    """Return the group that `/apis/GROUP[/VERSION]` or its OpenAPI document is about; "" for other paths."""
    below = path.removeprefix(openapi.V3)
    return below.split("/")[2] if below.startswith("/apis/") else ""
