"""Requests that no HTTP library would send."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from tests.integration.gateway.serving import Gateway, client_context
from tests.waiting import TIMEOUT_SECONDS

GET = b"GET / HTTP/1.1\r\nHost: h\r\n"
MALFORMED = {
    "long URL": (b"GET /" + b"a" * 3_000_000 + b" HTTP/1.1\r\n\r\n", 431, "the URL is longer"),
    "long header": (GET + b"X: " + b"a" * 3_000_000 + b"\r\n\r\n", 431, "a header is longer"),
    "endless headers": (GET + b"X: a\r\n" * 100_000, 431, "more than 100 headers"),
    "many parameters": (
        b"GET /?" + b"a&" * 400_000 + b" HTTP/1.1\r\nHost: h\r\n\r\n",
        431,
        "10000 parameters",
    ),
    "many media types": (
        GET + (b"Accept: " + b"a," * 1000 + b"\r\n") * 90 + b"\r\n",
        431,
        "Accept is longer",
    ),
    "garbage": (bytes(range(255, 0, -1)), 400, "not valid HTTP"),
    "UTF-16": ((GET + b"\r\n").decode().encode("utf-16"), 400, "not valid HTTP"),
    "length": (GET + b"Content-Length: many\r\n\r\n", 400, "Content-Length"),
    "host in URL": (b"GET http://[ HTTP/1.1\r\nHost: h\r\n\r\n", 400, "not valid HTTP"),
    "port in URL": (b"GET http://h:9999999/ HTTP/1.1\r\nHost: h\r\n\r\n", 400, "not valid HTTP"),
    "chunk": (GET + b"Transfer-Encoding: chunked\r\n\r\nzz\r\n", 400, "chunk size"),
}


@asynccontextmanager
async def connected(
    gateway: Gateway, *, tls: bool = True
) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    reader, writer = await asyncio.open_connection(
        "127.0.0.1", gateway.port, ssl=client_context() if tls else None
    )
    try:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            yield reader, writer
    finally:
        writer.transport.abort()
        await asyncio.sleep(0)


async def read_response(reader: asyncio.StreamReader):
    head = await reader.readuntil(b"\r\n\r\n")
    length = int(head.partition(b"Content-Length: ")[2].split()[0])
    return int(head.split()[1]), json.loads(await reader.readexactly(length))
