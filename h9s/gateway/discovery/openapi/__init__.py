"""OpenAPI v2 and v3, which clients read to explain, validate and patch objects.

The documents are made from the table of resources and the messages when a client first asks for them.
"""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from functools import cache

import orjson
from aiohttp import web

from h9s.gateway.discovery.groups import VERSIONS
from h9s.gateway.discovery.openapi import documents, gnostic
from h9s.gateway.discovery.static import StaticBody, choose_media_type
from h9s.gateway.negotiation import JSON

_V2, _V3 = "/openapi/v2", "/openapi/v3"
_PROTOBUF = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf"
#: Go clients ask for this, but cannot parse it as a Content-Type.
_OLD_PROTOBUF = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf"
#: Making a document takes too long for the event loop. With one thread, each is made only once.
_MAKER = ThreadPoolExecutor(1, thread_name_prefix="openapi")


async def serve(http: web.BaseRequest, path: str) -> web.Response | None:
    """Answer a request for a path below /openapi; None if there is no such document."""
    loop = asyncio.get_running_loop()
    if path == _V2:
        as_json = choose_media_type(http, (JSON, _PROTOBUF, _OLD_PROTOBUF)) == JSON
        return (await loop.run_in_executor(_MAKER, _v2, as_json)).response(http)
    if path != _V3 and path.removeprefix(_V3) not in VERSIONS:
        return None
    choose_media_type(http, (JSON,))
    body = (await loop.run_in_executor(_MAKER, _v3))[path]
    # Another hash is that of a gateway of another release. A redirect could bounce between the two.
    return body.response(http, immutable=http.query.get("hash") == body.hash)


@cache
def _v2(as_json: bool) -> StaticBody:
    document = documents.v2([resource for resources in VERSIONS.values() for resource in resources])
    return StaticBody(orjson.dumps(document)) if as_json else StaticBody(gnostic.encode(document), _PROTOBUF)


@cache
def _v3() -> dict[str, StaticBody]:
    """The index and the document of each group version, by path."""
    bodies = {_V3 + path: StaticBody(orjson.dumps(documents.v3(found))) for path, found in VERSIONS.items()}
    index = {
        path.removeprefix(f"{_V3}/"): {"serverRelativeURL": f"{path}?hash={body.hash}"}
        for path, body in bodies.items()
    }
    return {_V3: StaticBody(orjson.dumps({"paths": index})), **bodies}
