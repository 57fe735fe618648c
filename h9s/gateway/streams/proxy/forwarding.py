"""pods/proxy and services/proxy: passes a request to a pod, and its response back, as they arrive."""

from __future__ import annotations

import asyncio
from functools import partial

import h11
from aiohttp import web
from multidict import CIMultiDict

from h9s.client.http.exchange import Exchange
from h9s.client.http.tls import TlsStream
from h9s.errors import NotFoundError, RefusedError, UnavailableError
from h9s.gateway.request import ApiRequest
from h9s.gateway.streams.pod_calls import connect
from h9s.gateway.streams.protocol_switches import wanted_upgrade
from h9s.gateway.streams.proxy.destinations import find_destination, unavailable
from h9s.gateway.streams.proxy.links import LinkRewriter
from h9s.gateway.streams.proxy.relay import forwarded_headers, relay, request_head
from h9s.syntax.addresses import format_address

#: A larger page passes with its links as they are.
_MAX_PAGE_BYTES = 4 * 1024 * 1024


async def serve(request: ApiRequest) -> web.StreamResponse:
    """Pass the request on to a pod. Each request has its own connection to the pod. Redirects go back to the
    client."""
    http = request.http
    destination = await find_destination(request)
    prefix = f"/api/v1/namespaces/{request.namespace}/{request.resource.plural}/{request.name}/proxy"
    _, mark, query = http.raw_path.partition("?")
    if not request.rest and http.method in ("GET", "HEAD") and not wanted_upgrade(http):
        # The path ends with `/proxy`. Redirect to `/proxy/`, because relative links need the slash.
        return web.Response(status=301, headers={"Location": f"{prefix}/{mark}{query}"})
    address = format_address(destination.ip, destination.port)
    head = _request_head(http, prefix, f"{request.rest or '/'}{mark}{query}", address)
    links = LinkRewriter(prefix, {address, http.headers.get("Host", address)})
    try:
        async with connect(request.client, request.namespace, destination.pod, destination.port) as pod:
            exchange = Exchange(await TlsStream(pod).handshake() if destination.uses_tls else pod)
            return await relay(http, head, exchange, partial(_rewrite, links))
    except (NotFoundError, RefusedError, UnavailableError) as error:
        raise unavailable(f"error trying to reach service: {error.message}") from error


def _request_head(http: web.BaseRequest, prefix: str, path: str, address: str) -> h11.Request:
    headers = forwarded_headers(http)
    # In a compressed page, links could not be rewritten.
    headers.popall("Accept-Encoding", None)
    headers.setdefault("Host", address)
    headers["X-Forwarded-Uri"] = prefix + path.partition("?")[0]
    return request_head(http.method, path, headers)


async def _rewrite(links: LinkRewriter, headers: CIMultiDict[str], exchange: Exchange) -> bytes:
    """Rewrite the links in a response, and return the part of its body that was read for that."""
    if "Location" in headers:
        headers["Location"] = links.url(headers["Location"])
    is_html = headers.get("Content-Type", "").partition(";")[0].strip().lower() == "text/html"
    if not is_html or "Content-Encoding" in headers or "Content-Range" in headers:
        return b""
    headers.popall("Content-Length", None)
    page = await exchange.read_all(_MAX_PAGE_BYTES)
    return page if len(page) > _MAX_PAGE_BYTES else await asyncio.to_thread(links.html, page)
