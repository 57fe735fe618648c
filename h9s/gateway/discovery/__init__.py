"""What the server says about itself: its version, its groups and resources, and their OpenAPI schemas."""

from __future__ import annotations

from functools import cache

import orjson
from aiohttp import web

from h9s.gateway.discovery import groups, openapi
from h9s.gateway.discovery.static import StaticBody, choose_media_type
from h9s.gateway.negotiation import JSON

_AGGREGATED = {
    f"{JSON};g=apidiscovery.k8s.io;v={version};as=APIGroupDiscoveryList": version
    for version in ("v2", "v2beta1")
}
_OTHER_PATHS = ("/api", "/healthz", "/livez", "/readyz", "/openapi/v2", "/openapi/v3")


async def serve(http: web.BaseRequest) -> web.StreamResponse | None:
    """Answer a request for discovery or OpenAPI; None if its path is another one. Raises StatusError."""
    path = http.path.removesuffix("/")
    if path.startswith("/openapi/"):
        return await openapi.serve(http, path)
    if path in ("/api", "/apis"):
        media_type = choose_media_type(http, (JSON, *_AGGREGATED))
        if media_type != JSON:
            return _aggregated(path, media_type).response(http)
        if path == "/api":
            address = http.host.encode(errors="replace").decode()
            return StaticBody(orjson.dumps(groups.core_versions(address))).response(http)
    body = _plain().get(path)
    if body is None:
        return None
    choose_media_type(http, (JSON,))
    return body.response(http)


@cache
def _plain() -> dict[str, StaticBody]:
    documents = {"/version": groups.version_info(), **groups.plain_documents()}
    documents[""] = {"paths": sorted([*documents, *_OTHER_PATHS])}
    return {path: StaticBody(orjson.dumps(document)) for path, document in documents.items()}


@cache
def _aggregated(path: str, media_type: str) -> StaticBody:
    document = groups.aggregated(_AGGREGATED[media_type], core=path == "/api")
    return StaticBody(orjson.dumps(document), media_type)
