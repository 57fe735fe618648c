"""Sends answers in the media type that the client accepts, with warnings, and compressed if they are long."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Any, Self

import orjson
from aiohttp import web
from isal import isal_zlib

from h9s.api.manifests import yaml_text
from h9s.concurrency.time_limit import time_limit
from h9s.gateway.encoding import protobuf
from h9s.gateway.negotiation import JSON, PROTOBUF, YAML, accepts_gzip, negotiate
from h9s.gateway.request import ApiRequest

#: Longer answers are compressed, as in Kubernetes, and sent in chunks of about this size.
_CHUNK_BYTES = 128 * 1024
#: How long a client may refuse to read.
WRITE_SECONDS = 60.0
#: Some clients refuse a response with 100 headers.
_MAX_WARNINGS = 32
#: As in Kubernetes, warnings are sent whole if they have at most this many bytes together.
_MAX_UNCUT_LENGTH = 4096
#: Otherwise each warning is cut to this length.
_MAX_WARNING_LENGTH = 256


def respond(request: ApiRequest, document: dict[str, Any], status: int = 200) -> web.Response:
    """Return the response with a short document, which is never sent as a Table or as metadata.

    Raises StatusError if the client accepts no media type.
    """
    media_type = negotiate(request.http.headers.get("Accept", "")).media_type
    body = _serialize(document, media_type, pretty=request.flag("pretty"))
    response = web.Response(status=status, body=body, content_type=media_type)
    add_warnings(response, request.warnings)
    return response


async def send_json(
    request: ApiRequest, parts: Sequence[bytes], *, media_type: str, status: int = 200
) -> web.StreamResponse:
    """Answer with the JSON text that `parts` make together, converted to `media_type`."""
    size = sum(map(len, parts))
    pretty = request.flag("pretty")
    if media_type != JSON or pretty:
        text = b"".join(parts)
        parts = [await request.compute(lambda: _convert(text, media_type, pretty=pretty), size=size)]
    if size <= _CHUNK_BYTES or request.http.method == "HEAD":
        response = web.Response(status=status, body=b"".join(parts), content_type=media_type)
        add_warnings(response, request.warnings)
        return response
    chunked = ChunkedResponse(request, media_type=media_type, status=status)
    await chunked.write(parts)
    return await chunked.finish()


class ChunkedResponse:
    """A long answer, compressed if the client accepts that. It begins with the first write."""

    def __init__(self, request: ApiRequest, *, media_type: str, status: int = 200) -> None:
        self._http = request.http
        headers = {"Content-Type": media_type, "Vary": "Accept-Encoding"}
        self._response = web.StreamResponse(status=status, headers=headers)
        add_warnings(self._response, request.warnings)
        self._gzip = None
        if accepts_gzip(request.http.headers.get("Accept-Encoding", "")):
            self._response.headers["Content-Encoding"] = "gzip"
            # This is compression level 1. Adding 16 to `wbits` selects the gzip format.
            self._gzip = isal_zlib.compressobj(1, wbits=16 + isal_zlib.MAX_WBITS)

    async def write(self, parts: Iterable[bytes]) -> None:
        """Send the next parts of the body. Raises ConnectionError if the client does not read."""
        await self._response.prepare(self._http)
        for chunk in chunks(parts):
            await drain(self._response.write(self._gzip.compress(chunk) if self._gzip else chunk))

    async def finish(self) -> web.StreamResponse:
        """Return the response for the handler to return."""
        if self._gzip:
            await drain(self._response.write(self._gzip.flush()))
        return self._response


class LiveResponse(ChunkedResponse):
    """An answer of which the client gets each part at once. Use it with `async with`."""

    def __init__(self, request: ApiRequest) -> None:
        super().__init__(request, media_type=JSON)
        # Otherwise a browser lets a second tab wait until the first one has the whole answer.
        self._response.headers["Cache-Control"] = "no-store"
        # Writes take turns, because aiohttp's writers wait on one shared future. The timeout of one write
        # would cancel the others.
        self._writing = asyncio.Lock()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        if error_type is asyncio.CancelledError and self.has_begun and self._gzip:
            # A gateway that stops cancels the handler and ends the response normally. The client then needs
            # the end of the gzip stream too. If it has left instead, the write fails, which is fine.
            with suppress(ConnectionError):
                await self._response.write(self._gzip.flush())

    @property
    def has_begun(self) -> bool:
        """Whether the status has been sent."""
        return self._response.prepared

    async def send(self, parts: Iterable[bytes]) -> None:
        """Send the parts as one, also if several tasks send. Raises ConnectionError if the client does not
        read."""
        if data := b"".join(parts):
            async with self._writing:
                await self._response.prepare(self._http)
                if self._gzip:
                    data = self._gzip.compress(data) + self._gzip.flush(isal_zlib.Z_SYNC_FLUSH)
                await drain(self._response.write(data))


async def drain(write: Awaitable[None]) -> None:
    """Wait for a write, and let other requests run. Raises ConnectionError if the client does not read."""
    try:
        async with time_limit(WRITE_SECONDS):
            await write
    except TimeoutError:
        raise ConnectionAbortedError(f"the client has read nothing for {WRITE_SECONDS:g} s") from None
    await asyncio.sleep(0)


def chunks(parts: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the parts, joined into pieces that are worth a system call."""
    chunk, size = [], 0
    for part in parts:
        chunk.append(part)
        size += len(part)
        if size >= _CHUNK_BYTES:
            yield b"".join(chunk)
            chunk, size = [], 0
    if chunk:
        yield b"".join(chunk)


def add_warnings(response: web.StreamResponse, warnings: Sequence[str]) -> None:
    """Add a Warning header for each text, which may contain any character."""
    if not warnings:
        return
    unique = list(dict.fromkeys(warnings))
    if len(unique) > _MAX_WARNINGS:
        unique[_MAX_WARNINGS:] = [f"{len(unique) - _MAX_WARNINGS} more warnings are left out"]
    is_short = sum(len(each.encode(errors="replace")) for each in unique) <= _MAX_UNCUT_LENGTH
    length = None if is_short else _MAX_WARNING_LENGTH
    for warning in unique:
        text = "".join(each if each.isprintable() else " " for each in warning[:length])
        quoted = text.replace("\\", "\\\\").replace('"', '\\"')
        response.headers.add("Warning", f'299 - "{quoted}"')


def _convert(text: bytes, media_type: str, *, pretty: bool) -> bytes:
    # With a hook in Python, the parser lets the event loop's thread run in between. orjson would not.
    return _serialize(json.loads(text, object_hook=lambda value: value), media_type, pretty=pretty)


def _serialize(document: dict[str, Any], media_type: str, *, pretty: bool) -> bytes:
    if media_type == PROTOBUF:
        return protobuf.encode(document)
    if media_type == YAML:
        return yaml_text.dump(document).encode()
    return orjson.dumps(document, option=orjson.OPT_APPEND_NEWLINE | (orjson.OPT_INDENT_2 if pretty else 0))
