"""OpenAPI v2 and v3, which clients read to explain, validate and patch objects.

A document is made in a thread when a client first asks for it. After a CustomResourceDefinition has changed,
only the part that describes it is made again. APIServices serve their own documents; only their entries in
the index of v3 are made here.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from urllib.parse import quote
from weakref import WeakKeyDictionary

import orjson
from aiohttp import web

from h9s.gateway.discovery.groups import VERSIONS, Groups
from h9s.gateway.discovery.openapi import documents
from h9s.gateway.discovery.openapi.v2_parts import Part, join, part_of
from h9s.gateway.discovery.static import StaticBody, choose_media_type
from h9s.gateway.negotiation import JSON
from h9s.gateway.resources import Resource

V2, V3 = "/openapi/v2", "/openapi/v3"
_PROTOBUF = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf"
#: Go clients ask for this, but cannot parse it as a Content-Type.
_OLD_PROTOBUF = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf"
#: Making a document takes too long for the event loop. With one thread, each is made only once.
_MAKER = ThreadPoolExecutor(1, thread_name_prefix="openapi")

_Resources = Sequence[Resource]


class OpenApi:
    """The documents of one gateway. Only the thread of `_MAKER` uses the attributes."""

    def __init__(self) -> None:
        #: The part of each custom resource. Both caches of v2 are by format: True for JSON, False for
        #: protobuf.
        self._v2_parts: dict[bool, WeakKeyDictionary[Resource, Part]] = {}
        #: Each cached body comes with the custom resources that it describes, which show if it is outdated.
        self._v2_bodies: dict[bool, tuple[_Resources, StaticBody]] = {}
        self._v3_bodies: dict[str, tuple[_Resources, StaticBody]] = {}

    async def serve(self, http: web.BaseRequest, path: str, groups: Groups) -> web.Response | None:
        """Answer a request for a path below /openapi, or return None if there is no such document."""
        loop = asyncio.get_running_loop()
        if path == V2:
            as_json = choose_media_type(http, (JSON, _PROTOBUF, _OLD_PROTOBUF)) == JSON
            return (await loop.run_in_executor(_MAKER, self._v2, groups.custom, as_json)).response(http)
        if path != V3 and path.removeprefix(V3) not in groups.resources:
            return None
        choose_media_type(http, (JSON,))
        body = await loop.run_in_executor(_MAKER, self._v3, groups, path.removeprefix(V3))
        # A URL with another hash is from another release or an earlier definition. It gets the current
        # document, but not as immutable. A redirect could bounce between two gateways that disagree.
        return body.response(http, immutable=http.query.get("hash") == body.hash)

    def _v2(self, custom: _Resources, as_json: bool) -> StaticBody:
        made = self._v2_bodies.get(as_json)
        if made is None or made[0] != custom:
            built_in = _built_in_v2(as_json)
            parts = self._v2_parts.setdefault(as_json, WeakKeyDictionary())
            for resource in custom:
                if resource not in parts:
                    parts[resource] = part_of([resource], as_json=as_json, without=built_in.names)
            body = join([built_in, *(parts[resource] for resource in custom)], as_json=as_json)
            made = self._v2_bodies[as_json] = custom, StaticBody(body, JSON if as_json else _PROTOBUF)
        return made[1]

    def _v3(self, groups: Groups, path: str) -> StaticBody:
        """Return the document of a path such as `/apis/apps/v1`, or the index if `path` is ""."""
        if not path:
            return self._index(groups)
        if path in VERSIONS:
            return _built_in_v3(path)
        resources = groups.resources[path]
        made = self._v3_bodies.get(path)
        if made is None or made[0] != resources:
            made = self._v3_bodies[path] = resources, StaticBody(orjson.dumps(documents.v3(resources)))
        return made[1]

    def _index(self, groups: Groups) -> StaticBody:
        self._v3_bodies = {key: made for key, made in self._v3_bodies.items() if key in groups.resources}
        remote = {each.path: each.openapi_hash for each in groups.remote}
        own = {path: self._v3(groups, path).hash for path in groups.resources if path not in remote}
        index = {}
        for path, digest in (own | remote).items():
            # An APIService's hash is None if it has no document, and "" if its document has no hash.
            if digest is not None:
                query = f"?hash={quote(digest, safe='')}" if digest else ""
                index[path[1:]] = {"serverRelativeURL": V3 + path + query}
        return StaticBody(orjson.dumps({"paths": index}))


@cache
def _built_in_v2(as_json: bool) -> Part:
    return part_of([resource for found in VERSIONS.values() for resource in found], as_json=as_json)


@cache
def _built_in_v3(path: str) -> StaticBody:
    return StaticBody(orjson.dumps(documents.v3(VERSIONS[path])))
