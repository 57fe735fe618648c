"""Passes an HTTP request on to another server, and its response back, as they arrive."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable

import h11
from aiohttp import web
from aiohttp.http_exceptions import HttpProcessingError
from multidict import CIMultiDict

from h9s.client.http.exchange import Exchange
from h9s.client.http.streams import CHUNK_BYTES
from h9s.gateway.bodies import send_continue
from h9s.gateway.status import bad_request
from h9s.gateway.streams.byte_streams import copy, run_with, until_first_ends
from h9s.gateway.streams.protocol_switches import RawConnection, wanted_upgrade, websocket_protocols

#: A function that changes the headers of a response. It may also read the start of the body, and then returns
#: the bytes to send in place of what it has read.
Rewrite = Callable[[CIMultiDict[str], Exchange], Awaitable[bytes]]

_HOP_BY_HOP = frozenset(
    {
        "connection",
        "keep-alive",
        "proxy-authenticate",
        "proxy-authorization",
        "proxy-connection",
        "te",
        "trailer",
        "transfer-encoding",
        "upgrade",
    }
)
#: The client's headers that are not passed on. Its credentials are for the cluster alone, and only the
#: gateway may tell another server who the user is.
_WITHHELD = ("authorization", "sec-websocket-protocol", "expect")
_WITHHELD_PREFIXES = ("impersonate-", "x-remote-")
#: Without allow-same-origin, a document gets an origin of its own, and cannot read the web page's token.
_SANDBOX = "sandbox allow-scripts allow-forms allow-popups allow-modals allow-downloads"


def forwarded_headers(http: web.BaseRequest) -> CIMultiDict[str]:
    """Return the client's headers for a connection that serves only this request."""
    headers = _end_to_end(pair for pair in http.headers.items() if not _is_withheld(pair[0]))
    if protocols := websocket_protocols(http):
        headers["Sec-WebSocket-Protocol"] = ", ".join(protocols)
    headers["X-Forwarded-For"] = ", ".join([*headers.getall("X-Forwarded-For", ()), http.remote or "unknown"])
    if wanted_upgrade(http):
        headers.update(Connection="Upgrade", Upgrade=http.headers["Upgrade"])
    else:
        headers["Connection"] = "close"
    if http.body_exists and "Content-Length" not in headers:
        headers["Transfer-Encoding"] = "chunked"
    return headers


def request_head(method: str, target: str, headers: CIMultiDict[str]) -> h11.Request:
    """Return the head of the request to pass on. Raises StatusError for what HTTP does not allow, such as a
    line break in a header."""
    try:
        pairs = [(_raw(name), _raw(value)) for name, value in headers.items()]
        return h11.Request(method=method, target=_raw(target), headers=pairs)
    except h11.LocalProtocolError as error:
        raise bad_request(f"the request cannot be passed on: {error}") from error


async def relay(
    http: web.BaseRequest, head: h11.Request, exchange: Exchange, rewrite: Rewrite
) -> web.StreamResponse:
    """Send the head and the request's body, and answer with the response. Raises H9sError, StatusError."""
    await exchange.send(head)
    send_continue(http)
    return await run_with(_respond(http, exchange, rewrite), _send_body(http, exchange))


def _is_withheld(name: str) -> bool:
    # Some servers treat `_` like `-`, so `X_Remote_User` must be withheld too.
    name = name.lower().replace("_", "-")
    return name in _WITHHELD or name.startswith(_WITHHELD_PREFIXES)


def _end_to_end(pairs: Iterable[tuple[str, str]]) -> CIMultiDict[str]:
    """Return the headers without those that concern only one connection."""
    headers = CIMultiDict(list(pairs))
    if "Transfer-Encoding" in headers:
        headers.popall("Content-Length", None)
    for name in (*",".join(headers.getall("Connection", ())).split(","), *_HOP_BY_HOP):
        headers.popall(name.strip(), None)
    return headers


def _raw(text: str) -> bytes:
    return text.encode(errors="surrogateescape")


async def _send_body(http: web.BaseRequest, exchange: Exchange) -> None:
    try:
        while data := await http.content.read(CHUNK_BYTES):
            await exchange.send(h11.Data(data))
        await exchange.send(h11.EndOfMessage())
    except (HttpProcessingError, web.RequestPayloadError, h11.LocalProtocolError) as error:
        raise bad_request(f"the body cannot be read: {error}") from error


async def _respond(http: web.BaseRequest, exchange: Exchange, rewrite: Rewrite) -> web.StreamResponse:
    head = await exchange.read_head()
    pairs = [(name.decode(), value.decode(errors="replace")) for name, value in head.headers.raw_items()]
    headers = _end_to_end(pairs)
    if head.status_code == 101:
        client = await RawConnection.accept(http, CIMultiDict(pairs))
        await client.write(exchange.after_upgrade())
        await until_first_ends(copy(exchange.stream, client), copy(client, exchange.stream))
        return client.response
    start = await rewrite(headers, exchange)
    # Sandbox the page, unless the request came through `kubectl proxy`, which sets X-Forwarded-For. In that
    # proxy's origin every script has the user's rights anyway, and dashboards need the browser's storage.
    # A browser cannot add this header itself when it opens a document.
    if "X-Forwarded-For" not in http.headers:
        headers.add("Content-Security-Policy", _SANDBOX)
    response = web.StreamResponse(status=head.status_code, headers=headers)
    await response.prepare(http)
    await response.write(start)
    while data := await exchange.read_body():
        await response.write(data)
    return response
