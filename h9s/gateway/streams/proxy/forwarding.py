"""pods/proxy and services/proxy: passes a request to a pod, and its response back, as they arrive."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

import h11
from aiohttp import web
from aiohttp.http_exceptions import HttpProcessingError
from multidict import CIMultiDict

from h9s.addresses import format_address
from h9s.errors import NotFoundError, RefusedError, UnavailableError
from h9s.gateway.bodies import send_continue
from h9s.gateway.request import ApiRequest
from h9s.gateway.status import bad_request
from h9s.gateway.streams.byte_streams import CHUNK_BYTES, copy, run_with, until_first_ends
from h9s.gateway.streams.pod_calls import connect
from h9s.gateway.streams.proxy.links import LinkRewriter
from h9s.gateway.streams.proxy.pod_http import Exchange, TlsStream
from h9s.gateway.streams.proxy.targets import find_target, unavailable
from h9s.gateway.streams.upgrades import RawConnection, wanted_upgrade

#: A larger page passes with its links as they are.
_MAX_PAGE_BYTES = 4 * 1024 * 1024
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
#: Credentials are for the cluster, not for a pod. In a compressed page, links could not be rewritten.
_NOT_FOR_PODS = ("authorization", "accept-encoding", "expect")


async def serve(request: ApiRequest) -> web.StreamResponse:
    """Each request has its own connection to the pod. Redirects go back to the client."""
    http = request.http
    target = await find_target(request)
    prefix = f"/api/v1/namespaces/{request.namespace}/{request.resource.plural}/{request.name}/proxy"
    _, mark, query = http.raw_path.partition("?")
    if not request.rest and http.method in ("GET", "HEAD") and not wanted_upgrade(http):
        # Relative links in the page need the slash.
        return web.Response(status=301, headers={"Location": f"{prefix}/{mark}{query}"})
    address = format_address(target.ip, target.port)
    head = _request_head(http, prefix, f"{request.rest or '/'}{mark}{query}", address)
    links = LinkRewriter(prefix, {address, http.headers.get("Host", address)})
    try:
        async with connect(request.client, request.namespace, target.pod, target.port) as pod:
            exchange = Exchange(await TlsStream(pod).handshake() if target.uses_tls else pod)
            await exchange.send(head)
            send_continue(http)
            return await run_with(_respond(http, exchange, links), _send_body(http, exchange))
    except (NotFoundError, RefusedError, UnavailableError) as error:
        raise unavailable(f"error trying to reach service: {error.message}") from error


def _end_to_end(pairs: Iterable[tuple[str, str]]) -> CIMultiDict[str]:
    """Without the headers that concern only one connection."""
    headers = CIMultiDict(list(pairs))
    if "Transfer-Encoding" in headers:
        headers.popall("Content-Length", None)
    for name in (*",".join(headers.getall("Connection", ())).split(","), *_HOP_BY_HOP):
        headers.popall(name.strip(), None)
    return headers


def _request_head(http: web.BaseRequest, prefix: str, path: str, address: str) -> h11.Request:
    headers = _end_to_end(pair for pair in http.headers.items() if pair[0].lower() not in _NOT_FOR_PODS)
    headers.setdefault("Host", address)
    headers["X-Forwarded-Uri"] = prefix + path.partition("?")[0]
    headers["X-Forwarded-For"] = ", ".join([*headers.getall("X-Forwarded-For", ()), http.remote or "unknown"])
    if wanted_upgrade(http):
        headers.update(Connection="Upgrade", Upgrade=http.headers["Upgrade"])
    else:
        headers["Connection"] = "close"
    if http.body_exists and "Content-Length" not in headers:
        headers["Transfer-Encoding"] = "chunked"
    try:
        pairs = [(_raw(name), _raw(value)) for name, value in headers.items()]
        return h11.Request(method=http.method, target=_raw(path), headers=pairs)
    except h11.LocalProtocolError as error:
        raise bad_request(f"the request cannot be passed on: {error}") from error


def _raw(text: str) -> bytes:
    return text.encode(errors="surrogateescape")


async def _send_body(http: web.BaseRequest, exchange: Exchange) -> None:
    try:
        while data := await http.content.read(CHUNK_BYTES):
            await exchange.send(h11.Data(data))
        await exchange.send(h11.EndOfMessage())
    except (HttpProcessingError, web.RequestPayloadError, h11.LocalProtocolError) as error:
        raise bad_request(f"the body cannot be read: {error}") from error


async def _respond(http: web.BaseRequest, exchange: Exchange, links: LinkRewriter) -> web.StreamResponse:
    head = await exchange.read_head()
    pairs = [(name.decode(), value.decode(errors="replace")) for name, value in head.headers.raw_items()]
    headers = _end_to_end(pairs)
    if head.status_code == 101:
        client = await RawConnection.accept(http, CIMultiDict(pairs))
        await client.write(exchange.after_upgrade())
        await until_first_ends(copy(exchange.stream, client), copy(client, exchange.stream))
        return client.response
    if "Location" in headers:
        headers["Location"] = links.url(headers["Location"])
    start = b""
    is_html = headers.get("Content-Type", "").partition(";")[0].strip().lower() == "text/html"
    if is_html and "Content-Encoding" not in headers and "Content-Range" not in headers:
        start = await _rewritten_page(exchange, links)
        headers.popall("Content-Length", None)
    response = web.StreamResponse(status=head.status_code, headers=headers)
    await response.prepare(http)
    await response.write(start)
    while data := await exchange.read_body():
        await response.write(data)
    return response


async def _rewritten_page(exchange: Exchange, links: LinkRewriter) -> bytes:
    """The whole page with its links rewritten; of one that is too large, the start as it is."""
    page = bytearray()
    while data := await exchange.read_body():
        page += data
        if len(page) > _MAX_PAGE_BYTES:
            return bytes(page)
    return await asyncio.to_thread(links.html, bytes(page))
