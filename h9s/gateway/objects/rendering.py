"""Assembles answers from serialized objects: as they are, as a Table, or as PartialObjectMetadata."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterable, AsyncIterator, Callable, Iterable, Sequence
from typing import Any, TypeVar

import orjson
from aiohttp import web

from h9s.clock import Clock
from h9s.gateway.encoding import protobuf
from h9s.gateway.encoding.tables import column_definitions
from h9s.gateway.negotiation import JSON, METADATA, PROTOBUF, TABLE, negotiate
from h9s.gateway.objects.cache import SerializedObject
from h9s.gateway.request import ApiRequest
from h9s.gateway.responses import ChunkedResponse, send_json
from h9s.gateway.status import StatusError, bad_request

T = TypeVar("T")

#: How long one request may keep the event loop.
_SLICE_SECONDS = 0.002
#: A larger object is rendered in a thread, because a large custom resource may take longer than
#: `_SLICE_SECONDS`.
_LARGE_BYTES = 64 * 1024


async def time_sliced(items: Iterable[T], clock: Clock) -> AsyncIterator[T]:
    """Yield the items; other requests run whenever the caller has worked on them for a moment."""
    pause_at = clock.monotonic() + _SLICE_SECONDS
    for item in items:
        yield item
        if clock.monotonic() > pause_at:
            await asyncio.sleep(0)
            pause_at = clock.monotonic() + _SLICE_SECONDS


async def rendered(render: Callable[[SerializedObject], bytes], entry: SerializedObject) -> bytes:
    """Return the result of a method of `Renderer`, which runs in a thread if the object is large."""
    return await asyncio.to_thread(render, entry) if len(entry.value) > _LARGE_BYTES else render(entry)


class Renderer:
    """Makes JSON in the form that one request accepts."""

    def __init__(self, request: ApiRequest, clock: Clock) -> None:
        """Choose the form that the request accepts. Raises StatusError if there is none, so make the renderer
        before anything is written."""
        self._request, self._clock = request, clock
        accept = request.http.headers.get("Accept", "")
        # The form is TABLE, METADATA, or "" for the objects themselves.
        self.media_type, self._form, form_version = negotiate(accept)
        #: How much of its object each row of a Table carries.
        self._include = request.query.get("includeObject") or "Metadata"
        if self._form == TABLE and self._include not in ("None", "Metadata", "Object"):
            raise bad_request(f"includeObject is None, Metadata or Object, not {self._include!r}")
        resource = request.resource
        self._kind = self._form or resource.kind
        self._api_version = form_version or resource.api_version
        self._list_kind = f"{self._form}List" if self._form else resource.list_kind
        is_known = protobuf.supports(self._api_version, self._form or resource.built_in_kind)
        if self.media_type == PROTOBUF and not is_known:
            raise StatusError(406, "NotAcceptable", f"{self._kind} has no protobuf encoding: accept JSON")
        self._object_start = _start(resource.kind, resource.api_version)
        self._metadata_start = _start(METADATA, form_version)
        self._has_sent_columns = False

    def item(self, entry: SerializedObject) -> bytes:
        """Return the object as an item of a list, or a row of a Table. Only custom objects name their kind
        there."""
        if self._form == TABLE:
            cells = entry.cells.at(self._clock.wall())
            return b'{"cells":%b,"object":%b}' % (cells, self._row_object(entry))
        if self._form:
            return self._metadata(entry)
        return entry.item if self._request.resource.built_in_kind else self._object(entry)

    def single(self, entry: SerializedObject) -> bytes:
        """Return the object by itself. Of the Tables of a watch, only the first one defines the columns."""
        if self._form == TABLE:
            return b"".join(self._list([self.item(entry)], {"resourceVersion": str(entry.version)}))
        return self._metadata(entry) if self._form else self._object(entry)

    def bookmark(self, metadata: dict[str, Any]) -> bytes:
        """Return the object of a bookmark."""
        if self._form == TABLE:
            return b"".join(self._list([], {"resourceVersion": metadata["resourceVersion"]}))
        return b'%b"metadata":%b}' % (_start(self._kind, self._api_version), orjson.dumps(metadata))

    async def send(self, entry: SerializedObject, status: int = 200) -> web.StreamResponse:
        """Answer with one object."""
        text = await self._request.compute(lambda: self.single(entry), size=len(entry.value))
        return await send_json(self._request, [text, b"\n"], media_type=self.media_type, status=status)

    async def send_list(self, items: Sequence[bytes], metadata: dict[str, Any]) -> web.StreamResponse:
        """Answer with a list of results of `item`."""
        return await send_json(
            self._request, [*self._list(items, metadata), b"\n"], media_type=self.media_type
        )

    @property
    def can_stream(self) -> bool:
        """Whether a list can be sent page by page with `stream_list`. That takes a GET for JSON that is not
        pretty-printed. Other answers are made from the whole list."""
        request = self._request
        return self.media_type == JSON and not request.flag("pretty") and request.http.method == "GET"

    async def stream_list(
        self, pages: AsyncIterable[Sequence[bytes]], metadata: dict[str, Any]
    ) -> web.StreamResponse:
        """Answer with a list, each page as soon as it is there. An error breaks the connection."""
        response, is_first = ChunkedResponse(self._request, media_type=JSON), True
        await response.write([self._list_start(metadata)])
        async for items in pages:
            parts = _with_commas(items)
            if is_first and items:
                # No comma comes before the first item of the list.
                del parts[0]
                is_first = False
            await response.write(parts)
        await response.write([b"]}\n"])
        return await response.finish()

    def _list(self, items: Sequence[bytes], metadata: dict[str, Any]) -> list[bytes]:
        start = self._list_start(metadata)
        self._has_sent_columns |= bool(items)
        return [start, *_with_commas(items)[1:], b"]}"]

    def _list_start(self, metadata: dict[str, Any]) -> bytes:
        if self._form == TABLE:
            columns = None if self._has_sent_columns else column_definitions(self._request.resource.stored)
            kind, key = TABLE, b'"columnDefinitions":%b,"rows"' % orjson.dumps(columns)
        else:
            kind, key = self._list_kind, b'"items"'
        return b'%b"metadata":%b,%b:[' % (_start(kind, self._api_version), orjson.dumps(metadata), key)

    def _row_object(self, entry: SerializedObject) -> bytes:
        if self._include == "Metadata":
            return self._metadata(entry)
        return self._object(entry) if self._include == "Object" else b"null"

    def _object(self, entry: SerializedObject) -> bytes:
        # `_object_start` replaces the opening brace of the item.
        return self._object_start + entry.item[1:]

    def _metadata(self, entry: SerializedObject) -> bytes:
        return b'%b"metadata":%b}' % (self._metadata_start, entry.metadata)


def _with_commas(items: Sequence[bytes]) -> list[bytes]:
    """Return the items, with a comma before each."""
    parts = [b","] * (2 * len(items))
    parts[1::2] = items
    return parts


def _start(kind: str, api_version: str) -> bytes:
    """Return the beginning of a JSON object, up to the comma after its kind and apiVersion."""
    return f'{{"kind":"{kind}","apiVersion":"{api_version}",'.encode()
